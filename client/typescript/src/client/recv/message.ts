import type { Readable } from 'node:stream'
import { formatStepOrigin, stepSourceOf } from '../../envelope/step.js'
import { hex } from '../../internal/bytes.js'
import { SECOND } from '../../internal/time.js'
import { LEASE_MAX } from '../../wire/index.js'
import type { CallOptions } from '../conn/retry.js'
import { inRange, usual } from '../error.js'
import type { Expected } from '../pins/admission.js'
import type { Body, SendOptions, Sent } from '../send/draft.js'
import { type Tracer, traceSettling } from '../tracer.js'
import type { Held } from './held.js'
import { historyOf } from './history.js'
import { Nacks, type RejectOptions } from './nacks.js'
import { Opened } from './opened.js'
import { ACK } from './settler.js'
import type { Unsealed } from './unsealed.js'

export const checkLease = (lease?: number): number => inRange('lease', lease, SECOND, LEASE_MAX) ?? 0

/** Who must own the mailbox that a message names for answers. */
export const askerOf = ({ sender, content: { replyKey } }: Unsealed): Expected => ({
  name: sender.name,
  key: replyKey ? hex(replyKey) : sender.key,
})

export type Answer = (mailbox: string, body: Body, options: SendOptions, asker: Expected) => Promise<Sent>

/** What a message needs of the inbox that it came from. */
export interface Origin {
  answer: Answer
  tracer?: Tracer
  /** Pins a new sender and signs a receipt, if an ack has to wait for that. It fails if the pins stay locked. */
  beforeAck(held: Held, message: Unsealed): Promise<void> | undefined
  backoff(attempt: number): number
  download(held: Held, message: Unsealed, call: CallOptions): Readable
}

/** Returns the state of a message's lease. A message that a test has made has none. */
export let heldOf: (message: object) => Held | undefined

/**
 * A message that was received and opened. It is redelivered unless you acknowledge it. Only the first call of `ack`,
 * `retry`, `reject` or `release` takes effect.
 */
export class Message extends Opened {
  readonly #origin: Origin
  readonly #held: Held
  readonly #unsealed: Unsealed
  #stepOrigin?: string

  static {
    heldOf = (message) => (#held in message ? message.#held : undefined)
  }

  /** Messages come from `Client.work`, `subscribe` and `receive`. */
  constructor(origin: Origin, held: Held, unsealed: Unsealed) {
    super(unsealed, held.item.attempts)
    this.#origin = origin
    this.#held = held
    this.#unsealed = unsealed
  }

  protected download(call: CallOptions): Readable {
    return this.#origin.download(this.#held, this.#unsealed, call)
  }

  /**
   * A signal that is aborted when the client finds that the lease is lost, so that another receiver may have the
   * message. In `work`, it is also aborted at the time limit, and when the grace period of a shutdown ends.
   */
  get signal(): AbortSignal {
    return this.#held.signal
  }
  /** The number of earlier failures, as the nodes report it. A `retry` is not a failure. */
  get failures(): number {
    return historyOf(this.#held.item)?.failures ?? 0
  }
  /**
   * Whether the cluster has removed an unacknowledged message that preceded this one in its ordering key or strict
   * mailbox. The nodes report this, and the client cannot verify it.
   */
  get afterGap(): boolean {
    return historyOf(this.#held.item)?.afterGap ?? false
  }
  /** Whether one more failure makes the message a dead letter. */
  get lastTry(): boolean {
    return historyOf(this.#held.item)?.lastTry ?? false
  }
  /** A text that lets another thread or process send the steps of this delivery; see the send option `step`. */
  get stepOrigin(): string {
    const { incarnation } = this.#held.lease
    this.#stepOrigin ??= formatStepOrigin({ incarnation, source: stepSourceOf(this.inboxKey, this.#unsealed.content) })
    return this.#stepOrigin
  }
  /** The time at which the lease expires unless it is extended. */
  get leaseEnds(): Date {
    return new Date(Date.now() + this.#held.ends - performance.now())
  }

  /**
   * Acknowledges the message, which deletes it. If the sender is new, it is pinned. If the sender has asked for a
   * receipt and the mailbox has `receipts: 'signed'`, it is signed. A large body must first be read to its end.
   */
  ack(): Promise<void> {
    return this.#trace('ack', () => this.#held.decide(ACK, this.#origin.beforeAck(this.#held, this.#unsealed)))
  }

  /** Returns the message for redelivery, immediately or after `delay` ms. This does not count as a failure. */
  async retry(options: { delay?: number } = {}): Promise<void> {
    return this.#trace('nack', () => this.#nacks.retry(options))
  }

  /**
   * Counts a failure, and returns the message for redelivery after `delay` ms or the mailbox's backoff. The message
   * becomes a dead letter when it reaches the mailbox's failure limit, or immediately with `final`. `code` is a number
   * that the application defines. The text of `cause` is sealed, and stored as the message's last error. An
   * `Error` in place of the options is the cause.
   */
  async reject(options: RejectOptions | Error = {}): Promise<void> {
    return this.#trace('nack', () => this.#nacks.reject(options))
  }

  /** Returns the message as if it had never been delivered, immediately or after `delay` ms. */
  async release(options: { delay?: number } = {}): Promise<void> {
    return this.#trace('nack', () => this.#nacks.release(options))
  }

  /** Extends the lease to `lease` ms from now. The default is the mailbox's lease. */
  async extend(lease?: number): Promise<void> {
    return this.#held.extend(checkLease(lease))
  }

  #trace(name: 'ack' | 'nack', settle: () => Promise<void>): Promise<void> {
    return traceSettling(this.#origin.tracer, name, this, settle)
  }

  get #nacks(): Nacks {
    return new Nacks(this.#origin, this.#held, this.#unsealed)
  }

  /**
   * Sends a reply to `replyTo`, with the message's correlation id. The reply is sealed only if the requester, or the
   * identity that the request names, owns that mailbox.
   */
  async reply(body: Body, options: SendOptions = {}): Promise<Sent> {
    if (!this.replyTo) throw usual('bad_request', 'the message has no reply-to mailbox')
    const correlation = this.correlation ?? this.#held.item.header.id
    return this.#origin.answer(this.replyTo, body, { correlation, ...options }, askerOf(this.#unsealed))
  }
}
