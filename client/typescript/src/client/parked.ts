// Dead letters and delayed messages: listing, requeuing, retrying and deleting them.
import { hex, Reader, unhex } from '../internal/bytes.js'
import { MINUTE, SECOND } from '../internal/time.js'
import { BATCH_MAX, type Fields, type MailboxRef, OPTION, option, rangesOf } from '../wire/index.js'
import { call, checkSeq, locate, type Seq } from './call.js'
import { CALL_OPTIONS, type CallOptions } from './conn/retry.js'
import { asError, only, usual, withOutcome } from './error.js'
import { withJSON } from './json.js'
import type { Mailbox } from './mailbox.js'

/** What the nodes report about any stored message. The client cannot verify it. */
export interface Listed {
  mailbox: string
  seq: bigint
  /** The message id in hexadecimal. It is empty if no node can read the message. */
  id: string
  storedAt: Date
  /** When the mailbox deletes the message. */
  expires: Date
  /** The stored size. */
  bytes: number
}

/** Why a message is a dead letter. `verdict` is a final reject. Later versions may add reasons. */
export type DeadReason = (typeof DEAD_REASONS)[number] | `reason_${number}`
const DEAD_REASONS = ['failures', 'bad_seal', 'verdict', 'expired'] as const
export const deadReason = (n: number): DeadReason => DEAD_REASONS[n - 1] ?? `reason_${n}`

export interface Failures {
  /** The number of deliveries. */
  attempts: number
  failures: number
  firstFailed?: Date
  lastFailed?: Date
}

export interface DeadLetter extends Listed, Failures {
  reason: DeadReason
}

export interface ScheduledMessage extends Listed {
  due: Date
}

export interface Requeued {
  /** The number of dead letters that are ready for delivery again. */
  messages: number
  /** How many of them are so old that only receivers with the option `expired` accept them, by the nodes' estimate. */
  expired: number
}

type Stored = { stored_millis: bigint; not_after_minutes: number; bytes: number | bigint }

export const listed = (mailbox: string, seq: bigint, id: Buffer | undefined, item: Stored): Listed => ({
  mailbox,
  seq,
  id: id ? hex(id) : '',
  storedAt: new Date(Number(item.stored_millis)),
  expires: new Date(item.not_after_minutes * MINUTE),
  bytes: Number(item.bytes),
})

/** `first` and `last` are the times of the failures in Unix seconds, or 0. */
export const failuresOf = ({ attempts, failures }: Failures, first = 0, last = 0): Failures => ({
  attempts,
  failures,
  ...(last ? { firstFailed: new Date(first * SECOND), lastFailed: new Date(last * SECOND) } : {}),
})

export async function* deadLetters(box: Mailbox, options: CallOptions): AsyncGenerator<DeadLetter, void, undefined> {
  let after = 0n
  do {
    const list = () => box.core.routes.ask(box, 'dead_list', { name: box.name, after, limit: BATCH_MAX })
    const page = await call(box, options, 'asks', 'stat', list)
    for (const item of page.items) {
      const failed = option(item.options, OPTION.dead.failed)
      yield withJSON({
        ...listed(box.name, item.seq, option(item.options, OPTION.dead.id), item),
        ...(failed?.length === 8 ? failuresOf(item, failed.readUInt32BE(), failed.readUInt32BE(4)) : failuresOf(item)),
        reason: deadReason(item.reason),
      })
    }
    after = page.next
  } while (after)
}

export async function* scheduled(box: Mailbox, o: CallOptions): AsyncGenerator<ScheduledMessage, void, undefined> {
  let after = { due_millis: 0n, seq: 0n }
  do {
    const list = () => box.core.routes.ask(box, 'scheduled_list', { name: box.name, after, limit: BATCH_MAX })
    const page = await call(box, o, 'asks', 'stat', list)
    for (const item of page.items) {
      const id = option(item.options, OPTION.scheduled.id)
      yield withJSON({ ...listed(box.name, item.place.seq, id, item), due: new Date(Number(item.place.due_millis)) })
    }
    after = page.next
  } while (after.seq)
}

function sorted(seqs: readonly Seq[]): bigint[] {
  if (!Array.isArray(seqs)) throw usual('bad_request', 'the sequence numbers must be an array')
  const all = new Set(Array.from(seqs, (seq) => checkSeq('each item', seq)))
  return [...all].filter(Boolean).sort((a, b) => (a < b ? -1 : 1))
}

