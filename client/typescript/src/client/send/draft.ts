// A message as the program has given it, checked and copied.
import { type Content, LIFE_MAX } from '../../envelope/index.js'
import { MINUTE } from '../../internal/time.js'
import { isName } from '../../wire/index.js'
import type { Nodes } from '../conn/nodes.js'
import { CALL_OPTIONS, type CallOptions, deadlineOf } from '../conn/retry.js'
import { inRange, only, usual } from '../error.js'
import type { Expected } from '../pins/owners.js'

/** A string is sent as UTF-8. */
export type Body = string | Uint8Array

export interface SendOptions extends CallOptions {
  /**
   * Makes it safe to send the message again, also from another process of this identity: the cluster stores one message
   * under a key, for 10 minutes or as long as the mailbox is set to. Another body fails with `id_conflict`.
   */
  key?: string
  /** Seals the message only if the identity of this name owns the mailbox. */
  owner?: string
  /** Removes the message if nobody has acknowledged it after so many ms, 60,000 or more. */
  ttl?: number
  /** Keeps the message from receivers for so many ms, or until then. */
  delay?: number | Date
  /** Sealed with the body, like all that follows. About 1 KiB in all. */
  headers?: Record<string, string>
  contentType?: string
  /** A mailbox of this identity, for `Message.reply`. */
  replyTo?: string
  correlation?: Body
  traceContext?: Body
}
const TEXTS = ['key', 'owner', 'contentType', 'replyTo'] as const
const NAMES = [...TEXTS, 'ttl', 'delay', 'headers', 'correlation', 'traceContext', ...CALL_OPTIONS] as const

/** A message that a majority of the nodes has on disk. */
export interface Sent {
  /** In hexadecimal, as the receiver sees it. */
  id: string
  /** Its number in the mailbox; 0 if this client may not `stat` the mailbox. */
  seq: bigint
  /** It was stored before: under its key, or by an attempt whose answer was lost. */
  duplicate: boolean
}

export interface Draft {
  content: Content
  key?: string
  owner?: Expected
  /** When its own life ends, and when it is due. A number is by this machine's clock, a date by that of the nodes. */
  ends?: number
  due?: number | Date
  deadline: number
  signal?: AbortSignal
}

function copy(what: string, body: Body): Buffer {
  if (typeof body === 'string' || (ArrayBuffer.isView(body) && body.BYTES_PER_ELEMENT === 1)) return Buffer.from(body)
  throw usual('bad_request', `${what} must be a string, Buffer or Uint8Array; for objects, use JSON.stringify`)
}

export function checkMailbox(name: string): string {
  if (typeof name === 'string' && isName(name)) return name
  throw usual(
    'bad_request',
    'the name of a mailbox has lower-case letters, digits, - and _, with dots between its parts',
  )
}

export function draft(nodes: Nodes, body: Body, o: SendOptions): Draft {
  only(o, NAMES)
  for (const name of TEXTS) {
    if (o[name] !== undefined && (typeof o[name] !== 'string' || !o[name]))
      throw usual('bad_request', `the option ${name} must be a string that is not empty`)
  }
  if (o.headers && (typeof o.headers !== 'object' || Symbol.iterator in o.headers))
    throw usual('bad_request', 'headers must be a plain object')
  const content = {
    body: copy('a body', body),
    sent: BigInt(Date.now()),
    headers: o.headers && { ...o.headers },
    contentType: o.contentType,
    replyTo: o.replyTo && checkMailbox(o.replyTo),
    correlation: o.correlation ? copy('a correlation', o.correlation) : undefined,
    traceContext: o.traceContext ? copy('a trace context', o.traceContext) : undefined,
  }
  if (content.body.length > nodes.hello.limits.body_bytes)
    throw usual('too_large', `a body of ${content.body.length} bytes`)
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
    key: o.key,
    owner: o.owner ? { name: o.owner } : undefined,
    ends: ttl && now + ttl,
    due: o.delay instanceof Date ? new Date(o.delay) : delay > 0 ? now + delay : undefined,
    deadline: deadlineOf(o),
    signal: o.signal,
  }
}
