// "sealmq console" does what was clicked, and says what has happened. The tests run in order.
import assert from 'node:assert/strict'
import { mkdir, rename, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, test } from 'node:test'
import { failMessages, has, openConsole, press, refreshUntil, shows } from './console.js'
import { checkPage, eventually, openPage, screenshot, startBrowser, startCluster, submitTwice } from './harness.js'

const longName = 'billing.quarterly_statements_for_audit'
const jobs = '/mailboxes/billing.jobs'

let cluster, browser, admin, billing, destination

const sealmq = (...args) => cluster.sealmq(...args)
const asBilling = (...args) => sealmq('--as', 'billing', ...args)
const json = async (...args) => JSON.parse(await sealmq(...args, '-o', 'json'))

async function send(mailbox, count, ...flags) {
  const file = join(cluster.home, `${mailbox}-${count}.txt`)
  await writeFile(file, Array(count).fill('{}').join('\n'))
  await asBilling('send', mailbox, '-f', file, '--delimiter', '\\n', ...flags)
}

async function setUpBackups() {
  destination = join(cluster.home, 'backups')
  await mkdir(destination)
  const keys = await Promise.all(['a.key', 'b.key'].map((key) => json('backup', 'key', 'new', key)))
  await sealmq('backup', 'init', '--to', destination, ...keys.flatMap((key) => ['--recipient', key.recipient_file]))
}

/** Leaves messages without a receiver. */
async function neglectMailbox() {
  await Promise.all([send(longName, 8), send(longName, 2, '--order-key', 'k')])
  await asBilling('mailbox', 'set', longName, 'target-age=1s')
  await eventually(async () => (await sealmq('mailbox', 'ls', '--trouble', 'no_receiver')).includes(longName))
}

before(async () => {
  ;[cluster, browser] = await Promise.all([startCluster(), startBrowser()])
  await sealmq('id', 'new', 'billing')
  await Promise.all(['billing', 'billing.>'].map((on) => sealmq('grant', 'add', 'billing', 'manage', on)))
  await asBilling('mailbox', 'create', 'billing', 'billing.jobs', 'billing.mail', longName, '--set', 'failures=1')
  ;[admin, billing] = await Promise.all([
    openConsole(cluster, browser, 'admin'),
    openConsole(cluster, browser, 'billing'),
    send('billing.jobs', 9).then(() => failMessages(cluster, 'billing.jobs', 9, 'down')),
    setUpBackups(),
    neglectMailbox(),
  ])
})

after(async () => {
  await browser?.close()
  await cluster?.stop()
})

/** Checks the tone and the text of the notice of an action. */
async function reports(page, tone, text) {
  const result = page.locator('#result')
  assert.match(await result.innerText(), text)
  assert.equal(await result.getAttribute('class'), `notice ${tone}`)
}

/** Checks that a field has kept its value, and that a message beside it describes it. */
async function marks(page, name, value, text) {
  const field = page.locator('[aria-invalid]')
  assert.deepEqual([await field.getAttribute('name'), await field.inputValue()], [name, value])
  assert.match(await page.locator(`form #${await field.getAttribute('aria-describedby')}`).innerText(), text)
}

/** Saves pictures of a page on a desk and on a phone, if pictures are wanted. */
async function picture(page, name) {
  if (!process.env.SCREENSHOTS) return
  const desk = page.viewportSize()
  await screenshot(page, `action-${name}`)
  await page.setViewportSize({ width: 390, height: 844 })
  await screenshot(page, `action-${name}-phone`)
  await page.setViewportSize(desk)
}

test('a pause changes only what its button names', async () => {
  const { page, go } = admin
  const paused = async () => (await json('mailbox', 'show', 'billing.jobs')).settings.pause
  await go(jobs)
  await press(page, 'Pause receiving')
  await press(page, 'Pause sending')
  assert.equal(await paused(), 'both')
  assert.ok(await has(page, '#pause', 'Sending and receiving are paused'))
  await picture(page, 'paused')
  await press(page, 'Resume sending')
  assert.equal(await paused(), 'receive')
})

test('a click hits the row that the pointer has rested on', async () => {
  const { page, go } = admin
  await go(jobs)
  await page.getByRole('button', { name: 'Requeue message 2' }).hover()
  await sealmq('dead', 'discard', 'billing.jobs', '1', '--yes')
  await page.clock.fastForward(60_000)
  await refreshUntil(page, async () => /Dead\s+8/.test(await page.locator('#counts').innerText()))
  assert.equal(await page.locator('#dead.held, #pause:not(.held)').count(), 2)
  await Promise.all([page.waitForEvent('load'), page.mouse.down().then(() => page.mouse.up())])
  await reports(page, 'good', /Requeued message 2\./)
})

