// "sealmq console" in Chromium, on a cluster with the data of a small shop. The tests run in order.
import assert from 'node:assert/strict'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, test } from 'node:test'
import { failMessages, has, openConsole, press, refreshUntil, shows } from './console.js'
import { checkPage, eventually, openPage, screenshot, startBrowser, startCluster } from './harness.js'

/** Markup that would leave an element behind, or open a dialog, wherever a page failed to escape it. */
const hostile = `"'></textarea></pre><img/src=x/onerror=alert(1)><script>alert(2)</script>`

let cluster
let browser
/** The consoles of the operator, and of the owner of the mailboxes billing and billing.*. */
let admin
let billing

const sealmq = (...args) => cluster.sealmq(...args)
const as = (name, ...args) => sealmq('--as', name, ...args)
const json = async (...args) => JSON.parse(await sealmq(...args, '-o', 'json'))

async function sendLines(mailbox, count, ...flags) {
  const file = join(cluster.home, `${mailbox}.txt`)
  const order = (_, i) => JSON.stringify({ order: 10417 + i, total: `${19 + ((i * 37) % 180)}.90`, currency: 'EUR' })
  await writeFile(file, Array.from({ length: count }, order).join('\n'))
  await as('shop', 'send', mailbox, '-f', file, '--delimiter', '\\n', '--content-type', 'application/json', ...flags)
}

async function fill() {
  const mailboxes = {
    shop: ['shop', 'shop.events', ...Array.from({ length: 60 }, (_, i) => `shop.store-${100 + i}`)],
    billing: ['billing', 'billing.invoices', 'billing.refunds'],
    mailer: ['mailer.newsletter', 'mailer.receipts'],
  }
  for (const name of Object.keys(mailboxes)) await sealmq('id', 'new', name)
  await Promise.all(
    Object.entries(mailboxes).map(async ([name, names]) => {
      await sealmq('grant', 'add', name, 'manage', `${name}.>`)
      await sealmq('grant', 'add', name, 'manage', name)
      await as(name, 'mailbox', 'create', ...names)
    }),
  )
  const keys = ['first.key', 'second.key']
  const destination = join(cluster.home, 'backups<img src=x>')
  await mkdir(destination)
  await Promise.all([
    sealmq('grant', 'add', 'shop', 'send', 'billing.>', '--rate', '500/s'),
    sealmq('grant', 'add', 'shop', 'send', 'billing'),
    sealmq('grant', 'add', 'shop', 'send', 'mailer.>'),
    sealmq('grant', 'add', 'billing', 'send', 'shop'),
    sealmq('address', 'add', 'mailer', '127.0.0.0/8', '10.2.0.0/16'),
    sealmq('account', 'add', 'ann', '--role', 'operator'),
    sealmq('quota', 'set', 'mailer', '1MiB'),
    as('billing', 'mailbox', 'set', 'billing', 'failures=1', 'audit=access'),
    as('billing', 'mailbox', 'set', 'billing.invoices', 'failures=1'),
    as('mailer', 'mailbox', 'set', 'mailer.newsletter', 'target-age=1s'),
    Promise.all(keys.map((key) => json('backup', 'key', 'new', key))).then((made) =>
      sealmq('backup', 'init', '--to', destination, ...made.flatMap((key) => ['--recipient', key.recipient_file])),
    ),
  ])
  await Promise.all([
    sendLines('mailer.newsletter', 1200),
    sendLines('billing.refunds', 7),
    sendLines('billing.invoices', 4).then(() =>
      failMessages(cluster, 'billing.invoices', 4, 'the tax service is down'),
    ),
    as(
      'shop',
      'send',
      'billing',
      hostile,
      '-H',
      `${hostile.replaceAll('=', ':')}=${hostile}`,
      '--content-type',
      hostile,
    )
      .then(() => failMessages(cluster, 'billing', 1, hostile))
      .then(() => sendLines('billing', 3)),
  ])
  await sendLines('billing.invoices', 2, '--delay', '2h')
  await eventually(async () => (await sealmq('mailbox', 'ls', '--trouble', 'any')).includes('mailer.newsletter'))
}

before(async () => {
  ;[cluster, browser] = await Promise.all([startCluster(), startBrowser()])
  await fill()
  ;[admin, billing] = await Promise.all(['admin', 'billing'].map((name) => openConsole(cluster, browser, name)))
})

after(async () => {
  await browser?.close()
  await cluster?.stop()
})

