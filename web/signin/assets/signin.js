// The script of the sign-in pages. It reads an invitation from the link, talks to authenticators, and asks before a
// removal. It converts options and answers itself, because password managers replace the browser's objects with ones
// that lack the JSON methods.

/** @param {string} text */
const decode = (text) => Uint8Array.from(atob(text.replaceAll('-', '+').replaceAll('_', '/')), (c) => c.charCodeAt(0))

/** @param {ArrayBuffer} bytes */
const encode = (bytes) =>
  btoa(String.fromCharCode(...new Uint8Array(bytes)))
    .replaceAll('+', '-')
    .replaceAll('/', '_')
    .replaceAll('=', '')

/** @param {{id: string}[] | undefined} list */
const descriptors = (list) => (list ?? []).map((item) => ({ ...item, id: decode(item.id) }))

/** A refusal by the server, whose message is meant for people. */
class Refusal extends Error {}

/**
 * @param {string} url
 * @param {URLSearchParams} body
 * @returns {Promise<{next?: string, ticket: string, options: any}>}
 */
async function post(url, body) {
  const response = await fetch(url, { method: 'POST', body, headers: { Accept: 'application/json' } }).catch(() => {
    throw new Refusal('The server does not answer. Try again in a moment.')
  })
  const answer = await response.json().catch(() => ({ title: `The server answered with status ${response.status}` }))
  if (!response.ok) {
    const id = answer.id && `The id of the refusal is ${answer.id}.`
    throw new Refusal([`${answer.title}.`, answer.text, answer.hint, id].filter(Boolean).join(' '))
  }
  return answer
}

/**
 * Asks the authenticator, and returns the JSON form of its answer.
 * @param {boolean} create
 * @param {any} options
 */
async function askAuthenticator(create, options) {
  const publicKey = { ...options, challenge: decode(options.challenge) }
  if (create) {
    publicKey.user = { ...options.user, id: decode(options.user.id) }
    publicKey.excludeCredentials = descriptors(options.excludeCredentials)
  } else {
    publicKey.allowCredentials = descriptors(options.allowCredentials)
  }
  /** @type {any} */
  const credential = await navigator.credentials[create ? 'create' : 'get']({ publicKey })
  const parts = create ? ['attestationObject'] : ['authenticatorData', 'signature', 'userHandle']
  const present = ['clientDataJSON', ...parts].filter((part) => credential.response[part])
  const response = Object.fromEntries(present.map((part) => [part, encode(credential.response[part])]))
  return JSON.stringify({ id: credential.id, rawId: encode(credential.rawId), type: credential.type, response })
}

/** @param {unknown} error */
function explain(error) {
  if (error instanceof Refusal) return error.message
  if (!window.PublicKeyCredential) return 'This browser does not support passkeys. Choose another way.'
  const name = error instanceof Error ? error.name : ''
  if (name === 'InvalidStateError') return 'This device already has a passkey for your account.'
  if (name === 'SecurityError') return 'The browser allows no passkey here. Check the certificate of this site.'
  return (
    'No passkey was used. The request was cancelled or took too long, or your device has no suitable passkey. ' +
    'It must be able to check your fingerprint, your face or a PIN.'
  )
}

/** @param {HTMLFormElement} form */
async function usePasskey(form) {
  const problem = /** @type {HTMLElement} */ (document.getElementById('problem'))
  const body = new URLSearchParams([...new FormData(form)].map(([name, value]) => [name, String(value)]))
  problem.textContent = ''
  form.ariaBusy = 'true'
  try {
    let answer = await post(`${form.action}/options`, body)
    if (!answer.next) {
      body.set('ticket', answer.ticket)
      body.set('response', await askAuthenticator(form.dataset.passkey === 'create', answer.options))
      answer = await post(form.action, body)
    }
    location.assign(answer.next ?? '/')
  } catch (error) {
    problem.textContent = explain(error)
    problem.scrollIntoView({ block: 'nearest' })
    form.ariaBusy = null
  }
}

function readInvitation() {
  const form = /** @type {HTMLFormElement | null} */ (document.getElementById('invite'))
  if (!form || location.hash.length < 2) return
  form.invitation.value = location.hash.slice(1)
  history.replaceState(null, '', location.pathname)
  form.submit()
}

document.addEventListener('submit', (event) => {
  const form = /** @type {HTMLFormElement} */ (event.target)
  if (form.dataset.passkey) {
    event.preventDefault()
    if (!form.ariaBusy) void usePasskey(form)
  } else if (form.dataset.confirm && !confirm(form.dataset.confirm)) {
    event.preventDefault()
  }
})
// A form stays busy while the browser leaves its page, which the browser may show again later.
window.addEventListener('pageshow', ({ persisted }) => {
  if (persisted) for (const form of document.forms) form.ariaBusy = null
})
window.addEventListener('hashchange', readInvitation)
readInvitation()
