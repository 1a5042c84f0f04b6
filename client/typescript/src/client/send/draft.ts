// A message as the program has given it, checked and copied.
import type { BodyDigest } from '../../envelope/digest.js'
import { type Content, compressed, LIFE_MAX, type SharedBody } from '../../envelope/index.js'
import { idempotencyKeyOf } from '../../envelope/step.js'
import { KEY_MAX } from '../../internal/limits.js'
import { MINUTE } from '../../internal/time.js'
import { type Fields, type Input, isName, type Link, PRIORITIES, type Priority } from '../../wire/index.js'
import type { Caller } from '../caller.js'
import type { Connection } from '../conn/connection.js'
import type { Nodes } from '../conn/nodes.js'
import { CALL_OPTIONS, type CallOptions, deadlineOf } from '../conn/retry.js'
import { checkFlag, inRange, only, SealMQError, usual } from '../error.js'
import type { Admit, Expected } from '../pins/admission.js'
import { propagate } from './propagation.js'
import { Step, type StepInput } from './step.js'

/** A string is sent as UTF-8. */
export type Body = string | Uint8Array

export interface SendOptions extends CallOptions {
  /**
   * An idempotency key. It makes the message safe to resend, even from another process of this identity. The cluster
   * stores one message for each key within the mailbox's deduplication window, which is 10 minutes by default. Sending
   * a different body with the same key fails with `id_conflict`.
   */
  key?: string
  /**
   * Sends the message as a step of handling a received one, with a name of 1 to 255 bytes: `[message, 'bill']`. Every
   * delivery of that message gives the step the same idempotency key and inbox key, and the first stored body wins.
   * Send it on every delivery, never behind an inbox, and await it before the ack. After a restore of the cluster, a
   * step of an earlier delivery fails with `lease_lost`. It cannot be combined with `key`, or have a large body.
   */
  step?: readonly [input: StepInput, name: string]
  /** The expected owner. The send fails unless the identity with this name owns the mailbox. */
  owner?: string
  /** The TTL in ms, at least 60,000. The message expires if it has not been acknowledged by then. */
  ttl?: number
  /** Delays delivery by this many ms, or until this date. */
  delay?: number | Date
  /**
   * An ordering key of 1 to 255 bytes. Messages with the same key are handled one after another, in the order in which
   * they were stored, by any number of receivers. Nodes see a hash of the key, and receivers do not see it.
   */
  orderKey?: string
  /** Ready messages are delivered from the highest priority to the lowest. It cannot be combined with `orderKey`. */
  priority?: Priority
  /**
   * Compresses the body with zstd, if that makes it shorter and the mailbox's setting `opens` has `compressed`. The
   * length of the message then reveals something about its content, so never compress a secret together with text that
   * an outsider can choose.
   */
  compress?: boolean
  /** Fails at once with `full` or `paused`, instead of retrying until the timeout. */
  failFast?: boolean
  /**
   * Asks for a receipt that says how the message ended, in this mailbox. This identity must own it, and should use it
   * for nothing else. The receipt is signed if the recipient's mailbox has `receipts: 'signed'`. The cluster's own
   * receipts arrive only if the receipt mailbox has `receipts` in its setting `opens`. Nodes see this option.
   */
  receiptTo?: string
  /** Application headers, about 1 KiB in total. The headers and all following options are sealed with the body. */
  headers?: Record<string, string>
  contentType?: string
  /** The mailbox to which `Message.reply` sends replies. This identity must own it. */
  replyTo?: string
  correlation?: Body
}
const TEXTS = ['key', 'orderKey', 'owner', 'contentType', 'replyTo', 'receiptTo'] as const
const FLAGS = ['compress', 'failFast'] as const
const OTHERS = ['step', 'ttl', 'delay', 'priority', 'headers', 'correlation'] as const
const NAMES = [...TEXTS, ...FLAGS, ...OTHERS, ...CALL_OPTIONS]
const ORDER_KEY_MAX = 255

/** The result of a send. A quorum of nodes has the message on disk. */
export interface Sent {
  /** The message id in hexadecimal, as the receiver sees it. */
  id: string
  /** The sequence number in the mailbox, or 0 if this client lacks the `stat` permission. */
  seq: bigint
  /** Whether the message was already stored, by a send with the same key or by an attempt whose reply was lost. */
  duplicate: boolean
  /** Set for a duplicate of a step if the stored message has another body. */
  differs?: boolean
}

export interface Draft {
  content: Content
  key?: string
  step?: Step
  owner?: Expected
  /** When its own life ends, and when it is due. A number is by this machine's clock, a date by that of the nodes. */
  ends?: number
  due?: number | Date
  /** The TTL and the delay that the program has asked for, in ms. */
  ttl?: number
  delay: number
  deadline: number
  signal?: AbortSignal
  failFast?: boolean
  orderKey?: string
  receiptTo?: string
  /** Not set for a normal priority, which needs no option, so that any node accepts it. */
  priority?: Priority
  /** The `Sender` that it came from. If it fails, so do that sender's later messages with the same ordering key. */
  line?: object
  /** Set if the sender asks for compression. It compresses the content only once. */
  compressed?: () => Content
  upload?: UploadPart
  fanout?: FanoutPart
  /** Set for a published message. No owner that it refuses is pinned for this message. */
  admit?: Admit
  /** The id with which the nodes have listed the mailbox of a published message, until the client has looked it up. */
  listedId?: Buffer
  /** Set for the reply to a request. */
  caller?: Caller
}

