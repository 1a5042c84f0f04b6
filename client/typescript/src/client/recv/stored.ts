// A message that was read without a lease.
import type { Readable } from 'node:stream'
import { EMPTY, Reader } from '../../internal/bytes.js'
import { SECOND } from '../../internal/time.js'
import { type Fields, type MailboxRef, OPTION, option } from '../../wire/index.js'
import type { CallOptions } from '../conn/retry.js'
import { asError, type SealMQError, usual } from '../error.js'
import { withJSON } from '../json.js'
import { type DeadReason, deadReason, type Failures, failuresOf, type Listed, listed } from '../parked.js'
import { Download } from './download.js'
import { Opened } from './opened.js'
import type { Opener } from './opener.js'
import type { Unsealed } from './unsealed.js'

/** The states in the order of their numbers in the protocol, which start at 1. */
export const STATES = ['ready', 'leased', 'delayed', 'dead', 'waiting', 'retained'] as const
/** `waiting` is behind an earlier message with the same ordering key, and `retained` was acknowledged. */
export type MessageState = (typeof STATES)[number]

/** Checks the option `states`, and returns it as the protocol has it. */
export function stateBits(states: MessageState[]): number {
  if (!Array.isArray(states) || !states.every((state) => STATES.includes(state)))
    throw usual('bad_request', `the option states must be an array with any of ${STATES.join(', ')}`)
  return states.reduce((bits, state) => bits | (2 << STATES.indexOf(state)), 0)
}

/** The reason that a receiver gave when it last returned a message with a reason. */
export interface LastError {
  /** The `code` of `reject`, or 0. */
  code: number
  /** It is empty if the receiver gave only a code, or if `error` is set. */
  text: string
  at: Date
  /** Why the text cannot be opened. */
  error?: SealMQError
}

/** A message as `peek` and `replay` yield it. Unless only metadata was read, it has either `message` or `error`. */
export interface StoredMessage extends Listed, Failures {
  state: MessageState | `state_${number}`
  /** When the delay or the lease ends. */
  until?: Date
  deadReason?: DeadReason
  /** The opened message. It has no lease, so it cannot be settled. */
  message?: Opened
  /** Why the message cannot be opened. */
  error?: SealMQError
  lastError?: LastError
  /** The value of `from` with which a replay continues after this message. */
  next: bigint
  /** In a replay, `next` together with its mailbox. A mailbox that was created again or imported refuses it. */
  cursor?: string
}

export type Browsed = Fields<'browse_reply'>['items'][number]

/** Returns what the nodes say about a message. */
export function metadataOf(mailbox: string, item: Browsed, next: bigint): StoredMessage {
  const stored: StoredMessage = {
    ...listed(mailbox, item.seq, option(item.options, OPTION.browsed.id), item),
    ...failuresOf(item, item.first_failed, item.last_failed),
    state: STATES[item.state - 1] ?? `state_${item.state}`,
    next,
  }
  if (item.until_millis) stored.until = new Date(Number(item.until_millis))
  if (item.dead) stored.deadReason = deadReason(item.dead)
  return withJSON(stored)
}

/** `opened` is the message, or why it cannot be opened. */
export function lastErrorOf(item: Browsed, opened: Unsealed | SealMQError): LastError | undefined {
  const bytes = option(item.options, OPTION.browsed.last_error)
  if (!bytes || bytes.length < 9) return undefined
  const r = new Reader(bytes)
  const last: LastError = { code: r.u32(), text: '', at: new Date(r.u32() * SECOND) }
  try {
    const sealed = r.take(r.count(bytes.length))
    if (!sealed.length) return last
    if (opened instanceof Error) throw opened
    return { ...last, text: opened.session.openError(opened.item.header.id, last.code, sealed) }
  } catch (e) {
    return { ...last, error: asError(e, 'bad_seal', 'the text of the last error cannot be opened') }
  }
}

export class Unleased extends Opened {
  readonly #download: (call: CallOptions) => Readable

  constructor(opener: Opener, mailbox: MailboxRef, message: Unsealed, attempt: number) {
    super(message, attempt)
    const options = [{ tag: OPTION.piece_get.unleased, value: EMPTY }]
    const access = { attempt, request: () => ({ mailbox, lease: Buffer.alloc(8), options }) }
    this.#download = (call) => new Download(opener, message, access, call)
  }

  protected download(call: CallOptions): Readable {
    return this.#download(call)
  }
}
