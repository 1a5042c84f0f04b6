// Whether the client can use the cluster. A client whose health nobody asks for makes no requests for it.
import { SECOND } from '../../internal/time.js'
import { asError, closed, type SealMQError, unreachable } from '../error.js'
import { Bell, backoff, sleep, within } from '../wait.js'
import type { Routes } from './routes.js'

/** Trouble is an outage once it has lasted this long and for so many checks. An election is none. */
const OUTAGE_AFTER = { time: 5 * SECOND, checks: 3 }
const CHECK_EVERY = 10 * SECOND
/** The pause after a failure that a retry cannot fix, such as a refused certificate. Handshakes are costly. */
const REFUSED_PAUSE = 2 * SECOND

export interface Health {
  /** Whether a node responds, every Raft group has a leader, and the credentials are not outdated. */
  ok: boolean
  /** Set unless `ok`: a problem that has lasted for several seconds, or that the client is not connected yet. */
  error?: SealMQError
  /** The last time that `ok` changed. */
  since: Date
  /** The nodes that the client is connected to. It connects only to the nodes that it needs. */
  nodes: string[]
}

export class HealthChecks {
  readonly #doubt = new Bell()
  #error?: SealMQError
  #since = new Date()
  #running = false
  #polls = false

  constructor(readonly routes: Routes) {}

  read(): Health {
    const { nodes } = this.routes
    if (nodes.how.signal.aborted) this.#note(closed())
    else this.start()
    const connected = nodes.names.filter((name) => nodes.connected(name)).sort()
    return { ok: !this.#error, ...(this.#error && { error: this.#error }), since: this.#since, nodes: connected }
  }

  /** Starts regular checks. */
  start(): void {
    if (this.#running && !this.#polls) this.#doubt.ring()
    this.#polls = true
    this.watchDoubts()
  }

  /** Checks once, and then whenever a connection or a leader is lost. A subscription notices both. */
  watchDoubts(): void {
    if (this.#running) return
    this.#running = true
    const { nodes } = this.routes
    nodes.onDoubt = () => this.#doubt.ring()
    if (!nodes.names.some((name) => nodes.connected(name))) this.#note(unreachable('no connection to a node yet'))
    void this.#run()
  }

  #note(error?: SealMQError): void {
    if (!error !== !this.#error) this.#since = new Date()
    this.#error = error
  }

  async #run(): Promise<void> {
    const { signal } = this.routes.nodes.how
    let doubt: Promise<void> | undefined
    while (!signal.aborted) {
      doubt ??= this.#doubt.next().then(() => {
        doubt = undefined
      })
      await this.#untilHealthy()
      await sleep(SECOND, signal)
      if (doubt) await within(doubt, this.#polls ? CHECK_EVERY - SECOND : Infinity, signal)
    }
  }

  async #untilHealthy(): Promise<void> {
    const { how, emit } = this.routes.nodes
    const began = performance.now()
    let outage = false
    for (let failures = 1; ; failures++) {
      const error = await this.routes.probe().then(() => undefined, asError)
      if (how.signal.aborted) return
      if (!error) break
      const lasted = performance.now() - began >= OUTAGE_AFTER.time && failures >= OUTAGE_AFTER.checks
      if (lasted || this.#error) this.#note(error)
      if (lasted && !outage) emit('outage', error)
      outage ||= lasted
      await sleep(error.retryable ? 2 * backoff(failures) : REFUSED_PAUSE, how.signal)
    }
    this.#note(undefined)
    if (outage) emit('recovered')
  }
}
