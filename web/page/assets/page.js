// The first click of a double click can load another page so quickly that the second lands there, on the button of
// another row or of a confirmation. So only a first click submits a form.
document.addEventListener('click', (event) => {
  const button = event.target instanceof Element && event.target.closest('form button')
  if (button && event.detail > 1) event.preventDefault()
})

// The back button can restore a page as it was. A click there is a new wish, and must not get the earlier answer.
window.addEventListener('pageshow', ({ persisted }) => {
  if (!persisted) return
  for (const field of document.querySelectorAll('input[name=once]')) {
    const letters = Array.from(crypto.getRandomValues(new Uint8Array(26)), (n) => String.fromCharCode(65 + (n % 26)))
    field.setAttribute('value', letters.join(''))
  }
})
