import { SECOND } from '../../internal/time.js'
import { type DeliverItem, NACK } from '../../wire/index.js'
import { asError, isCode, type SealMQError } from '../error.js'
import { ignore } from '../wait.js'
import { type Lease, nack, type SealedReceipt, type Settler, type Verdict } from './settler.js'

/** How often leases are checked, in ms. */
export const LEASES_EVERY = 150

/** A message that this client holds under a lease. */
export class Held {
  readonly came = performance.now()
  /** When the lease ends, by `performance.now`, and how long it was when it was given or last extended. */
  ends = 0
  length = 0
  extending = false
  /** The ack or nack, once there is one. */
  verdict?: Verdict
  /** The nack that the program has asked for with invalid options. */
  intended?: Verdict
  /** The least delay of a reject that names none, in ms. */
  minBackoff = 0
  /** The signed receipt that goes with the ack. */
  receipt?: SealedReceipt
  /** Whether the node has confirmed the verdict. */
  settled = false
  /** Called when the verdict has its answer, or the message is lost. Perhaps for both. */
  onDone: (held: Held) => void = ignore
  lost?: SealMQError
  /** When the time limit of its handler and the grace period after that have passed, by `performance.now`. */
  graceEnds?: number
  /** Until this is aborted, a verdict that has timed out is repeated, so that it outlasts an outage. */
  repeatsUntil?: AbortSignal
  /** Ends when the receipt is signed. A repeated ack signs no second one. */
  signing?: Promise<unknown>
  #lease!: Lease
  #result?: Promise<void>
  #controller?: AbortController

  constructor(
    readonly settler: Settler,
    readonly item: DeliverItem,
    lease: Lease,
    left: number,
  ) {
    this.leased(lease, left)
  }

  leased(lease: Lease, left: number): void {
    this.#lease = lease
    this.length = left
    this.ends = performance.now() + left
  }

  get lease(): Lease {
    return this.#lease
  }

  /** A number says nothing by itself: a mailbox that is deleted and made again counts from 1. */
  isMessageOf({ item: { header } }: Held): boolean {
    return header.session.equals(this.item.header.session) && header.id.equals(this.item.header.id)
  }

  /** Whether a later delivery has come because of this one's nack, and not while that is still on its way. */
  isBackIn(later: Held): boolean {
    return this.verdict?.kind === 'nack' && !later.#lease.id.equals(this.#lease.id)
  }

  /** Goes on under the lease of a later delivery of the same message. */
  takeLease(later: Held): void {
    this.leased(later.#lease, later.length)
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController()
    if (this.lost) this.#controller.abort(this.lost)
    return this.#controller.signal
  }

  /** Aborts the signal. The lease goes on. */
  interrupt(why: SealMQError): void {
    this.#controller ??= new AbortController()
    this.#controller.abort(this.lost ?? why)
  }

  lose(why: SealMQError): void {
    this.lost ??= why
    this.#controller?.abort(why)
    this.onDone(this)
  }

  /** The answer to the verdict, unless there is none or it has failed already. */
  get answer(): Promise<void> | undefined {
    return this.#result
  }

  /** The first verdict counts, and later ones get its result. If it has failed, they repeat it. */
  decide(verdict: Verdict, first?: Promise<void>): Promise<void> {
    return (this.#result ??= this.#decide((this.verdict ??= verdict), first))
  }

  async #decide(verdict: Verdict, first?: Promise<void>): Promise<void> {
    let [sent, repeats] = [false, false]
    try {
      if (first) await first
      sent = true
      await this.#tell(verdict)
      this.settled = true
    } catch (e) {
      this.#result = undefined
      repeats = asError(e).retryable && !this.lost && this.repeatsUntil?.aborted === false && sent
      throw e
    } finally {
      if (repeats) this.decide(verdict).catch(ignore)
      else this.onDone(this)
    }
  }

  /** Gives back a message that nobody has looked at. If that fails, its lease ends by itself. */
  release(): Promise<void> {
    return this.decide(nack(NACK.release)).catch(ignore)
  }

  /** Gives back a message whose handler was interrupted. That counts as an attempt, but not as a failure. */
  giveUp(): Promise<void> {
    return this.decide(nack(NACK.retry)).catch(ignore)
  }

  /** Whether less than two thirds of the lease are left. `asked` is the lease that the receiver wants, or 0. */
  needsExtension(asked: number, now = performance.now()): boolean {
    return !this.verdict && !this.extending && this.ends - now <= Math.min(this.length, asked || Infinity) * (2 / 3)
  }

  /** Extends the lease from time to time, until the message is settled or the returned function is called. */
  keep(): () => void {
    const lease = Math.max(this.length, SECOND)
    const timer = setInterval(() => {
      if (this.verdict || this.lost) clearInterval(timer)
      else if (this.needsExtension(lease)) this.extend(lease).catch(ignore) // the next read notices a loss
    }, LEASES_EVERY).unref()
    return () => clearInterval(timer)
  }

  async extend(lease_millis: number): Promise<void> {
    this.extending = true
    try {
      const left = await this.#tell({ kind: 'extend', lease_millis })
      this.leased(this.#lease, left || lease_millis || this.length)
    } catch (e) {
      if (!asError(e).retryable && !this.verdict) this.lose(asError(e))
      throw e
    } finally {
      this.extending = false
    }
  }

  async #tell(verdict: Verdict): Promise<number> {
    for (;;) {
      const lease = this.#lease
      try {
        const receipt = verdict.kind === 'ack' ? this.receipt : undefined
        return await this.settler.settle(lease, this.item.seq, verdict, receipt)
      } catch (e) {
        if (lease === this.#lease || !isCode(e, 'lease_lost')) throw e
      }
    }
  }
}
