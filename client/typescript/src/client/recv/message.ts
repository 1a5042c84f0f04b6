import type { Content } from '../../envelope/index.js'
import { hex } from '../../internal/bytes.js'
import { SECOND } from '../../internal/time.js'
import { LEASE_MAX, NACK } from '../../wire/index.js'
import { inRange, only, usual } from '../error.js'
import type { Claim, Trust } from '../pins/names.js'
import type { Expected } from '../pins/owners.js'
import type { Body, SendOptions, Sent } from '../send/draft.js'
import type { Held } from './held.js'
import type { Inbox } from './inbox.js'
import { ACK, nack } from './settler.js'

export const checkLease = (lease?: number): number => inRange('lease', lease, SECOND, LEASE_MAX) ?? 0

/** Who must own the mailbox that a message names for answers. */
export const askerOf = (sender: Claim, { replyKey }: Content): Expected => ({
  name: sender.name,
  key: replyKey ? hex(replyKey) : sender.key,
})

/** A message that was received and opened. It comes again unless it is acknowledged. Its first verdict counts. */
export class Message {
  readonly mailbox: string
  /** In hexadecimal. The same in every delivery. */
  readonly id: string
  /** The name of the sender's identity. `trust` says how well it is known. */
  readonly sender: string
  /** In hexadecimal. */
  readonly senderKey: string
  readonly trust: Trust
  readonly body: Buffer
  readonly headers: Record<string, string>
  readonly sentAt?: Date
  readonly contentType?: string
  readonly replyTo?: string
  readonly correlation?: Buffer
  readonly traceContext?: Buffer

  /** Its number in the mailbox, above 2^53 after a restore. This and what follows is only the nodes' word. */
  readonly seq: bigint
  /** The number of deliveries, this one included. */
  readonly attempt: number
  readonly storedAt: Date
  /** The name in the certificate that has sent it. Empty for an imported message. */
  readonly principal: string

  readonly #inbox: Inbox
  readonly #held: Held
  readonly #claim: Claim
  readonly #content: Content

  /** Messages come from `Client.work`, `subscribe` and `receive`. */
  constructor(inbox: Inbox, held: Held, content: Content, claim: Claim, trust: Trust) {
    this.#inbox = inbox
    this.#held = held
    this.#claim = claim
    this.#content = content
    this.mailbox = inbox.box.name
    this.id = hex(held.item.header.id)
    this.sender = claim.name
    this.senderKey = claim.key
    this.trust = trust
    this.body = content.body
    this.headers = content.headers ?? {}
    this.sentAt = content.sent === undefined ? undefined : new Date(Number(content.sent))
    this.contentType = content.contentType
    this.replyTo = content.replyTo
    this.correlation = content.correlation
    this.traceContext = content.traceContext
    this.seq = held.item.seq
    this.attempt = held.item.attempts
    this.storedAt = new Date(Number(held.item.stored_millis))
    this.principal = claim.principal
  }

  text(): string {
    return this.body.toString()
  }
  json<T = unknown>(): T {
    return JSON.parse(this.text())
  }

  /** Lets loggers take a message: `seq` becomes a string, and the body and headers are left out. */
  toJSON(): object {
    const { mailbox, id, sender, trust, attempt, storedAt } = this
    return { mailbox, id, seq: `${this.seq}`, sender, trust, attempt, storedAt, bytes: this.body.length }
  }

  /**
   * Aborted when the client learns that the lease is lost: another receiver may have the message. In `work`, also when
   * the grace time of a stop is over.
   */
  get signal(): AbortSignal {
    return this.#held.signal
  }
  get leaseEnds(): Date {
    return new Date(Date.now() + this.#held.ends - performance.now())
  }

  /** Removes the message for good, and pins its sender if that is new. */
  ack(): Promise<void> {
    const pins = this.trust === 'new' && !this.#held.verdict
    return this.#held.decide(ACK, pins ? this.#inbox.pin(this.#claim) : undefined)
  }

  /** Has it delivered again, at once or after `delay` ms. That does not count as a failure. */
  async retry(options: { delay?: number } = {}): Promise<void> {
    only(options, ['delay'])
    const delay = inRange('delay', options.delay, 0, LEASE_MAX)
    return this.#held.decide(nack(delay ? NACK.retry_after : NACK.retry, delay))
  }

  /**
   * Counts a failure: after as many as the mailbox is set to, the message is dead. Until then it comes again after
   * `delay` ms, or after the mailbox's backoff. With `final` it is dead at once. `code` is a number of your own.
   */
  async reject(options: { delay?: number; code?: number; final?: boolean } = {}): Promise<void> {
    only(options, ['delay', 'code', 'final'])
    const delay = inRange('delay', options.delay, 0, LEASE_MAX) ?? this.#inbox.backoff(this.attempt)
    return this.#held.decide(nack(NACK.reject, delay, inRange('code', options.code, 0, 0xffff_ffff), options.final))
  }

  /** Gives it back as if it had never been delivered, at once or after `delay` ms. */
  async release(options: { delay?: number } = {}): Promise<void> {
    only(options, ['delay'])
    return this.#held.decide(nack(NACK.release, inRange('delay', options.delay, 0, LEASE_MAX)))
  }

  /** Makes the lease last for `lease` ms from now, or as long as the mailbox says. */
  async extend(lease?: number): Promise<void> {
    return this.#held.extend(checkLease(lease))
  }

  /** Sends an answer to `replyTo`, with the message's correlation. It is sealed only to whoever has asked. */
  async reply(body: Body, options: SendOptions = {}): Promise<Sent> {
    if (!this.replyTo) throw usual('bad_request', 'the message names no mailbox for answers')
    const correlation = this.correlation ?? this.#held.item.header.id
    return this.#inbox.shared.answer(
      this.replyTo,
      body,
      { correlation, ...options },
      askerOf(this.#claim, this.#content),
    )
  }
}