/** Checks a page in light on a desk and in dark on a phone, and that no text has become an element. */
async function inspect(page, name) {
  assert.equal(await page.locator('main').locator('img, script').count(), 0, name)
  await checkPage(page)
  await screenshot(page, name)
  const desk = page.viewportSize()
  await page.emulateMedia({ colorScheme: 'dark' })
  await screenshot(page, `${name}-dark`)
  await page.setViewportSize({ width: 375, height: 720 })
  await checkPage(page, ['color-contrast', 'link-in-text-block', 'scrollable-region-focusable', 'target-size'])
  await screenshot(page, `${name}-phone`)
  await page.emulateMedia({ colorScheme: 'light' })
  await page.setViewportSize(desk)
}

test('a link works once, and the console prints another', async () => {
  const page = await openPage(browser)
  for (const url of [admin.link, `${admin.base}/access`]) assert.equal((await page.goto(url)).status(), 403)
  await shows(page, 'needs a new link')
  await inspect(page, 'used-link')
  const [, next] = await admin.program.line(/another browser:\s+(http:\S+)\n/)
  await page.goto(next)
  await shows(page, 'Add a grant') // The link leads to the page that was refused.
  await page.context().close()
})

test('an operator starts a backup, and changes access', async () => {
  const { page, go } = admin
  await go('/backups')
  await press(page, 'Start a backup')
  await shows(page, 'sealmq --as admin backup create')
  // The first backup is that of "backup init".
  await refreshUntil(page, async () => /Backup [2-9]/.test(await page.locator('#backups').innerText()))

  await go('/access')
  await page.getByLabel(/^Service/).fill('reports')
  await page.getByLabel('On mailboxes').fill('Billing..')
  await page.getByLabel('stat', { exact: true }).check()
  await press(page, /^Grant$/)
  await page.getByRole('alert').waitFor()
  assert.equal(await page.getByLabel(/^Service/).inputValue(), 'reports', 'a refused form keeps its input')
  await page.getByLabel('On mailboxes').fill('billing.>')
  await press(page, /^Grant$/)
  await shows(page, "sealmq --as admin grant add reports stat 'billing.>'")
  assert.match(await sealmq('grant', 'ls'), /reports\s+stat\s+billing\.>/)

  await press(page, 'Blocks')
  await page.getByLabel('Name').fill('old-shop')
  await press(page, 'Block…')
  await shows(page, 'Check it for a typing error')
  assert.doesNotMatch(await sealmq('block', 'ls'), /old-shop/)
  await press(page, /^Block$/)
  assert.match(await sealmq('block', 'ls'), /old-shop/)

  await press(page, 'Accounts')
  await page.getByLabel('Name').fill('ben')
  await press(page, 'Invite')
  await shows(page, /^ben\.\S{20,}$/)
  await inspect(page, 'invitation')
  await page.reload()
  assert.equal(await page.getByText(/^ben\.\S{20,}$/).count(), 0, 'an invitation is shown once')
})

test('every page is accessible in light and dark, fits a phone, and shows hostile text as text', async () => {
  const name = encodeURIComponent(hostile)
  await admin.go('/')
  await refreshUntil(admin.page, () => has(admin.page, '#worst', 'mailer.newsletter'))
  for (const [who, picture, path, text] of [
    [admin, 'overview', '/', 'Messages per second'],
    [admin, 'connections', '/connections', '(console)'],
    [admin, 'nodes', '/nodes', 'Nothing is moving'],
    [admin, 'mailboxes', '/mailboxes', 'new dead letters'],
    [admin, 'no-match', '/mailboxes?q=nothing', 'No mailbox matches'],
    [admin, 'mailbox', '/mailboxes/billing.invoices', 'Requeue all'],
    [admin, 'no-mailbox', '/mailboxes/nothing', 'Not found'],
    [admin, 'settings', '/mailboxes/billing.invoices/settings', 'Review changes'],
    [admin, 'purge', '/do/purge?mailbox=mailer.newsletter', /deletes 1\s200 messages/],
    [admin, 'hostile-name', `/do/block?who=${name}`, hostile],
    [admin, 'grants', '/access', 'At most 500 messages'],
    [admin, 'blocks', '/access/blocks', 'old-shop'],
    [admin, 'addresses', '/access/addresses', '10.2.0.0/16'],
    [admin, 'quotas', '/access/quotas', '% of 1'],
    [admin, 'backups', '/backups', '<img src=x>'],
    [admin, 'audit', '/audit', '<img src=x>'],
    [admin, 'access-records', '/audit/access?mailbox=billing', 'shop'],
    [admin, 'report', '/report', 'Controls shown'],
    [billing, 'inbox', '/inbox', hostile],
    [billing, 'message', '/inbox/billing.invoices/1', 'the tax service is down'],
    [billing, 'hostile-message', '/inbox/billing/1', hostile],
    [billing, 'draft', '/inbox/new', 'To the mailbox'],
  ]) {
    await who.go(path)
    await refreshUntil(who.page, async () => (await who.page.locator('main').getByText(text).count()) > 0)
    await inspect(who.page, picture)
  }
  await admin.go('/report')
  const warnings = await admin.page.locator('.tiles > :has-text("Warnings") b').innerText()
  assert.equal(Number(warnings), await admin.page.locator('.findings > .warning').count())
  assert.doesNotMatch(await admin.page.locator('.controls').innerText(), /^[A-Za-z]+(_[a-z]+)+$/m)
  // The body, the content type, the header's value and the last error.
  await billing.go('/inbox/billing/1')
  assert.equal((await billing.page.locator('main').innerText()).split(hostile).length - 1, 4)
  await admin.go(`/audit?by=${name}`)
  assert.equal(await admin.page.getByLabel('By').inputValue(), hostile)
  await admin.go('/audit')
  await admin.page.getByLabel('Until').fill('2020-01-31T18:00')
  await press(admin.page, 'Filter')
  await shows(admin.page, 'No event was found')
  await admin.go('/report/whole')
  await admin.page.getByText('<img src=x>').first().waitFor()
  assert.equal(await admin.page.locator('img').count(), 0)
  assert.deepEqual(admin.page.problems, [])
})

