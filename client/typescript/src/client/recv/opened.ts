import { Readable } from 'node:stream'
import { inboxKeyOf } from '../../envelope/step.js'
import { hex } from '../../internal/bytes.js'
import { type Priority, priorityOf } from '../../wire/index.js'
import { CALL_OPTIONS, type CallOptions, deadlineOf } from '../conn/retry.js'
import { only, SealMQError } from '../error.js'
import type { Trust } from '../pins/names.js'
import type { Unsealed } from './unsealed.js'

/** Makes `body` throw, so that a large message never passes for an empty one. */
const LARGE_BODY = {
  enumerable: false,
  get(): never {
    throw new SealMQError('too_large', 'the body of a large message is not in memory', {
      hint: 'Read it with stream()',
    })
  },
}

/** What a message contains, and who has sent it. */
export abstract class Opened {
  readonly mailbox: string
  /** The message id in hexadecimal. It is the same in every delivery. */
  readonly id: string
  /** The name of the sender's identity. `trust` says how well it is known. */
  readonly sender: string
  /** The sender's identity key in hexadecimal. */
  readonly senderKey: string
  readonly trust: Trust
  /** Whether the sender's organisation has signed its name, and that statement has not expired. */
  readonly signed: boolean
  /** The body. For a large message, reading this property throws `too_large`: use `stream`. */
  readonly body: Buffer
  /** The length of the body in bytes. */
  readonly size: number
  /** Whether the body is stored in pieces, and must be read with `stream`. */
  readonly large: boolean
  readonly headers: Record<string, string>
  readonly priority: Priority
  readonly sentAt?: Date
  readonly contentType?: string
  readonly replyTo?: string
  readonly correlation?: Buffer
  /** The trace field of the envelope, if the sender has set it. This client uses `headers` instead. */
  readonly traceContext?: Buffer

  /**
   * The sequence number in the mailbox. It exceeds 2^53 after a restore. The nodes report `seq`, `attempt`, `storedAt`
   * and `principal`, and the client cannot verify them.
   */
  readonly seq: bigint
  /** The number of deliveries so far. It includes this one for a message that was received. */
  readonly attempt: number
  readonly storedAt: Date
  /** The name in the sender's certificate. It is empty for an imported message. */
  readonly principal: string
  readonly #inboxToken?: Buffer
  readonly #inboxTag?: Buffer

  constructor({ mailbox, item, content, sender, trust, signed }: Unsealed, attempt: number) {
    this.mailbox = mailbox
    this.id = hex(item.header.id)
    this.sender = sender.name
    this.senderKey = sender.key
    this.trust = trust
    this.signed = signed
    this.body = content.body
    this.size = content.largeBytes ?? content.body.length
    this.large = content.largeBytes !== undefined
    this.headers = content.headers ?? {}
    this.priority = priorityOf(item.header)
    this.sentAt = content.sent === undefined ? undefined : new Date(Number(content.sent))
    this.contentType = content.contentType
    this.replyTo = content.replyTo
    this.correlation = content.correlation
    this.traceContext = content.traceContext
    this.seq = item.seq
    this.attempt = attempt
    this.storedAt = new Date(Number(item.stored_millis))
    this.principal = sender.principal
    this.#inboxToken = content.inboxToken
    this.#inboxTag = content.inboxToken ? undefined : content.inboxTag
    if (this.large) Object.defineProperty(this, 'body', LARGE_BODY)
  }

  /**
   * The key under which a receiver records that it has handled the message, in the same transaction as the effect. It
   * is the same in every delivery. For a step or the row of an outbox, it is also the same in every copy.
   */
  get inboxKey(): string {
    return inboxKeyOf(this.mailbox, this.sender, this.id, this.#inboxToken)
  }

  /**
   * Tells apart the bodies that a sender has sent under one idempotency key: a message with a known `inboxKey` and
   * another tag is no duplicate. Only the sender can compute it. A step, the row of an outbox, a message without a key
   * and one from release 0.7.0 or earlier have none, so that the inbox key alone decides.
   */
  get inboxTag(): string | undefined {
    return this.#inboxTag && hex(this.#inboxTag)
  }

  protected abstract download(call: CallOptions): Readable

  /**
   * Returns the body as a stream, for a message of any size. Each piece is verified before any of its bytes are
   * returned, but only the end of the stream proves that the body is complete. `timeout` applies to each piece. The
   * lease of a received message is extended from the first read until the stream has ended or is destroyed.
   */
  stream(options: CallOptions = {}): Readable {
    only(options, CALL_OPTIONS)
    deadlineOf(options)
    return this.large ? this.download({ ...options }) : Readable.from([this.body], { objectMode: false })
  }

  /** Returns the body, decoded as UTF-8. */
  text(): string {
    return this.body.toString()
  }
  /** Returns the body, parsed as JSON. */
  json<T = unknown>(): T {
    return JSON.parse(this.text())
  }

  /** Returns a summary that is safe to log. It omits the body and headers, and has `seq` as a string. */
  toJSON(): object {
    const { mailbox, id, sender, trust, attempt, storedAt } = this
    return { mailbox, id, seq: `${this.seq}`, sender, trust, attempt, storedAt, bytes: this.size }
  }
}
