// What the browser tests share: a cluster of three processes, Chromium, and the checks that every page must pass.
// "make interop" runs the tests, and sets SEALMQ to the path of the binary.
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdir, mkdtemp, rm } from 'node:fs/promises'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import axe from 'axe-core'
import { chromium } from 'playwright-core'

/** Limits every wait, in milliseconds. Only a test that fails reaches it. */
export const patience = Number(process.env.PATIENCE ?? 120_000)

const binary = process.env.SEALMQ
assert.ok(binary, 'these tests need SEALMQ, the path of the binary: run them with make interop')

const running = new Set()
process.on('exit', () => {
  for (const child of running) child.kill('SIGKILL')
})

/** Calls attempt until it neither throws nor returns false, and returns its result. */
export async function eventually(attempt) {
  for (const limit = Date.now() + patience; ; await sleep(50)) {
    try {
      const result = await attempt()
      assert.notEqual(result, false, `gave up waiting for ${attempt}`)
      return result
    } catch (error) {
      if (Date.now() > limit) throw error
    }
  }
}

export async function freePort() {
  const server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  const { port } = server.address()
  await once(server.close(), 'close')
  return port
}

/** A program that a test has started. */
class Program {
  stdout = ''
  stderr = ''

  constructor(path, args, options) {
    this.child = spawn(path, args, options)
    running.add(this.child)
    this.child.stdout.setEncoding('utf8').on('data', (text) => (this.stdout += text))
    this.child.stderr.setEncoding('utf8').on('data', (text) => (this.stderr += text))
    /** The exit code. */
    this.ended = once(this.child, 'close').then(([code]) => {
      running.delete(this.child)
      return code
    })
  }

  /** Waits until the program has printed something that matches, and returns the match. */
  async line(pattern) {
    const find = () => (this.stdout + this.stderr).match(pattern)
    await eventually(() => find() !== null || !running.has(this.child))
    return find() ?? assert.fail(`the program has ended without printing ${pattern}:\n${this.stdout}${this.stderr}`)
  }

  stop(signal = 'SIGTERM') {
    this.child.kill(signal)
    return this.ended
  }
}

/** Three nodes in a temporary directory. Commands act as the operator admin, unless they are given --as. */
class Cluster {
  #programs = []
  /** The process of each node, by its name. */
  nodes = {}

  constructor(home) {
    this.home = home
    this.dir = join(home, 'cluster')
    this.context = join(this.dir, 'context.toml')
  }

  /** Starts a program that finds this cluster, and none of the user's configuration. */
  start(path, args, env = {}) {
    env = { PATH: process.env.PATH, HOME: this.home, SEALMQ_CONTEXT: this.context, ...env }
    const program = new Program(path, args, { cwd: this.home, env })
    this.#programs.push(program)
    return program
  }

  /** Runs a command that must succeed, and returns what it has printed. */
  async sealmq(...args) {
    const program = this.start(binary, args)
    program.child.stdin.end()
    assert.equal(await program.ended, 0, `sealmq ${args.join(' ')}: ${program.stderr}`)
    return program.stdout
  }

  startNode(name) {
    this.nodes[name] = this.start(binary, ['server', '--config', join(this.dir, 'nodes', name, 'config.toml')])
  }

  async stop() {
    await Promise.all(this.#programs.map((program) => program.stop('SIGKILL')))
    await rm(this.home, { recursive: true, force: true })
  }
}

export async function startCluster() {
  const cluster = new Cluster(await mkdtemp(join(tmpdir(), 'sealmq-browser-')))
  await cluster.sealmq('init', '--out', cluster.dir, '--nodes', '3', '--port', '0')
  for (const name of ['n1', 'n2', 'n3']) cluster.startNode(name)
  await eventually(async () => JSON.parse(await cluster.sealmq('status', '-o', 'json')).health === 'ok')
  return cluster
}

/** Starts Chromium, which then resolves no name but localhost and uses no proxy. options are those of launch. */
export function startBrowser(args = [], options = {}) {
  return chromium.launch({
    ...options,
    executablePath: process.env.CHROMIUM ?? '/usr/bin/chromium',
    timeout: patience,
    args: ['--no-proxy-server', '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE localhost, EXCLUDE 127.0.0.1', ...args],
  })
}

/**
 * Opens a page with cookies of its own. options are those of Playwright's newContext. page.problems collects
 * violations of the Content-Security-Policy, errors of scripts, dialogs, and requests to other hosts.
 */
export async function openPage(browser, options = {}) {
  const context = await browser.newContext({ viewport: { width: 1360, height: 900 }, ...options })
  context.setDefaultTimeout(patience)
  const page = await context.newPage()
  page.problems = []
  page.on('pageerror', (error) => page.problems.push(`script: ${error}`))
  page.on('dialog', (dialog) => {
    page.problems.push(`dialog: ${dialog.message()}`)
    dialog.dismiss()
  })
  page.on('console', (message) => {
    if (/Content.Security.Policy/i.test(message.text())) page.problems.push(message.text())
  })
  page.on('request', (request) => {
    const { hostname } = new URL(request.url())
    if (!['localhost', '127.0.0.1', ''].includes(hostname)) page.problems.push(`request: ${request.url()}`)
  })
  return page
}

/** Makes a page submit each form twice, as after a double click. The browser then sees only the second answer. */
export function submitTwice(page) {
  return page.route('**', async (route) => {
    if (route.request().method() === 'POST') await route.fetch({ maxRedirects: 0, timeout: patience })
    await route.continue()
  })
}

/**
 * Fails if the page has had problems, violates a rule of axe-core, or is wider than its window. runOnly selects rules.
 */
export async function checkPage(page, runOnly) {
  if (!(await page.evaluate(() => 'axe' in window))) await page.evaluate(axe.source)
  const violations = await page.evaluate(async (runOnly) => {
    const { violations } = await window.axe.run({ preload: false, resultTypes: ['violations'], runOnly })
    return violations.map((v) => `${v.id}: ${v.nodes.map((n) => `${n.html} ${n.failureSummary}`).join('\n')}`)
  }, runOnly)
  assert.deepEqual([...page.problems, ...violations], [], page.url())
  assert.equal(await page.locator('form[method=post]:not(:has([name=once]))').count(), 0, 'a form could act twice')
  const beyond = await page.evaluate(() => document.documentElement.scrollWidth - window.innerWidth)
  assert.ok(beyond <= 0, `${page.url()} is ${beyond} pixels wider than its window`)
  const cutOff = await page.locator('.scroll :is(button, .button)').evaluateAll((buttons) => {
    const right = (element) => element.getBoundingClientRect().right
    return buttons.filter((b) => right(b) > right(b.closest('.scroll')) + 1).map((b) => b.textContent)
  })
  assert.deepEqual(cutOff, [], `${page.url()} has buttons outside the visible part of a table`)
}

/** Saves a picture of the page if SCREENSHOTS names a directory. */
export async function screenshot(page, name) {
  const dir = process.env.SCREENSHOTS
  if (!dir) return
  await mkdir(dir, { recursive: true })
  await page.screenshot({ path: join(dir, `${name}.png`), fullPage: true })
}
