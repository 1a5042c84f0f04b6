// What is inside the seal of a message.
import { isUtf8 } from 'node:buffer'
import { EMPTY, isZero, Reader, refuse, Writer } from '../internal/bytes.js'
import { BODY_MAX, OPTION_MAX } from '../internal/limits.js'
import { compress, decompress } from './compress.js'
import { checkName, fail, parse } from './parse.js'

export { BODY_MAX }

const CRITICAL = 0x80
export const TOKEN_BYTES = 16

/** The plaintext of a message: its body, and the fields that are sealed with it. */
export interface Content {
  body: Buffer
  contentType?: string
  /** The send time in Unix ms. */
  sent?: bigint
  correlation?: Buffer
  replyTo?: string
  traceContext?: Buffer
  /** The identity key that owns `replyTo`, if that is not the sender. */
  replyKey?: Buffer
  headers?: Record<string, string>
  /** The original length of a compressed body. Opening a message decompresses the body, and removes this field. */
  compressedFrom?: number
  /** The length of a body that is stored in pieces. `body` is then the id of the last piece. */
  largeBytes?: number
  /** The key and the hash of a shared body, in the per-mailbox part of a fan-out. */
  sharedKey?: Buffer
  /** Identifies a step or the row of an outbox, and takes the place of the message id in the inbox key. */
  inboxToken?: Buffer
  /** Tells apart the bodies under one idempotency key. With a shared body, it is in the per-mailbox part. */
  inboxTag?: Buffer
}

/** Returns the length of n bytes after padding. */
export function padded(n: number): number {
  if (n <= 64) return 64
  const log2 = (v: number) => 31 - Math.clz32(v)
  const unit = 2 ** (log2(n) - log2(log2(n)) - 1)
  return Math.ceil(n / unit) * unit
}

const sized = (b: Buffer, min: number, max: number, what: string) =>
  b.length >= min && b.length <= max ? b : fail('malformed', `${what} must be ${min} to ${max} bytes long`)
export const contentType = (s: string): string =>
  /^[ -~]{1,255}$/.test(s) ? s : fail('malformed', 'a content type must be 1 to 255 printable ASCII characters')
const correlation = (b: Buffer) => sized(b, 1, 255, 'a correlation id')
const traceContext = (b: Buffer) => sized(b, 1, OPTION_MAX, 'a trace context')
const replyKey = (b: Buffer) => sized(b, 32, 32, 'an identity key')
const sharedKey = (b: Buffer) => sized(b, 64, 64, 'the key and the hash of a shared body')
const inboxToken = (b: Buffer) => (isZero(sized(b, TOKEN_BYTES, TOKEN_BYTES, 'an inbox token')) ? undefined : b)
const inboxTag = (b: Buffer) => (isZero(sized(b, 16, 16, 'an inbox tag')) ? undefined : b)
const writeLength = (n?: number) => (n ? new Writer(10).varint(BigInt(n)).done() : undefined)
function readLength(b: Buffer, max: bigint): number {
  const n = parse(b, (r) => r.varint())
  return n > 0n && n <= max ? Number(n) : fail('malformed', 'a length is out of range')
}
const headerName = (s: string) =>
  /^[!-<>-~]{1,127}$/.test(s)
    ? s
    : fail('malformed', "the name of a header must be 1 to 127 printable ASCII characters, without spaces and '='")

export function formatHeaders(headers: Record<string, string>): Buffer {
  const w = new Writer()
  for (const name of Object.keys(headers).sort()) {
    const value = headers[name]
    if (typeof value !== 'string' || /\p{Cs}/u.test(value)) fail('malformed', 'the value of a header must be a string')
    w.bytes8(headerName(name)).bytes(value)
  }
  return w.length > OPTION_MAX ? refuse('limit', `headers of ${w.length} bytes exceed ${OPTION_MAX}`) : w.done()
}

export function parseHeaders(b: Buffer): Record<string, string> {
  const headers: [string, string][] = []
  for (const r = new Reader(sized(b, 1, OPTION_MAX, 'headers')); r.left;) {
    const [name, value] = [headerName(r.bytes8().toString()), r.take(r.count(OPTION_MAX))]
    if (name <= (headers.at(-1)?.[0] ?? '') || !isUtf8(value)) fail('malformed', 'invalid headers')
    headers.push([name, value.toString()])
  }
  return Object.fromEntries(headers) // unlike an assignment, this is safe for the name __proto__
}