test('a form that is submitted twice acts once, with and without scripts', async (t) => {
  await admin.go(jobs)
  await admin.page.getByRole('button', { name: 'Requeue message 3' }).dblclick()
  await reports(admin.page, 'good', /Requeued message 3\./)

  const storageState = await admin.page.context().storageState()
  const page = await openPage(browser, { storageState, javaScriptEnabled: false })
  t.after(() => page.context().close())
  await submitTwice(page)
  await page.goto(admin.base + jobs)
  await press(page, 'Requeue message 4')
  await reports(page, 'good', /Requeued message 4\./)
  await press(page, 'Discard message 5')
  await press(page, 'Discard')
  await reports(page, 'good', /Discarded message 5\./)
  await page.goto(`${admin.base}/access/accounts`)
  await page.getByLabel('Name').fill('ben')
  await press(page, 'Invite')
  await reports(page, 'good', /ben\.\S{20,}/)
  await press(page, 'Remove ben')
  await press(page, 'Remove')
  await reports(page, 'good', /Removed the account of ben/)
})

test('a form acts again after the back button has restored its page', async (t) => {
  const caching = await startBrowser([], { ignoreDefaultArgs: ['--disable-back-forward-cache'] })
  t.after(() => caching.close())
  const page = await openPage(caching, { storageState: await admin.page.context().storageState() })
  // Playwright loses track of a restored page, so this test talks to Chromium itself.
  const session = await page.context().newCDPSession(page)
  const run = async (expression) => (await session.send('Runtime.evaluate', { expression })).result.value
  const hasResult = () => run('document.querySelector("#result") !== null')
  await page.goto(`${admin.base}/mailboxes/billing`)
  for (const click of ['first', 'second']) {
    await run('document.querySelector("#pause [value=send]").click()')
    await eventually(hasResult)
    assert.equal((await json('mailbox', 'show', 'billing')).settings.pause, 'send', `after the ${click} click`)
    await sealmq('mailbox', 'set', 'billing', 'pause=none')
    await run('history.back()')
    await eventually(async () => !(await hasResult()) && (await run('document.readyState')) === 'complete')
  }
})

test('an action that has changed nothing is a warning', async () => {
  const { page, go } = admin
  await go(jobs)
  await page.getByRole('button', { name: 'Pause updates' }).click()
  await sealmq('dead', 'discard', 'billing.jobs', '6', '--yes')
  await press(page, 'Requeue message 6')
  await reports(page, 'warning', /Nothing was changed.*Message 6 is not a dead letter any more/s)
  await picture(page, 'unchanged')
})

test('wrong input stays in its form', async () => {
  const settings = `${jobs}/settings`
  for (const [{ page, go }, path, button, entered, text] of [
    [admin, '/audit', 'Filter', { from: '2020-02-02T10:00', until: '2020-01-01T10:00' }, /ends before/],
    [admin, '/access', /^Grant$/, { who: 'shop', on: 'billing.orders, billing.x' }, /one name/],
    [admin, '/access/blocks', 'Block…', { who: 'Old_Shop!' }, /Enter a service/],
    [admin, settings, 'Review changes', { lease: '45s', ttl: '30s' }, /from 1m to 400d/],
    [admin, settings, 'Review changes', { backoff: '10m' }, /above backoff-max=5m/],
    [billing, '/inbox', 'Show', { mailbox: 'biling' }, /billing has no mailbox of this name/],
    [billing, '/inbox/new', 'Send', { to: 'billing', body: 'text', headers: 'a=1\na=2' }, /given twice/],
  ]) {
    await go(path)
    const field = (name) => page.locator(`[name=${name}]:visible`)
    const fields = Object.entries(entered)
    for (const [name, value] of fields) await field(name).fill(value)
    await press(page, button)
    assert.ok(new URL(page.url()).pathname.endsWith(path), page.url())
    for (const [name, value] of fields) assert.equal(await field(name).inputValue(), value)
    await marks(page, ...fields.at(-1), text)
    await picture(page, `wrong-${fields.at(-1)[0]}`)
  }
  await checkPage(billing.page)
})

