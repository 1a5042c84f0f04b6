// Refreshes the elements that have data-live, shows local times, copies commands, and focuses the search on "/".

const refreshEvery = 5000
/** A refresh that takes longer than this makes the page stale. */
const overdueAfter = 8000

const state = document.getElementById('live-state')
const toggle = document.getElementById('live-switch')
const warning = document.getElementById('stale')
let paused = false
let refreshing = false
let updated = new Date()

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

/** Returns the row or button under the pointer, if a click there does something. */
const findAimed = () => document.querySelector('main :is(tbody tr:has(a, button), form button, .button):hover')

/**
 * Reports whether the user has the focus or a selection in a region.
 * @param {Element} region
 */
function inUse(region) {
  const selection = getSelection()
  if (selection && !selection.isCollapsed && selection.containsNode(region, true)) return true
  return region.querySelector(':focus-visible') !== null
}

/**
 * Refreshes a region, unless that would disturb the user or change what is under the pointer. It reports whether the
 * region is up to date.
 * @param {HTMLElement} region
 * @param {Element} fresh
 */
function update(region, fresh) {
  const aimed = findAimed()
  const always = region.dataset.live === 'always'
  if (!always && (inUse(region) || region.contains(aimed))) return false
  const before = region.cloneNode(true)
  const top = aimed?.getBoundingClientRect().top ?? 0
  patch(region, fresh)
  const moved = aimed?.isConnected ? aimed.getBoundingClientRect().top - top : 0
  if (Math.abs(moved) < 1) return true
  if (always) scrollBy(0, moved)
  else patch(region, before)
  return always
}

/**
 * @param {string} text
 * @param {boolean} stale whether all of the page may be out of date
 */
function say(text, stale) {
  document.body.classList.toggle('stale', stale)
  if (warning) warning.hidden = true
  if (state && state.textContent !== text) state.textContent = text
}

/** @param {string} reason */
function sayFailure(reason) {
  if (paused || !warning) return
  warning.textContent = `Not updated since ${updated.toLocaleTimeString()}. ${reason}.`
  say(warning.textContent, true)
  warning.hidden = false
}

async function fetchAndUpdate() {
  let response
  let fresh
  try {
    const signal = AbortSignal.timeout(30_000)
    response = await fetch(location.href, { headers: { 'Sealmq-Refresh': '1' }, redirect: 'manual', signal })
    fresh = new DOMParser().parseFromString(await response.text(), 'text/html')
  } catch {
    return sayFailure('The console does not answer')
  }
  if (paused) return
  if (response.type === 'opaqueredirect') return sayFailure('Reload the page to sign in again')
  if (!response.ok) return sayFailure(fresh.querySelector('h1')?.textContent ?? response.statusText)
  localizeTimes(fresh)
  for (const region of /** @type {NodeListOf<HTMLElement>} */ (document.querySelectorAll('[data-live]'))) {
    // A form's property id can be its field of that name.
    const replacement = fresh.getElementById(region.getAttribute('id') ?? '')
    const isCurrent = replacement !== null && update(region, replacement)
    region.classList.toggle('held', !isCurrent)
  }
  updated = new Date()
  say(document.querySelector('.held') ? 'Live, except where you are working' : 'Live', false)
}

async function refresh() {
  if (paused || refreshing || document.hidden) return
  refreshing = true
  const overdue = setTimeout(() => sayFailure('The answer is overdue'), overdueAfter)
  try {
    await fetchAndUpdate()
  } finally {
    clearTimeout(overdue)
    refreshing = false
  }
}

/** Refreshes a page at once that has not been refreshed for a while, such as one in a hidden tab. */
function catchUp() {
  if (paused || document.hidden) return
  if (Date.now() - updated.getTime() > refreshEvery + overdueAfter) say('Updating', true)
  void refresh()
}

if (state && toggle) {
  say('Live', false)
  toggle.hidden = false
  toggle.addEventListener('click', () => {
    paused = !paused
    toggle.textContent = paused ? 'Resume updates' : 'Pause updates'
    say(paused ? 'Paused' : 'Updating', true)
    catchUp()
  })
  document.addEventListener('visibilitychange', catchUp)
  const tick = async () => {
    await refresh()
    setTimeout(tick, refreshEvery)
  }
  setTimeout(tick, refreshEvery)
}

// A notice belongs to one moment, so neither a reload nor a bookmark should have its id.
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
