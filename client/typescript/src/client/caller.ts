// The correlation id of a request says which process waits for the reply, until when, and in which mailbox. A client
// that sends such an id to that mailbox tells the nodes the route to the process, and the rest of the wait, soon after
// which the reply expires. docs/reference/formats.md has the bytes.
import { randomBytes } from 'node:crypto'
import { pae, sha256, Writer } from '../internal/bytes.js'
import { MINUTE } from '../internal/time.js'
import { OPTION, type Option } from '../wire/index.js'

/** Begins the id. The end of the wait, the route, a secret and a check of the reply mailbox follow. */
const MARK = Buffer.from('sealmq request\x01')
export const ROUTE_BYTES = 8
const SECRET_BYTES = 12
const CHECK_BYTES = 4
const ROUTE_AT = MARK.length + 8
const CHECK_AT = ROUTE_AT + ROUTE_BYTES + SECRET_BYTES

/** The process that waits for a reply. */
export interface Caller {
  route: Buffer
  /** When its wait ends, by the cluster's clock. */
  ends: number
}

/** Returns a secret: only who has opened the request can answer it. */
export function newCorrelation({ route, ends }: Caller, replyMailbox: string): Buffer {
  const start = new Writer().put(MARK).u64(BigInt(ends)).put(route).put(randomBytes(SECRET_BYTES)).done()
  return Buffer.concat([start, computeMailboxCheck(start, replyMailbox)])
}

/** A program may pass the id on with other messages, and these must keep their TTL. */
const computeMailboxCheck = (start: Uint8Array, replyMailbox: string): Buffer =>
  sha256(pae('sealmq/reply-mailbox/v1', start, replyMailbox)).subarray(0, CHECK_BYTES)

/** Returns nothing for a correlation id that is not from a request. */
export function parseCaller(correlation?: Uint8Array): Caller | undefined {
  if (correlation?.length !== CHECK_AT + CHECK_BYTES || !MARK.equals(correlation.subarray(0, MARK.length)))
    return undefined
  const id = Buffer.from(correlation)
  return { route: id.subarray(ROUTE_AT, ROUTE_AT + ROUTE_BYTES), ends: Number(id.readBigUInt64BE(MARK.length)) }
}

/** Returns who waits for a message to a mailbox, or nothing if the message is not the reply to a request. */
export function findCaller(correlation: Uint8Array | undefined, mailbox: string): Caller | undefined {
  const caller = parseCaller(correlation)
  if (!caller || !correlation) return undefined
  const fits = computeMailboxCheck(correlation.subarray(0, CHECK_AT), mailbox).equals(correlation.subarray(CHECK_AT))
  return fits ? caller : undefined
}

/** Returns the options that tell the nodes who waits for a reply, and for how long. `now` is the cluster's time. */
export function describeCaller({ route, ends }: Caller, now: number): Option[] {
  const minutes = Math.min(Math.floor(Math.max(ends - now, 0) / MINUTE), 2 ** 32 - 1)
  return [
    { tag: OPTION.send_item.reply_route, value: route },
    { tag: OPTION.send_item.caller_wait, value: new Writer(4).u32(minutes).done() },
  ]
}