/** What a piece or a large message has beyond an ordinary message. */
export interface UploadPart {
  /** The whole body, for the message that follows the pieces. */
  body?: BodyDigest
  link: Link
  /** The id of a piece. */
  id?: Buffer
  /** The key of the owner that the first piece is sealed to. Only it and its successors can open the body. */
  ownerKey: string
  /** Receivers take only pieces that one key has sealed. */
  senderKey: Buffer
}

/** How the message for one mailbox takes part in a fan-out. */
export interface FanoutPart {
  /** Returns the shared body, which is sealed only once. */
  body(): SharedBody
  /** Sends the per-mailbox part, in one request with those of other mailboxes of the group. */
  sendShared(c: Connection, group: number, send: Input<'send'>): Promise<Fields<'send_reply'>>
  /** Runs a task that seals and sends a copy, once there is room for that in memory. */
  sendCopy<T>(task: () => Promise<T>): Promise<T>
  /** Lets the parts of the other mailboxes leave without this one. */
  fallBehind(): void
}

/** Returns a function that calls `make` the first time, and then repeats its result. */
export function once<T>(make: () => T): () => T {
  let made: T | undefined
  return () => (made ??= make())
}

export const isBody = (v: unknown): v is Body =>
  typeof v === 'string' || (ArrayBuffer.isView(v) && (v as Uint8Array).BYTES_PER_ELEMENT === 1)

export function copyBody(what: string, body: Body): Buffer {
  if (isBody(body)) return Buffer.from(body)
  throw usual('bad_request', `${what} must be a string, Buffer or Uint8Array; for objects, use JSON.stringify`)
}

export function checkMailbox(name: string): string {
  if (typeof name === 'string' && isName(name)) return name
  throw usual(
    'bad_request',
    'a mailbox name must consist of lower-case letters, digits, - and _, with dots between its tokens',
  )
}

export function checkTexts<T extends object>(o: T, names: readonly (keyof T & string)[]): void {
  for (const name of names) {
    if (o[name] !== undefined && (typeof o[name] !== 'string' || !o[name]))
      throw usual('bad_request', `the option ${name} must be a string and must not be empty`)
  }
}

/** Returns a copy of the headers. */
export function checkHeaders(headers?: Record<string, string>): Record<string, string> | undefined {
  if (headers && (typeof headers !== 'object' || Symbol.iterator in headers))
    throw usual('bad_request', 'headers must be a plain object')
  return headers && { ...headers }
}

export function checkOrder({ orderKey, priority = 'normal' }: Pick<SendOptions, 'orderKey' | 'priority'>): void {
  if (!PRIORITIES.includes(priority)) throw usual('bad_request', `the priority must be one of ${PRIORITIES.join(', ')}`)
  if (orderKey === undefined) return
  const bytes = Buffer.byteLength(orderKey)
  if (bytes > ORDER_KEY_MAX) {
    const hint = 'Use a hash of a longer key, and omit the option for a message that needs no order'
    const detail = `the ordering key has ${bytes} bytes, but must have 1 to ${ORDER_KEY_MAX}`
    throw new SealMQError('bad_request', detail, { hint })
  }
  if (priority !== 'normal') {
    const hint = 'Omit one of them. To let some keys go first, send them to a mailbox of their own'
    throw new SealMQError('bad_request', 'a message cannot have both an ordering key and a priority', { hint })
  }
}

export function draft(nodes: Nodes, body: Body, o: SendOptions, traceHeaders?: Record<string, string>): Draft {
  only(o, NAMES)
  checkTexts(o, TEXTS)
  for (const name of FLAGS) checkFlag(name, o[name])
  checkOrder(o)
  const headers = checkHeaders(o.headers)
  if (o.step !== undefined && o.key !== undefined)
    throw usual('bad_request', 'a step has its own idempotency key, so it cannot use the option key')
  if (o.key !== undefined && Buffer.byteLength(o.key) > KEY_MAX)
    throw usual('bad_request', `the idempotency key has ${Buffer.byteLength(o.key)} bytes, but the limit is ${KEY_MAX}`)
  const content: Content = {
    body: copyBody('a body', body),
    sent: BigInt(Date.now()),
    headers,
    contentType: o.contentType,
    replyTo: o.replyTo && checkMailbox(o.replyTo),
    correlation: o.correlation ? copyBody('a correlation id', o.correlation) : undefined,
  }
  propagate(content, traceHeaders)
  const limit = nodes.hello.limits.body_bytes
  if (content.body.length > limit) {
    const hint = 'Send it in pieces with sendStream. A reply, a request or a fan-out cannot be that large'
    throw new SealMQError('too_large', `the body is ${content.body.length} bytes, but the limit is ${limit}`, { hint })
  }
  const step = o.step === undefined ? undefined : new Step(o.step, content.body)
  if (step) content.inboxToken = step.token
  const now = Date.now()
  const ttl = inRange('ttl', o.ttl, MINUTE, LIFE_MAX)
  const delay = inRange(
    'delay',
    o.delay instanceof Date ? o.delay.getTime() - now : (o.delay ?? 0),
    -Infinity,
    LIFE_MAX,
  )
  return {
    content,
    key: step ? idempotencyKeyOf(step.token) : o.key,
    step,
    owner: o.owner ? { name: o.owner } : undefined,
    ends: ttl && now + ttl,
    due: o.delay instanceof Date ? new Date(o.delay) : delay > 0 ? now + delay : undefined,
    ttl,
    delay,
    deadline: deadlineOf(o),
    signal: o.signal,
    failFast: o.failFast,
    orderKey: o.orderKey,
    receiptTo: o.receiptTo && checkMailbox(o.receiptTo),
    priority: o.priority === 'normal' ? undefined : o.priority,
    compressed: o.compress ? once(() => compressed(content)) : undefined,
  }
}