/** Makes a request for each batch of items, and returns the replies. */
async function inBatches<T, Reply>(
  box: Mailbox,
  options: CallOptions,
  action: string,
  items: T[],
  ask: (mailbox: MailboxRef, batch: T[]) => Promise<Reply>,
): Promise<Reply[]> {
  const mailbox = await call(box, options, 'asks', action, () => locate(box))
  const replies: Reply[] = []
  try {
    for (let at = 0; at < items.length; at += BATCH_MAX)
      replies.push(await call(box, options, 'changes', action, () => ask(mailbox, items.slice(at, at + BATCH_MAX))))
  } catch (e) {
    throw replies.length ? withOutcome(asError(e), true) : e
  }
  return replies
}

const accepted = (replies: Fields<'lease_reply'>[]): number =>
  replies.flatMap((reply) => reply.runs).reduce((n, run) => n + (run.code ? 0 : run.count), 0)

/** Requeues dead letters, or deletes them. */
export async function moveDead(box: Mailbox, seqs: readonly Seq[], remove: boolean, o: CallOptions): Promise<Requeued> {
  const replies = await inBatches(box, o, 'manage', sorted(seqs), (mailbox, batch) =>
    box.core.routes.ask(box, 'dead_move', { mailbox, remove, seqs: rangesOf(batch) }),
  )
  const counts = replies.map((reply) => option(reply.options, OPTION.lease_reply.requeued))
  const expired = counts.reduce((n, bytes) => n + (bytes ? new Reader(bytes).count(BATCH_MAX) : 0), 0)
  return { messages: accepted(replies), expired }
}

export interface DeleteOptions extends CallOptions {
  /** Also deletes the messages that a receiver holds. Their handlers are not stopped. */
  leased?: boolean
}

export interface Deleted {
  /** How many messages were deleted. It lacks those of a request whose reply was lost, as in a failover. */
  messages: number
  /** The numbers of the messages that stay, because a receiver held them. */
  leased: bigint[]
}

/** Begins with the newest message, because deleting the first one of an ordering key lets a receiver take the next. */
export async function deleteMessages(box: Mailbox, seqs: readonly Seq[], o: DeleteOptions): Promise<Deleted> {
  only(o, ['leased', ...CALL_OPTIONS])
  const { leased = false, ...options } = o
  if (typeof leased !== 'boolean') throw usual('bad_request', 'leased must be true or false')
  const replies = await inBatches(box, options, 'manage', sorted(seqs).reverse(), (mailbox, batch) =>
    box.core.routes.ask(box, 'message_delete', { mailbox, seqs: rangesOf(batch.reverse()), leased }),
  )
  const ranges = replies.reverse().flatMap((reply) => reply.leased)
  return withJSON({
    messages: replies.reduce((n, reply) => n + reply.deleted, 0),
    leased: ranges.flatMap(({ first, count }) => Array.from({ length: count }, (_, i) => first + BigInt(i))),
  })
}

/** Ends the delays of those of the given messages that wait for a retry. */
export async function retryNow(box: Mailbox, seqs: readonly Seq[], options: CallOptions): Promise<number> {
  const replies = await inBatches(box, options, 'manage', sorted(seqs), (mailbox, batch) =>
    box.core.routes.ask(box, 'mailbox_retry', { mailbox, seqs: rangesOf(batch), from: 0n }),
  )
  return replies.reduce((n, reply) => n + Number(reply.retried), 0)
}

/** Ends the delays of all messages that wait for a retry. */
export async function retryAllNow(box: Mailbox, options: CallOptions): Promise<number> {
  const mailbox = await call(box, options, 'asks', 'manage', () => locate(box))
  for (let from = 0n, retried = 0; ;) {
    const ask = () => box.core.routes.ask(box, 'mailbox_retry', { mailbox, seqs: [], from })
    const reply = await call(box, options, 'changes', 'manage', ask).catch((e) => {
      throw retried ? withOutcome(asError(e), true) : e
    })
    retried += Number(reply.retried)
    if (reply.next <= from) return retried
    from = reply.next
  }
}

export async function cancelScheduled(box: Mailbox, seqs: readonly Seq[], options: CallOptions): Promise<number> {
  const cancel = (mailbox: MailboxRef, batch: bigint[]) =>
    box.core.routes.ask(box, 'scheduled_cancel', { mailbox, seqs: rangesOf(batch), ids: [] })
  return accepted(await inBatches(box, options, 'manage', sorted(seqs), cancel))
}

export async function cancelSent(box: Mailbox, ids: readonly string[], options: CallOptions): Promise<number> {
  if (!Array.isArray(ids) || [...ids].some((id) => typeof id !== 'string' || !/^[0-9a-f]{32}$/.test(id)))
    throw usual('bad_request', 'the ids must be an array of message ids, as in the result of send')
  const cancel = (mailbox: MailboxRef, batch: Buffer[]) =>
    box.core.routes.ask(box, 'scheduled_cancel', { mailbox, seqs: [], ids: batch })
  return accepted(await inBatches(box, options, 'send', [...new Set(ids)].map(unhex), cancel))
}
