/// <reference types="node" preserve="true" />
// A real cluster for the tests of a program that uses this client.
import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import type { Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { promisify } from 'node:util'
import { checkFlag, closed, inRange, only, usual } from '../client/error.js'
import { type Client, type ConnectOptions, connect, SealMQError } from '../client/index.js'

export interface ClusterOptions {
  /** The cluster is closed after this test: the context of `node:test`, or anything else with a method `after`. */
  test?: { after(cleanup: () => Promise<void>): unknown }
  /** The path of the program `sealmq`. Defaults to `$SEALMQ_PROGRAM`, or else to `sealmq` on the PATH. */
  program?: string
  /** The number of nodes. Defaults to 1. */
  nodes?: number
  /** Gives new identities no permissions. By default, they may create mailboxes and send to all mailboxes. */
  noGrants?: boolean
}

/** How long `close` waits for each client, in ms. A test that has failed may have left a handler hanging. */
const CLOSE_WITHIN = 2000

/** What ends each cluster that is still running when the process exits. */
const running = new Set<() => void>()
const endAll = () => {
  for (const end of running) end()
}

/** A cluster on free local ports, with TLS, permissions and encryption as in production. */
export class TestCluster {
  readonly #dir = mkdtempSync(join(tmpdir(), 'sealmq-test-'))
  /** It hides the user's own context from the program, and keeps the program from creating one. */
  readonly #env = {
    PATH: process.env.PATH,
    SystemRoot: process.env.SystemRoot,
    HOME: this.#dir,
    USERPROFILE: this.#dir,
  }
  readonly #program: string
  readonly #grants: boolean
  readonly #identities = new Map<string, Promise<string>>()
  readonly #clients: Promise<Client>[] = []
  #child?: ChildProcess
  #handles: (ChildProcess | Socket)[] = []
  #exited?: Promise<unknown>
  #closed?: Promise<void>

  private constructor(program: string, grants: boolean) {
    this.#program = /[/\\]/.test(program) ? resolve(program) : program
    this.#grants = grants
    if (!running.size) process.on('exit', endAll)
    running.add(this.#end)
  }

  /** Starts a cluster, and resolves when it is ready. It is removed by `close`, or when the process exits. */
  static async start(options: ClusterOptions = {}): Promise<TestCluster> {
    only(options, ['test', 'program', 'nodes', 'noGrants'])
    const { test, program = process.env.SEALMQ_PROGRAM || 'sealmq' } = options
    if (test && typeof test.after !== 'function') throw usual('bad_request', 'the option test has no method after')
    if (typeof program !== 'string') throw usual('bad_request', 'the option program must be a string')
    const nodes = inRange('nodes', options.nodes ?? 1, 1, 9)
    const cluster = new TestCluster(program, !checkFlag('noGrants', options.noGrants))
    try {
      await cluster.#serve(nodes)
      test?.after(() => cluster.close())
      return cluster
    } catch (e) {
      await cluster.close()
      throw e
    }
  }

  /** Returns a client that is connected as an identity, which is created if necessary. `close` closes it. */
  async client(name: string, options: Omit<ConnectOptions, 'context' | 'as'> = {}): Promise<Client> {
    const context = await this.contextOf(name)
    if (this.#closed) throw closed()
    const connecting = connect({ ...options, context })
    this.#clients.push(connecting)
    return connecting
  }

  /** Returns the path of a context for an identity, for code that calls `connect` itself or reads `$SEALMQ_CONTEXT`. */
  contextOf(name: string): Promise<string> {
    const context = this.#identities.get(name) ?? this.#create(name)
    this.#identities.set(name, context)
    return context
  }

  /**
   * Adds a grant, like `sealmq grant add shop send,stat billing`. For `manage` or `admin`, it also signs the title,
   * even if that overlaps another identity's.
   */
  async grant(subject: string, actions: string, resource: string): Promise<void> {
    const confirmed = ['--as', 'admin', '--yes']
    if (/\b(manage|admin)\b/.test(actions)) await this.run(...confirmed, 'org', 'title', '--', subject, resource)
    await this.run(...confirmed, 'grant', 'add', '--', subject, actions, resource)
  }

  /** Runs the program `sealmq` for this cluster, and returns what it prints. The operator is `--as admin`. */
  async run(...args: string[]): Promise<string> {
    if (this.#closed) throw closed()
    const env = { ...this.#env, SEALMQ_CONTEXT: this.#path('context.toml') }
    try {
      const command = promisify(execFile)(this.#program, args, { env, maxBuffer: Infinity })
      command.child.stdin?.end()
      return (await command).stdout
    } catch (cause) {
      throw new SealMQError('config', 'a command of the test cluster failed', { cause })
    }
  }

  /** Closes the clients, stops the nodes and deletes their files. */
  close(): Promise<void> {
    this.#closed ??= this.#close()
    return this.#closed
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  #path(name: string): string {
    return join(this.#dir, 'cluster', name)
  }

  async #serve(nodes: number): Promise<void> {
    const args = ['dev', '--data', this.#path(''), '--nodes', `${nodes}`, '--port', '0', '--output', 'json']
    const child = spawn(this.#program, args, { env: this.#env, stdio: ['ignore', 'pipe', 'pipe'] })
    this.#child = child
    let log = ''
    child.stderr.on('data', (text) => {
      log = (log + text).slice(-4096)
    })
    this.#exited = once(child, 'close').then(
      () => new SealMQError('config', `sealmq dev has ended: ${log.trim()}`),
      (cause) => {
        const hint = 'Install the program sealmq, or name it in $SEALMQ_PROGRAM or in the option program'
        return new SealMQError('config', 'the test cluster cannot be started', { cause, hint })
      },
    )
    const ready = await Promise.race([once(child.stdout, 'data'), this.#exited])
    if (ready instanceof Error) throw ready
    // A cluster that nobody closes must not keep the process running.
    this.#handles = [child, child.stdout.resume() as Socket, child.stderr as Socket]
    for (const handle of this.#handles) handle.unref()
  }

  async #create(name: string): Promise<string> {
    if (typeof name !== 'string' || !/^[a-z0-9][\w.-]*$/.test(name))
      throw usual('bad_request', 'the name of an identity must consist of lower-case letters, digits, - and _')
    if (!['admin', 'you', 'echo'].includes(name)) {
      await this.run('--as', 'admin', 'id', 'new', name)
      if (this.#grants) await this.grant(name, 'manage,send', '>')
    }
    const context = readFileSync(this.#path('context.toml'), 'utf8').replace('id/you', `id/${name}`)
    writeFileSync(this.#path(`context-${name}.toml`), context)
    return this.#path(`context-${name}.toml`)
  }

  async #close(): Promise<void> {
    await Promise.allSettled(this.#identities.values())
    await Promise.allSettled(this.#clients.map(async (client) => (await client).close({ timeout: CLOSE_WITHIN })))
    for (const handle of this.#handles) handle.ref()
    this.#child?.kill('SIGKILL')
    await this.#exited
    this.#end()
  }

  readonly #end = (): void => {
    this.#child?.kill('SIGKILL')
    rmSync(this.#dir, { recursive: true, force: true, maxRetries: 5 })
    running.delete(this.#end)
    if (!running.size) process.off('exit', endAll)
  }
}

/** Starts a cluster, and resolves when it is ready. It is removed by `close`, or when the process exits. */
export const startCluster = TestCluster.start