test('the times of the charts are legible in every time zone', async (t) => {
  const storageState = await admin.page.context().storageState()
  for (const timezoneId of ['UTC', 'Europe/Berlin', 'Asia/Kolkata', 'Asia/Kathmandu']) {
    const page = await openPage(browser, { timezoneId, storageState })
    t.after(() => page.context().close())
    await page.goto(`${admin.base}/`)
    for (const width of [1280, 1160, 320]) {
      await page.setViewportSize({ width, height: 900 })
      await screenshot(page, `charts-${timezoneId.replace('/', '-')}-${width}`)
      const axes = await page.locator('.times').evaluateAll((axes) =>
        axes.map((axis) => {
          const [a, b, c] = [...axis.children].map((label) => label.getBoundingClientRect())
          return { gap: Math.min(b.left - a.right, c.left - b.right), beyond: axis.scrollWidth - axis.clientWidth }
        }),
      )
      assert.equal(axes.length, 4)
      for (const { gap, beyond } of axes) {
        assert.ok(gap >= 8 && beyond <= 0, `${timezoneId} at ${width}: a gap of ${gap}, and ${beyond} pixels too wide`)
      }
    }
    await checkPage(page, ['color-contrast'])
    // The browser may know the zone by an older name, so the test compares the times that the name gives.
    const { at, label, zones } = await page.locator('main').evaluate((main) => ({
      at: main.querySelector('.times time').dateTime,
      label: main.querySelector('.times time').textContent,
      zones: [...main.querySelectorAll('[data-zone]')].map((zone) => zone.textContent),
    }))
    assert.equal(zones.length, 2)
    for (const timeZone of [timezoneId, ...zones]) {
      assert.equal(label, new Date(at).toLocaleTimeString('en-GB', { timeZone, timeStyle: 'short' }))
    }
  }
})

test('an address stays on one line on a phone', async (t) => {
  const { page, go } = admin
  const size = page.viewportSize()
  t.after(() => page.setViewportSize(size))
  await page.setViewportSize({ width: 390, height: 844 })
  await go('/connections')
  const address = page.locator('td.claim .address').first()
  const lines = await address.evaluate((element) => {
    const range = element.ownerDocument.createRange()
    range.selectNodeContents(element)
    return range.getClientRects().length
  })
  assert.equal(lines, 1)
})

test('mailboxes are searched, sorted and paged with the keyboard', async () => {
  const { page, go } = admin
  await go('/mailboxes')
  await page.keyboard.press('/')
  await page.keyboard.type('Store')
  await Promise.all([page.waitForEvent('load'), page.keyboard.press('Enter')])
  await refreshUntil(page, async () => (await page.locator('#all tbody tr').count()) === 50)
  await press(page, /^Mailbox$/)
  assert.equal(await page.locator('#all tbody th').first().innerText(), 'shop.store-159')
  await screenshot(page, 'search')
  await page.getByRole('link', { name: 'Next page' }).focus()
  await Promise.all([page.waitForEvent('load'), page.keyboard.press('Enter')])
  assert.equal(await page.locator('#all tbody tr').count(), 10)
  await page.keyboard.press('Tab')
  await page.keyboard.press('Enter')
  assert.equal(await page.evaluate(() => document.activeElement.id), 'main', 'the first stop skips the navigation')
})