interface OptionCodec {
  read(c: Content, b: Buffer): unknown
  write(c: Content): Buffer | string | undefined
}

/** The options by tag. One without a value is left out. */
const OPTIONS: Record<number, OptionCodec> = {
  1: {
    read: (c, b) => (c.contentType = contentType(b.toString())),
    write: (c) => c.contentType && contentType(c.contentType),
  },
  2: {
    read: (c, b) => (c.sent = b.length === 8 && b[0] < 0x80 ? b.readBigUInt64BE() : fail('malformed', 'invalid time')),
    write: (c) => (c.sent ? new Writer(8).u64(c.sent).done() : undefined),
  },
  3: { read: (c, b) => (c.correlation = correlation(b)), write: (c) => c.correlation && correlation(c.correlation) },
  4: { read: (c, b) => (c.replyTo = checkName(b.toString())), write: (c) => c.replyTo && checkName(c.replyTo) },
  5: {
    read: (c, b) => (c.traceContext = traceContext(b)),
    write: (c) => c.traceContext && traceContext(c.traceContext),
  },
  6: { read: (c, b) => (c.replyKey = replyKey(b)), write: (c) => c.replyKey && replyKey(c.replyKey) },
  7: { read: (c, b) => (c.headers = parseHeaders(b)), write: (c) => c.headers && formatHeaders(c.headers) },
  [CRITICAL | 8]: {
    read: (c, b) => (c.compressedFrom = readLength(b, BigInt(BODY_MAX))),
    write: (c) => writeLength(c.compressedFrom),
  },
  [CRITICAL | 10]: {
    read: (c, b) => (c.largeBytes = readLength(b, 2n ** 63n - 1n)),
    write: (c) => writeLength(c.largeBytes),
  },
  [CRITICAL | 12]: {
    read: (c, b) => (c.sharedKey = sharedKey(b)),
    write: (c) => c.sharedKey && sharedKey(c.sharedKey),
  },
  13: { read: (c, b) => (c.inboxToken = inboxToken(b)), write: (c) => c.inboxToken && inboxToken(c.inboxToken) },
  14: { read: (c, b) => (c.inboxTag = inboxTag(b)), write: (c) => c.inboxTag && inboxTag(c.inboxTag) },
}
const TAGS = Object.keys(OPTIONS)
  .map(Number)
  .sort((a, b) => (a & ~CRITICAL) - (b & ~CRITICAL))

export function writeContent(w: Writer, c: Content): void {
  if (c.body.length > BODY_MAX) refuse('limit', `the body is ${c.body.length} bytes long`)
  const values = TAGS.map((tag) => OPTIONS[tag].write(c))
  w.u8(values.filter((value) => value?.length).length)
  values.forEach((value, i) => value?.length && w.u8(TAGS[i]).bytes(value))
  w.bytes(c.body)
}

export function readContent(r: Reader): Content {
  const c: Content = { body: EMPTY }
  for (let n = r.count(16), last = -1; n > 0; n--) {
    const tag = r.u8()
    const value = r.take(r.count(OPTION_MAX))
    if ((tag & ~CRITICAL) <= last) fail('malformed', 'options are out of order')
    last = tag & ~CRITICAL
    if (OPTIONS[tag]) OPTIONS[tag].read(c, value)
    else if (tag & CRITICAL) fail('unsupported', `critical option ${last}`)
  }
  c.body = r.take(r.count(BODY_MAX))
  if (!c.compressedFrom) return c
  const { compressedFrom, ...rest } = c
  return { ...rest, body: decompress(c.body, compressedFrom) }
}

export function readPadding(r: Reader): void {
  if (!isZero(r.take(padded(r.at) - r.at))) fail('malformed', 'invalid padding')
}

/** Returns the content with its body compressed, if that makes it shorter. Call `loadCompression` first. */
export function compressed(c: Content): Content {
  const body = compress(c.body)
  return body ? { ...c, body, compressedFrom: c.body.length } : c
}
