// What the tests of "sealmq console" share.
import { eventually, openPage } from './harness.js'

/** Lets a worker of billing fail until a mailbox has a number of dead letters. */
export async function failMessages(cluster, mailbox, count, reason) {
  const program = ['sh', '-c', 'printf %s "$0" >&2; exit 1', reason]
  const args = ['--as', 'billing', 'work', mailbox, '--record-stderr', '--', ...program]
  const worker = cluster.start(process.env.SEALMQ, args)
  await eventually(
    async () => JSON.parse(await cluster.sealmq('mailbox', 'show', mailbox, '-o', 'json')).dead === count,
  )
  await worker.stop()
}

/** Moves the pointer off the rows, which do not refresh under it. */
const park = (page) => page.mouse.move(0, 0)

/** Starts a console, and opens its link. */
export async function openConsole(cluster, browser, name) {
  const program = cluster.start(process.env.SEALMQ, ['--as', name, 'console'])
  const [link, base] = await program.line(/(http:\S+)\/open\?code=\w+(?=\n)/)
  const page = await openPage(browser)
  await page.clock.install()
  // The clock of a test runs ahead, and would abort every refresh that takes a busy machine a moment.
  await page.addInitScript(() => {
    AbortSignal.timeout = () => new AbortController().signal
  })
  await page.goto(link)
  return { program, page, link, base, go: (path) => page.goto(base + path) }
}

export const shows = (page, text) => page.locator('main').getByText(text).first().waitFor()

export const has = async (page, selector, text) => (await page.locator(selector).innerText()).includes(text)

/** Clicks a button or link, and waits for the page that it leads to. */
export async function press(page, name) {
  const target = page.locator('main').getByRole('button', { name }).or(page.locator('main').getByRole('link', { name }))
  await Promise.all([page.waitForEvent('load'), target.first().click()])
  await park(page)
}

/** Advances the page's clock, so that it refreshes itself, until a condition holds. */
export const refreshUntil = (page, holds) =>
  eventually(async () => {
    await page.clock.fastForward(5000)
    return holds()
  })
