// Requests, and the replies that they wait for in one mailbox. Any number of processes may share that mailbox: the
// nodes deliver a reply to the process that waits for it. That is only a shortcut, so other replies are passed on.
import { LIFE_MAX } from '../../envelope/index.js'
import { hex } from '../../internal/bytes.js'
import { MINUTE, SECOND } from '../../internal/time.js'
import { OPTION } from '../../wire/index.js'
import { newCorrelation, parseCaller, ROUTE_BYTES } from '../caller.js'
import { retry } from '../conn/retry.js'
import { about, asError, closed, ranOut, SealMQError, withOutcome } from '../error.js'
import type { Draft, SendOptions, Sent } from '../send/draft.js'
import { beginReceive, settledByClient } from '../tracer.js'
import { ignore, sleep, within } from '../wait.js'
import { type Delivered, type Inbox, MESSAGES } from './inbox.js'
import type { Message } from './message.js'
import { receive } from './pull.js'
import { ASIDE_FOR } from './refusal.js'
import { ACK } from './settler.js'

export interface RequestOptions extends Omit<SendOptions, 'key' | 'step' | 'correlation'> {
  /** The mailbox for the reply. This identity must own it, and use it for nothing else. */
  replyTo: string
}

/** The lease is short, because a process that ends may hold the replies of others. */
const RECEIVE = { max: 256, wait: 2 * SECOND, lease: 5 * SECOND }
const AGAIN_AFTER = SECOND / 2
/** How often a reply is passed on without a pause: many times the number of processes that may wait. */
const QUICK_ROUNDS = 128
/** How long after the end of its request a reply is deleted. Clocks are known to half a minute. */
const LATE_AFTER = MINUTE

export function checkRequest(mailbox: string, o: SendOptions): string {
  if (!o.replyTo || o.replyTo === mailbox) {
    const hint = 'Create a mailbox for replies, and pass its name in the option replyTo'
    throw new SealMQError('bad_request', 'a request needs a separate reply mailbox that this identity owns', { hint })
  }
  if (o.key !== undefined || o.step !== undefined || o.correlation !== undefined)
    throw new SealMQError('bad_request', 'a request cannot use the option key, step or correlation')
  return o.replyTo
}

export class Answers {
  /** By correlation id. */
  readonly #waiting = new Map<string, (reply: Message) => void>()
  readonly #route: Buffer
  #receiving = false
  /** What has gone wrong in receiving since the last reply. */
  #trouble?: SealMQError

  /** `receiver` is the id of the client. */
  constructor(
    readonly inbox: Inbox,
    readonly receiver: Buffer,
  ) {
    this.#route = receiver.subarray(0, ROUTE_BYTES)
  }

  async request(draft: Draft, send: (draft: Draft) => Promise<Sent>): Promise<Message> {
    const { life, nodes, tracer } = this.inbox.box.core
    const { signal, deadline } = draft
    const left = () => Math.max(deadline - performance.now(), 0)
    await this.#prepare(signal, left()) // nothing is sent whose reply could not be opened
    const ends = Math.ceil(Date.now() + nodes.skew + Math.min(left(), LIFE_MAX))
    const correlation = newCorrelation({ route: this.#route, ends }, this.inbox.box.name)
    draft.content.correlation = correlation
    const answer = new Promise<Message>((resolve) => this.#waiting.set(hex(correlation), resolve))
    if (!this.#receiving) void this.#receive()
    try {
      await send(draft)
      const report = tracer && beginReceive(tracer, this.inbox.box.name)
      const reply = await within(answer, left(), life, signal)
      if (!reply) {
        const error = withOutcome(life.aborted ? closed() : this.#none(signal), true)
        report?.(error)
        throw error
      }
      report?.([reply])
      await within(reply.ack().catch(ignore), left(), signal) // if that fails, it comes again and is too late
      return reply
    } finally {
      this.#waiting.delete(hex(correlation))
    }
  }

  async #prepare(signal: AbortSignal | undefined, timeout: number): Promise<void> {
    const { inbox } = this
    const prepare = () => inbox.prepare().catch((e) => Promise.reject(inbox.failed(e)))
    await retry(inbox.box.core.life, { signal, timeout }, 'asks', prepare).catch((e) => {
      throw about(inbox.box.name, asError(e))
    })
  }

  #none(signal?: AbortSignal): SealMQError {
    const { cause } = ranOut(undefined, signal)
    let hint = 'Check that the receiver is running and has permission to send to the reply mailbox'
    if (this.#trouble?.code === 'too_large')
      hint = 'A reply cannot be a large message. Send the body to another mailbox, and reply with its message id'
    else if (this.#trouble) hint = `Receiving replies failed with ${this.#trouble.message}`
    return new SealMQError('timeout', 'the request was stored, but no reply arrived', { cause, hint, retryable: true })
  }

  /** Runs while somebody waits. No error ends it: it may be about a stranger's message. */
  async #receive(): Promise<void> {
    const { life } = this.inbox.box.core
    const routed = { ...MESSAGES, asks: [{ tag: OPTION.pull.reply_route, value: this.#route }] }
    this.#receiving = true
    this.#trouble = undefined
    while (this.#waiting.size && !life.aborted) {
      try {
        for (const reply of await receive(this.inbox, routed, this.receiver, life, RECEIVE)) this.#hand(reply)
      } catch (e) {
        this.#trouble = asError(e)
        await sleep(AGAIN_AFTER, life)
      }
    }
    this.#receiving = false
  }

  #hand(delivered: Delivered): void {
    const key = delivered.message.correlation?.toString('hex') ?? ''
    const resolve = this.#waiting.get(key)
    settledByClient.add(delivered.message)
    this.#trouble = undefined
    this.#waiting.delete(key)
    if (resolve) resolve(delivered.message)
    else this.#passOn(delivered).catch(ignore)
  }

  /**
   * Settles a message that no call of this client waits for. A reply goes back for the other processes, at first at
   * once and then ever later, until it is too late. Nothing else is ever deleted, and no sender is pinned.
   */
  #passOn({ message, held }: Delivered): Promise<void> {
    const { correlation, attempt } = message
    const caller = parseCaller(correlation)
    if (!caller) return message.retry({ delay: ASIDE_FOR })
    const isLate = Date.now() + this.inbox.box.core.nodes.skew - caller.ends > LATE_AFTER
    if (isLate || caller.route.equals(this.#route)) return held.decide(ACK)
    return message.retry({ delay: Math.min(Math.max(attempt - QUICK_ROUNDS, 0), 256) ** 2 / 8 })
  }
}
