// When a node may be dialled again after a failure. The rules are those of the Go client.
import { SECOND } from '../../internal/time.js'
import type { SealMQError } from '../error.js'
import type { Attempt } from './steps.js'

const SHORTEST = 50
/** The longest pause after a failure that costs the node nothing, or that calls do not retry. */
const SOON = 800
/** The longest pause while handshakes lead nowhere. */
const LONGEST = 5 * SECOND
/** If a node seems crowded, the pause is random, up to a bound that doubles. */
const CROWDED = { first: SECOND / 2, most: 4 * SECOND }

export class Redial {
  #error?: SealMQError
  #at = 0
  /** When the present series of failures began, and the longest pause for it. */
  #since = 0
  #most = 0
  #crowded = 0

  /** The error that callers get instead of a new dial, while the pause lasts. */
  get refusal(): SealMQError | undefined {
    return performance.now() < this.#at ? this.#error : undefined
  }

  /** The rest of the pause if the node seemed crowded. */
  get crowdedFor(): number {
    return this.#crowded && Math.max(this.#at - performance.now(), 0)
  }

  /** Notes that a dial has just failed. The pause is about half of the time for which the node has been failing. */
  postpone(error: SealMQError, attempt: Attempt): void {
    const now = performance.now()
    this.#error = error
    if (attempt.accepted && attempt.broken) {
      this.#crowded = Math.min(Math.max(2 * this.#crowded, CROWDED.first), CROWDED.most)
      this.#most = 0
      this.#at = now + (this.#crowded * (1 + 3 * Math.random())) / 4
      return
    }
    const most = error.retryable && attempt.accepted ? LONGEST : SOON
    if (most !== this.#most || now - this.#at > most) this.#since = now // A client that dials rarely needs no pause.
    this.#crowded = 0
    this.#most = most
    const pause = Math.min((now - this.#since) / 2, most)
    this.#at = now + Math.max(pause * (0.75 + Math.random() / 2), SHORTEST)
  }

  endPause(): void {
    this.#at = 0
  }
}
