import { SECOND } from '../../internal/time.js'

/** A share is never larger, unless there are more handlers. */
const MESSAGES_MOST = 8192
/** A period lasts for so many round trips, within these bounds. */
const PERIOD_TRIPS = 8
const [PERIOD_LEAST, PERIOD_MOST] = [100, 2 * SECOND]
/** For how many periods a message may wait for a handler before other workers should have it. */
const STUCK_PERIODS = 5

/**
 * How many messages a worker may have that wait or are being handled: as many as its handlers finish in one period.
 * While it is the share that holds them back, they finish it several times in a period, so it grows. After that, no
 * message waits for much longer than a period.
 */
export class Share {
  size: number
  /** In this period. */
  #finished = 0
  /** How long verdicts take lately. One is timed at a time. */
  #trip = 0
  #timing = false

  constructor(readonly handlers: number) {
    this.size = handlers
  }

  get period(): number {
    return Math.max(PERIOD_TRIPS * this.#trip, PERIOD_LEAST)
  }

  isStuck(waited: number): boolean {
    return waited > STUCK_PERIODS * this.period
  }

  /** Counts a message that a handler is done with. `answer` is that to its verdict. */
  finish(answer?: Promise<void>): void {
    this.#finished = Math.min(this.#finished + 1, MESSAGES_MOST)
    this.size = Math.max(this.size, this.#finished)
    if (this.#timing || !answer) return
    this.#timing = true
    const began = performance.eventLoopUtilization()
    const answered = () => {
      this.#timing = false
      const { idle, active } = performance.eventLoopUtilization(began)
      // An answer that has waited for handlers that block the event loop says nothing about the way to the nodes.
      if (idle >= active) this.#trip += (Math.min(idle + active, PERIOD_MOST / PERIOD_TRIPS) - this.#trip) / 4
    }
    answer.then(answered, answered)
  }

  /** Shrinks it to the handlers' pace, by half at most. */
  endPeriod(): void {
    this.size = Math.max(this.handlers, this.#finished, this.size >> 1)
    this.#finished = 0
  }

  reset(): void {
    this.size = this.handlers
    this.#finished = 0
  }
}