test('an action returns to the page, the filter and the edits from which it began', async () => {
  const { page, go } = admin
  await go(`${jobs}?dead=7`)
  await press(page, 'Discard message 8')
  await press(page, 'Discard')
  assert.deepEqual(await page.locator('#dead tbody th').allInnerTexts(), ['No. 9'])

  await go(`${jobs}/settings`)
  await page.locator('[name=lease]').fill('45s')
  await press(page, 'Review changes')
  await press(page, 'Cancel')
  assert.equal(await page.locator('[name=lease]').inputValue(), '45s')

  await go('/connections?q=billing')
  await press(page, 'Close the connection')
  await press(page, 'Close')
  await reports(page, 'good', /Closed the connection of billing/)
  assert.equal(await page.getByRole('searchbox').inputValue(), 'billing')

  await billing.go('/inbox?mailbox=billing.mail')
  await press(billing.page, 'New message')
  await billing.page.getByLabel('To the mailbox').fill('billing.mail')
  await billing.page.getByLabel('Body').fill('{"due":1}')
  await billing.page.getByLabel('Content type').fill('application/json')
  await press(billing.page, 'Send')
  assert.equal(await billing.page.locator('[name=mailbox]').inputValue(), 'billing.mail')
})

test('a message that a worker has taken can still be answered, and its download says why it fails', async () => {
  const { page, go } = billing
  await go('/inbox/billing.mail/1')
  const link = page.getByRole('link', { name: 'Download 9 B' })
  const [download] = await Promise.all([page.waitForEvent('download'), link.click()])
  assert.equal(download.suggestedFilename(), 'billing.mail-1.json')
  const address = new URL(await link.getAttribute('href'), page.url()).href
  await asBilling('recv', 'billing.mail')
  await page.getByLabel('Answer to billing').fill('Paid.')
  await press(page, 'Send the answer')
  await reports(page, 'good', /stored in billing\./)
  await page.goto(address)
  await reports(page, 'warning', /Nothing was downloaded/)

  await send('billing.mail', 1, '--delay', '1h')
  for (const path of ['/mailboxes/billing.mail', '/inbox/billing.mail/2']) {
    await go(path)
    await shows(page, /delayed/i)
    assert.equal(await page.getByText('Retry now').count(), 0, path)
  }
})

test('the lists fit a phone, even with a long name', async (t) => {
  const worker = cluster.start(process.env.SEALMQ, ['--as', 'billing', 'recv', 'billing.mail', '--follow', '--ack'])
  t.after(() => worker.stop())
  const { page, go } = admin
  const desk = page.viewportSize()
  t.after(() => page.setViewportSize(desk))
  await page.setViewportSize({ width: 390, height: 844 })
  for (const [path, texts] of [
    ['/mailboxes', ['no receiver', '1 behind a key']],
    ['/connections', ['receives billing.mail', '(recv)']],
  ]) {
    await eventually(async () => {
      await go(path)
      const shown = await page.locator('main').innerText()
      for (const text of texts) assert.ok(shown.includes(text), `${path} lacks ${text}: ${shown}`)
    })
    await screenshot(page, `action-long${path.replace('/', '-')}-phone`)
    const hidden = await page.locator('.scroll').evaluateAll((all) => all.map((s) => s.scrollWidth - s.clientWidth))
    assert.deepEqual(hidden.filter(Boolean), [], path)
  }
})

test("a service's list of unhealthy mailboxes is live", async () => {
  const { page, go } = billing
  await go('/mailboxes')
  await refreshUntil(page, () => has(page, '#unhealthy', longName))
  await asBilling('mailbox', 'purge', longName, '--yes')
  await refreshUntil(page, async () => !(await has(page, '#unhealthy', longName)))
})

test('a backup that fails is reported at the top', async () => {
  const { page, go } = admin
  await rename(destination, `${destination}-moved`)
  await go('/backups')
  await press(page, 'Start a backup')
  await refreshUntil(page, () => has(page, '#failure', 'backup'))
  assert.ok((await page.locator('#failure').boundingBox()).y < 450)
  assert.equal(await page.locator('.notice.good').count(), 0)
  await picture(page, 'failed-backup')
})

test('without a quorum, pages and actions say so', async () => {
  const { page, go } = admin
  await go(jobs)
  await Promise.all([cluster.nodes.n2.stop('SIGKILL'), cluster.nodes.n3.stop('SIGKILL')])
  await refreshUntil(page, () => has(page, '#stale', 'The cluster has no quorum'))
  await picture(page, 'stale-mailbox')
  await press(page, 'Pause sending')
  await reports(page, 'problem', /The cluster has no quorum/)
  await picture(page, 'no-quorum')
  for (const path of ['/mailboxes', jobs, `${jobs}/settings`]) {
    await eventually(async () => (await go(path)).status() === 503 && has(page, 'h1', 'no quorum'))
  }
  await go('/backups')
  assert.ok(await has(page, '#outage', 'The cluster has no quorum'))
  await picture(page, 'no-quorum-backups')
  await press(page, 'Start a backup')
  await reports(page, 'problem', /The cluster has no quorum/)
})