test('a refresh disturbs neither typing nor reading', async () => {
  const { page, go } = admin
  const row = page.locator('#all tbody tr').first()
  const ready = () => row.locator('td').nth(1).innerText()
  await go('/mailboxes?q=billing.refunds')
  await page.getByRole('searchbox').fill('half a na')
  await as('shop', 'send', 'billing.refunds', 'one more')
  await refreshUntil(page, async () => (await ready()) === '8')
  await page.keyboard.type('me')
  assert.equal(await page.getByRole('searchbox').inputValue(), 'half a name')

  await row.selectText()
  await as('shop', 'send', 'billing.refunds', 'and another')
  await refreshUntil(page, () => has(page, '#live-state', 'except where you are working'))
  assert.equal(await ready(), '8')
  assert.match(await page.evaluate(() => getSelection().toString()), /billing\.refunds/)
  await page.evaluate(() => getSelection().removeAllRanges())
  await refreshUntil(page, async () => (await ready()) === '9')
})

test('an operator requeues, pauses, changes settings and purges', async () => {
  const { page, go } = admin
  const box = () => json('mailbox', 'show', 'billing.invoices')
  await go('/mailboxes/billing.invoices')
  await press(page, 'Requeue message 1')
  await shows(page, 'sealmq --as admin dead requeue billing.invoices 1')
  await press(page, 'Requeue all…')
  await press(page, 'Requeue')
  await shows(page, 'Requeued 3 messages')

  await press(page, 'Pause receiving')
  assert.equal((await box()).settings.pause, 'receive')
  await press(page, 'Settings')
  await page.getByLabel(/^lease(?!-)/).fill('soon')
  await press(page, 'Review changes…')
  await page.getByRole('alert').waitFor()
  await page.getByLabel(/^lease(?!-)/).fill('45s')
  await sealmq('mailbox', 'set', 'billing.invoices', 'pause=none')
  await press(page, 'Review changes…')
  await press(page, 'Change')
  await shows(page, 'sealmq --as admin mailbox set billing.invoices lease=45s')
  const { settings } = await box()
  assert.deepEqual([settings.lease, settings.pause], ['45s', 'none'], "the form does not undo somebody else's change")

  await press(page, 'State')
  await page.getByLabel('Messages to delete').selectOption('ready')
  await press(page, 'Purge…')
  await page.getByLabel('To confirm').fill('billing')
  await press(page, 'Purge')
  await shows(page, 'another name')
  assert.equal((await box()).ready, 4)
  await page.getByLabel('To confirm').fill('billing.invoices')
  await press(page, 'Purge')
  const { ready, delayed } = await box()
  assert.deepEqual([ready, delayed], [0, 2])
})

test('an owner opens, downloads, answers and sends, and looking costs no attempt', async () => {
  const { page, go } = billing
  await go('/')
  assert.deepEqual(await page.getByRole('navigation').getByRole('link').allInnerTexts(), [
    'Inbox',
    'Mailboxes',
    'Connections',
  ])
  await press(page, /"order":10417/)
  await page.reload()
  await shows(page, '0 attempts')
  await page.getByLabel('Answer to shop').fill('Paid.\nThank you.')
  await press(page, 'Send the answer')
  assert.equal(await as('shop', 'peek', 'shop', '1', '--body'), 'Paid.\nThank you.')

  await go('/inbox/billing/1')
  const [download] = await Promise.all([page.waitForEvent('download'), page.getByText('Download').click()])
  assert.equal(await readFile(await download.path(), 'utf8'), hostile)

  await go('/inbox/new')
  await page.getByLabel('To the mailbox').fill('mailer.receipts')
  await page.getByLabel('Body').fill(hostile)
  await page.getByLabel('Headers').fill('language=de')
  await press(page, 'Send')
  await page.getByRole('alert').waitFor()
  assert.equal(await page.getByLabel('Body').inputValue(), hostile, 'a refused message is not lost')
  await page.getByLabel('To the mailbox').fill('shop')
  await press(page, 'Send')
  assert.match(await as('shop', 'peek', 'shop', '2'), /language="de"/)
  assert.deepEqual(page.problems, [])
})

test('the overview works without a quorum, and says when it is out of date', async () => {
  const { page, go, program } = admin
  await go('/')
  await Promise.all([cluster.nodes.n2.stop('SIGKILL'), cluster.nodes.n3.stop('SIGKILL')])
  await refreshUntil(page, () => has(page, '#health', 'The cluster has no quorum'))
  await shows(page, 'n2: unreachable')
  await inspect(page, 'no-quorum')
  assert.equal(await program.stop(), 0)
  await refreshUntil(page, () => has(page, '#live-state', 'The console does not answer'))
  const banners = await page.locator('.health:visible h2').allInnerTexts()
  assert.deepEqual(banners, ['The state of the cluster is not known'])
  await inspect(page, 'stale')
})
