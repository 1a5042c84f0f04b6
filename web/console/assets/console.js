// Refreshes the elements that have data-live, shows local times, copies commands, and focuses the search on "/".

const refreshEvery = 5000
/** A region is left alone for this long after the pointer has moved over one of its rows, links or buttons. */
const aimingFor = 3000

const state = document.getElementById('live-state')
const toggle = document.getElementById('live-switch')
let paused = false
let updated = new Date()
/** @type {{target: Element, at: number} | undefined} */
let aimed

/** @type {Intl.DateTimeFormatOptions} */
const minute = { hour: '2-digit', minute: '2-digit', hourCycle: 'h23' }
/** @type {Intl.DateTimeFormatOptions} */
const second = { ...minute, second: '2-digit', timeZoneName: 'short' }
/** @type {Record<string, Intl.DateTimeFormatOptions>} */
const timeFormats = {
  minute,
  second,
  day: { ...second, month: 'short', day: 'numeric' },
  year: { ...second, month: 'short', day: 'numeric', year: 'numeric' },
}

/**
 * Shows the times of a page in the browser's zone. Each keeps its time in UTC as a tooltip. The labels of an axis
 * have no room for the zone, so an element with data-zone names it for them.
 * @param {Document} page
 */
function localizeTimes(page) {
  for (const element of page.querySelectorAll('[data-zone]')) {
    element.textContent = Intl.DateTimeFormat().resolvedOptions().timeZone ?? 'your time zone'
  }
  for (const element of page.querySelectorAll('time')) {
    const time = new Date(element.dateTime)
    if (!time.getTimezoneOffset()) continue
    element.title ||= element.textContent ?? ''
    element.textContent = time.toLocaleString('en-US', timeFormats[element.dataset.format ?? 'year'])
  }
}

localizeTimes(document)

/**
 * Makes a node equal to a fresh one. Nodes that have not changed stay, and with them the scroll positions.
 * @param {Node} old
 * @param {Node} fresh
 */
function patch(old, fresh) {
  if (old.isEqualNode(fresh)) return
  if (!(old instanceof Element && fresh instanceof Element && old.tagName === fresh.tagName)) {
    old.parentNode?.replaceChild(fresh, old)
    return
  }
  for (const name of old.getAttributeNames()) if (!fresh.hasAttribute(name)) old.removeAttribute(name)
  for (const { name, value } of fresh.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value)
  const children = [...fresh.childNodes]
  while (old.childNodes.length > children.length) old.lastChild?.remove()
  for (const [i, child] of children.entries()) {
    if (i < old.childNodes.length) patch(old.childNodes[i], child)
    else old.append(child)
  }
}

/**
 * Reports whether the user has the focus or a selection in a region, or is about to click there.
 * @param {Element} region
 */
function inUse(region) {
  const selection = getSelection()
  if (selection && !selection.isCollapsed && selection.containsNode(region, true)) return true
  if (aimed && Date.now() - aimed.at < aimingFor && region.contains(aimed.target)) return true
  return region.querySelector(':focus-visible') !== null
}

/**
 * @param {string} text
 * @param {boolean} stale
 */
function say(text, stale = false) {
  if (!state || state.textContent === text) return
  state.textContent = text
  state.classList.toggle('stale', stale)
}

async function refresh() {
  const since = `Not updated since ${updated.toLocaleTimeString()}`
  let response
  let fresh
  try {
    const signal = AbortSignal.timeout(30_000)
    response = await fetch(location.href, { headers: { 'Sealmq-Refresh': '1' }, redirect: 'manual', signal })
    fresh = new DOMParser().parseFromString(await response.text(), 'text/html')
  } catch {
    return say(`${since}. The console does not answer.`, true)
  }
  if (paused) return
  if (response.type === 'opaqueredirect') return say(`${since}. Reload the page to sign in again.`, true)
  if (!response.ok) return say(`${since}. ${fresh.querySelector('h1')?.textContent ?? response.statusText}.`, true)
  localizeTimes(fresh)
  let held = false
  for (const region of document.querySelectorAll('[data-live]')) {
    const replacement = fresh.getElementById(region.id)
    if (inUse(region)) held = true
    else if (replacement) patch(region, replacement)
  }
  updated = new Date()
  say(held ? 'Live, except where you are working' : 'Live')
}

if (state && toggle) {
  say('Live')
  toggle.hidden = false
  toggle.addEventListener('click', () => {
    paused = !paused
    toggle.textContent = paused ? 'Resume updates' : 'Pause updates'
    say(paused ? 'Paused' : 'Live')
  })
  document.addEventListener('pointermove', ({ target }) => {
    const aiming = target instanceof Element && target.closest('tr, a, button')
    aimed = aiming ? { target, at: Date.now() } : undefined
  })
  const tick = async () => {
    if (!paused && !document.hidden) await refresh()
    setTimeout(tick, refreshEvery)
  }
  setTimeout(tick, refreshEvery)
}

// A notice is shown once, so its id does not belong into bookmarks.
const url = new URL(location.href)
if (url.searchParams.has('done')) {
  url.searchParams.delete('done')
  history.replaceState(null, '', url)
}

document.addEventListener('click', async ({ target }) => {
  if (!(target instanceof HTMLElement && target.hasAttribute('data-copy') && target.previousElementSibling)) return
  const code = target.previousElementSibling
  try {
    await navigator.clipboard.writeText(code.textContent ?? '')
    target.textContent = 'Copied'
  } catch {
    getSelection()?.selectAllChildren(code)
  }
})

document.addEventListener('keydown', (event) => {
  const search = document.querySelector('input[type=search]')
  const typing = event.target instanceof Element && event.target.matches('input, textarea, select')
  if (event.key !== '/' || typing || event.ctrlKey || event.metaKey || !(search instanceof HTMLElement)) return
  event.preventDefault()
  search.focus()
})
