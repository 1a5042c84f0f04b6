// The time limit of the handlers of `work`.
import { DAY, SECOND } from '../../internal/time.js'
import { inRange, SealMQError } from '../error.js'
import { within } from '../wait.js'
import type { Held } from './held.js'

/** A timer cannot wait for much longer. */
const MAX_LIMIT = 24 * DAY
/** The least time that a handler has to end after its limit, however short the grace period is. */
const MIN_OVERRUN = SECOND
/** The least delay of a message whose handler is left running. The process should have exited by then. */
export const EXIT_ALLOWANCE = 5 * SECOND

/** Checks the option `timeLimit`. It returns nothing if there is no limit. */
export function timeLimitOf(option: number | undefined, grace: number): TimeLimit | undefined {
  const ms = option === Infinity ? 0 : inRange('timeLimit', option, 0, MAX_LIMIT)
  return ms ? new TimeLimit(ms, Math.max(grace, MIN_OVERRUN)) : undefined
}

export class TimeLimit {
  /** The error of the worker, once a handler has ignored its limit. */
  error?: SealMQError
  /** The messages of the handlers that have ignored their limit. */
  readonly stuck = new Set<Held>()
  /** By `performance.now`. */
  readonly #deadlines = new WeakMap<Held, number>()

  constructor(
    readonly ms: number,
    readonly overrun: number,
  ) {}

  /** It reads the clock, because a handler that blocks the event loop also holds up its timer. */
  isOverdue(held: Held): boolean {
    return performance.now() >= (this.#deadlines.get(held) ?? Infinity)
  }

  /** Returns the failure of a job that is overdue. `cause` is what its handler has thrown. */
  explain(cause?: unknown): SealMQError {
    return new SealMQError('timeout', `the job exceeded its time limit of ${this.ms}ms`, { cause })
  }

  /**
   * Calls a handler, and aborts the signal of its message at the limit. If the handler ignores that, it sets `error`
   * and throws in the handler's place. Its timers end with `abandoned`, so that they do not keep the process alive.
   */
  async call(held: Held, handler: () => unknown, abandoned: AbortSignal): Promise<void> {
    const deadline = performance.now() + this.ms
    this.#deadlines.set(held, deadline)
    held.graceEnds = deadline + this.overrun
    const handling = Promise.resolve(handler()).then(() => true)
    if (await within(handling, deadline - performance.now(), abandoned)) return
    if (abandoned.aborted) return void (await handling)
    this.#deadlines.set(held, 0) // A timer can fire a little early.
    held.interrupt(this.explain())
    if (await within(handling, this.overrun, abandoned)) return
    if (abandoned.aborted) return void (await handling)
    const detail = `stopped because a handler was still running ${this.overrun}ms after its time limit of ${this.ms}ms`
    const hint = 'Exit the process to end the handler. Make handlers throw when message.signal is aborted'
    this.error ??= new SealMQError('timeout', detail, { hint })
    this.stuck.add(held)
    throw stillRunning()
  }
}

/** Stands for the error of a handler that the worker has stopped waiting for. */
export const stillRunning = (): Error => new Error('the handler did not end when its signal was aborted')
