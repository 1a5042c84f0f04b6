// The first click of a double click can load another page so quickly that the second lands there, on the button of
// another row or of a confirmation. So only a first click submits a form.
document.addEventListener('click', (event) => {
  const button = event.target instanceof Element && event.target.closest('form button')
  if (button && event.detail > 1) event.preventDefault()
})
