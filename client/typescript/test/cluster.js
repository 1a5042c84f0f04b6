// Real nodes on loopback, each a process, and the Go command line. TEST_SEALMQ names another build of the program.
import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { connect as dial, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { connect } from 'sealmq'

export const source = (path) => fileURLToPath(new URL(`../../../${path}`, import.meta.url))
export const run = promisify(execFile)
export const range = (n) => Array.from({ length: n }, (_, i) => i)
export const edit = (path, change) => writeFileSync(path, change(readFileSync(path, 'utf8')))
export async function until(holds) {
  while (!(await holds())) await setTimeout(25)
}

export const program = process.env.TEST_SEALMQ ?? source('bin/test/sealmq')
const children = new Set()
const dirs = []
process.on('exit', () => {
  for (const child of children) child.kill('SIGKILL')
  for (const dir of dirs) rmSync(dir, { recursive: true, force: true, maxRetries: 5 })
})
for (const name of ['SIGINT', 'SIGTERM']) process.on(name, () => process.exit(1))
// As in `go test`, what hangs fails in the end.
setTimeout(20 * 60_000, null, { ref: false }).then(() => process.exit(2))

export function scratch() {
  dirs.push(mkdtempSync(join(tmpdir(), 'sealmq-js-')))
  return dirs.at(-1)
}

/** Runs a command, and resolves with its output. The promise has the process as `child`. */
export function sealmq(words, cwd = scratch(), context = '') {
  const running = run(program, words.split(' '), {
    cwd,
    env: { HOME: cwd, SEALMQ_CONTEXT: context },
    maxBuffer: 1 << 26,
  })
  children.add(running.child)
  return Object.assign(
    running.then(({ stdout }) => stdout),
    { child: running.child },
  )
}

export class Cluster {
  dir = scratch()
  context = this.path('c/context.toml')
  nodes = new Map()
  #clients = []

  /** Every service may manage and send to every mailbox. */
  static async start(nodes = 1, groups = 1) {
    const cluster = new Cluster()
    await cluster.go(`init --out c --nodes ${nodes} --groups ${groups} --port 0`)
    await cluster.startNodes()
    await cluster.go('grant add * manage,send >')
    return cluster
  }

  path(name) {
    return join(this.dir, name)
  }
  go(words) {
    return sealmq(words, this.dir, this.context)
  }
  /** Runs a command that must exit with 9. With the context '', it cannot reach the organisation's key. */
  async unfinished(words, context = this.context) {
    await assert.rejects(sealmq(words, this.dir, context), { code: 9 })
  }
  async json(words) {
    return (await this.go(`${words} -o json`))
      .split('\n')
      .filter(Boolean)
      .map((line) => JSON.parse(line))
  }

  startNodes(dir = 'c') {
    return Promise.all(readdirSync(this.path(`${dir}/nodes`)).map((node) => this.startNode(node, dir)))
  }

  async startNode(node, dir = 'c') {
    const config = this.path(`${dir}/nodes/${node}/config.toml`)
    const child = spawn(program, ['server', '--config', config], { env: {} })
    let log = ''
    child.stderr.on('data', (text) => (log += text))
    children.add(child)
    this.nodes.set(node, child)
    await Promise.race([once(child.stdout, 'data'), once(child, 'close').then(() => Promise.reject(new Error(log)))])
  }

  async kill(node) {
    const child = this.nodes.get(node)
    if (child.kill('SIGKILL')) await once(child, 'exit')
  }

  /** Sets up backups, and makes one. */
  async backUp() {
    mkdirSync(this.path('vault'))
    for (const key of ['a', 'b']) await this.go(`backup key new ${key}.key`)
    await this.go(`backup init --every off --to ${this.path('vault')} --recipient a.key.pub --recipient b.key.pub`)
    await this.go('backup create')
  }

  /** Replaces the only node with one that is restored from the backup, and puts its address into the context. */
  async restore() {
    const [{ signer }] = await this.json('backup status')
    await this.kill('n1')
    await this.go(
      `backup restore --from ${this.path('vault')} --signer ${signer} --expect 0 ` +
        '--key a.key --ca c/ca --out r --nodes 1 --port 0',
    )
    await this.startNodes('r')
    await this.go('--context r/context.toml backup open --yes')
    const nodes = /\[nodes].*/s
    const [restored] = nodes.exec(readFileSync(this.path('r/context.toml'), 'utf8'))
    edit(this.context, (text) => text.replace(nodes, restored))
  }

  async leader() {
    let leader
    await until(async () => {
      const status = await this.go('status -o json').catch((e) => e.stdout)
      return (leader = status && JSON.parse(status).groups?.[1].leader)
    })
    return leader
  }

  async identity(name) {
    if (!existsSync(this.path(`c/id/${name}`))) await this.go(`id new ${name}`)
  }

  /** Another host of a service, which has nothing but the keys of identity and certificate. */
  host(name, as) {
    for (const file of ['identity.key', 'client.crt', 'client.key'])
      cpSync(this.path(`c/id/${name}/${file}`), this.path(`c/id/${as}/${file}`))
    return as
  }

  /** Its `troubles` are the errors of the events that tell of some. */
  async client(as, options) {
    await this.identity(as)
    const client = Object.assign(await connect({ context: this.context, as, ...options }), { troubles: [] })
    for (const event of ['warning', 'refused', 'failed']) client.on(event, (e) => client.troubles.push(e))
    this.#clients.push(client)
    return client
  }

  /** Fails unless a client refuses the node at a context's address for its name, and keeps trying. */
  async expectOtherNode(context) {
    const client = await this.client('eve', { context, lazy: true })
    await until(() => client.health().ok || /names node/.test(client.health().error.message))
    const { error } = client.health()
    await client.close()
    if (!error?.retryable) throw error ?? new Error('the client has accepted another node')
  }

  /** Writes a changed copy of the context, and returns its path. */
  otherContext(change) {
    const path = this.path(`c/${crypto.randomUUID()}.toml`)
    writeFileSync(path, change(readFileSync(this.context, 'utf8')))
    return path
  }

  /** A way to the first node that can lose its answers. */
  async relay(t) {
    const [address, port] = /127\.0\.0\.1:(\d+)/.exec(readFileSync(this.context, 'utf8'))
    const pairs = []
    const server = createServer({ noDelay: true }, (client) => {
      const node = dial({ host: '127.0.0.1', port, noDelay: true })
      for (const socket of [client, node]) socket.on('error', () => {})
      client.pipe(node).pipe(client)
      pairs.push([client, node])
    })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    const cut = () =>
      pairs
        .splice(0)
        .flat()
        .forEach((socket) => socket.destroy())
    t.after(() => server.close() && cut())
    const context = this.otherContext((text) => text.replace(address, `127.0.0.1:${server.address().port}`))
    return { context, cut, mute: () => pairs.forEach(([, node]) => node.unpipe().resume()) }
  }

  async end() {
    await Promise.all(this.#clients.map((client) => client.close()))
    await Promise.all([...this.nodes.keys()].map((node) => this.kill(node)))
    rmSync(this.dir, { recursive: true })
  }
}

/** Waits for the next message. */
export const next = async (client, mailbox, options) =>
  (await client.receive(mailbox, { wait: Infinity, ...options }))[0]

/** Receives and acknowledges so many messages, and returns their texts. */
export async function take(client, mailbox, n = 1) {
  const messages = []
  while (messages.length < n)
    messages.push(...(await client.receive(mailbox, { wait: Infinity, max: Math.min(n - messages.length, 1024) })))
  await Promise.all(messages.map((m) => m.ack()))
  return messages.map((m) => m.text())
}

/** Those counts of a mailbox that are not zero. */
export async function counts(client, mailbox) {
  const info = await client.showMailbox(mailbox)
  return Object.fromEntries(
    ['ready', 'leased', 'delayed', 'dead'].filter((key) => info[key]).map((key) => [key, Number(info[key])]),
  )
}
