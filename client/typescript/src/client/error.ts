import { Reader } from '../internal/bytes.js'
import { USUAL_HINTS } from '../internal/hints.js'
import { CODES, type Fields, isText, OPTION, option } from '../wire/index.js'
import { withJSON } from './json.js'

/** An error code. Nodes return most of them, and the last few come only from the client. */
export type Code =
  (typeof CODES)[number][0] | 'unreachable' | 'key_changed' | 'bad_seal' | 'closed' | 'config' | `code_${number}`
/** Whether a failed request certainly had no effect (`definite`), or may have had one (`unknown`). */
export type Outcome = 'definite' | 'unknown'
type Parts = Partial<Pick<SealMQError, 'outcome' | 'retryable' | 'retryAfter' | 'hint' | 'cause'>>

/** The error that every call throws. Its `name` is `AbortError` if the call's signal was aborted. */
export class SealMQError extends Error {
  /**
   * `definite` means that the request certainly had no effect. `unknown` means that it may have had one. After an
   * unknown outcome, sending the message again is safe only if both sends use the same idempotency key.
   */
  readonly outcome: Outcome
  /** Whether the same call may succeed later. */
  readonly retryable: boolean
  /** The time in ms that the node asked the client to wait before a retry, or 0. */
  readonly retryAfter: number
  /** Advice for a person on what to do next. It may be empty. */
  readonly hint: string

  constructor(
    readonly code: Code,
    readonly detail: string,
    parts: Parts = {},
  ) {
    const { outcome = 'definite', hint = '', cause } = parts
    const what = [code, detail, cause instanceof Error && cause.message].filter(Boolean).join(': ')
    super(
      what + (outcome === 'unknown' ? ' (outcome unknown)' : '') + (hint && `. ${hint}`),
      cause ? { cause } : {},
    )
    this.name = cause instanceof Aborted ? 'AbortError' : 'SealMQError'
    this.outcome = outcome
    this.retryable = parts.retryable ?? false
    this.retryAfter = parts.retryAfter ?? 0
    this.hint = hint
  }
}

/** The error of `handleOnce` for a message that it has postponed. Its text has no name, so a report may have it. */
export class PostponedError extends SealMQError {
  constructor(reason: string, hint: string, cause: unknown) {
    super('unavailable', `a message was postponed, because ${reason}`, { hint, cause })
  }
}

/** The cause of an error when the caller has aborted. Its own cause is the signal's reason. */
export class Aborted extends Error {
  constructor(signal: AbortSignal) {
    super('the call was aborted', { cause: signal.reason })
  }
}

export const HINTS: Partial<Record<Code, string>> = USUAL_HINTS

/** The error for a node's code. One that is not known may have had an effect, and is not retried. */
export function fromCode(number: number, retryAfter = 0, detail = '', hint?: string): SealMQError {
  const [code, outcome, retryable] =
    number < CODES.length ? CODES[number] : ([`code_${number}`, 'unknown', false] as const)
  if (code === 'rate_limited') hint ??= `Retry in ${retryAfter}ms. To see the rate limits, run: sealmq grant ls`
  return new SealMQError(code, detail, { outcome, retryable, retryAfter, hint: hint ?? HINTS[code] })
}

/** The error of a replay whose next messages have been removed. Its code is `position_gone`. */
export class PositionGoneError extends SealMQError {
  /** The position of the oldest message that is left from the reader's position on. */
  readonly oldest: bigint

  constructor(oldest: bigint) {
    const hint = 'To accept the loss, replay from there. To retain messages for longer, raise the setting keep'
    super('position_gone', `what is left begins at position ${oldest}`, { hint })
    this.oldest = oldest
    withJSON(this)
  }
}

/** The leader that a node has named together with an error. */
export const leaderNamed = new WeakMap<SealMQError, Fields<'failure'>['leader']>()

export function fromFailure(f: Fields<'failure' | 'subscription_end'>): SealMQError {
  const hint = option(f.options, OPTION.failure.hint)?.toString()
  const error = fromCode(f.code, f.retry_after_millis, f.detail, hint && isText(hint) ? hint : undefined)
  const oldest = error.code === 'position_gone' && option(f.options, OPTION.failure.oldest)
  if (oldest) return new PositionGoneError(new Reader(oldest).varint())
  if (error.code === 'not_leader' && f.leader.node) leaderNamed.set(error, f.leader)
  return error
}

/** An error with the hint that its code always has. */
export const usual = (code: Code, detail = '') => new SealMQError(code, detail, { hint: HINTS[code] })
export const unreachable = (detail: string, cause?: unknown) =>
  new SealMQError('unreachable', detail, { cause, retryable: true })
export const badPattern = () =>
  new SealMQError('bad_request', 'invalid wildcard pattern', {
    hint: 'Use * for exactly one token of a name, or a final > for all remaining tokens: billing.*.eu, billing.>',
  })
export const closed = () => new SealMQError('closed', 'the client was closed')
/** The detail of the error for a mailbox that a rekey has transferred. Subscriptions wait for the new file. */
export const OUTDATED_CREDENTIALS = 'this identity was rekeyed, and the credentials still have the former key'
export const isCode = (e: unknown, ...codes: Code[]): boolean => e instanceof SealMQError && codes.includes(e.code)

export const asError = (e: unknown, code: Code = 'internal', detail = ''): SealMQError =>
  e instanceof SealMQError ? e : new SealMQError(code, detail, { cause: e })

export const amended = (e: SealMQError, parts: Parts) =>
  new SealMQError(e.code, e.detail, { ...e, cause: e.cause, ...parts })

/** Says which mailbox an error is about, if that is not the one that the program has named. */
export const about = (mailbox: string, e: SealMQError) =>
  new SealMQError(e.code, `mailbox ${mailbox}${e.detail && `: ${e.detail}`}`, { ...e, cause: e.cause })

export function withOutcome(e: SealMQError, unknown: boolean): SealMQError {
  const outcome = unknown ? 'unknown' : 'definite'
  return e.outcome === outcome ? e : amended(e, { outcome })
}

/** The error of a call that was aborted or has run out of time. `last` is that of its last attempt. */
export function ranOut(last: SealMQError | undefined, signal?: AbortSignal): SealMQError {
  const parts = {
    retryable: true,
    retryAfter: last?.retryAfter,
    hint: last?.hint,
    cause: signal?.aborted ? new Aborted(signal) : last?.cause,
  }
  if (!last || last.code === 'timeout') return new SealMQError('timeout', '', parts)
  const more = last.detail && ` (${last.detail})`
  return last.code === 'unreachable'
    ? new SealMQError('timeout', `the last attempt failed with unreachable${more}`, parts)
    : new SealMQError(last.code, `the error persisted until the call timed out${more}`, parts)
}

const plainWord = process.platform === 'win32' ? /^(?!-)[\w./:@\\-]+$/ : /^(?!-)[\w./:@-]+$/

/** Returns a name or a path as one word of a command line. */
export const shellWord = (s: string): string => (plainWord.test(s) ? s : `'${s.replaceAll("'", `'\\''`)}'`)

/** Makes a refusal name the grant that the call needs, unless the node has advice of its own. */
export function lacking(e: SealMQError, principal: string, action: string, mailbox: string): SealMQError {
  if (e.hint !== HINTS.permission_denied) return e
  const [service, name] = [shellWord(principal), shellWord(mailbox)]
  // Only the owner can open messages, so a grant to receive would not help.
  const hint = /receive|manage/.test(action)
    ? 'A mailbox is created, managed and read by its owner, the service that receives from it. If that is another ' +
      `service, leave this to it, or use its credentials. Only if ${service} is to own the mailbox, ask an operator ` +
      `to run: sealmq grant add ${service} manage ${name}`
    : `Ask an operator to run: sealmq grant add ${service} ${action} ${name}`
  return new SealMQError(e.code, `${principal} has no grant for ${action}`, { hint, outcome: e.outcome })
}

/** Checks a number that a caller has given, and rounds it up. */
export function inRange<T extends number | undefined>(name: string, v: T, min: number, max: number): T {
  if (v === undefined) return v
  if (typeof v === 'number' && v >= min && v <= max) return Math.ceil(v) as T
  throw usual('bad_request', `the option ${name} must be a number from ${min} to ${max}`)
}

export function checkFlag(name: string, v: boolean | undefined): boolean {
  if (v === undefined || typeof v === 'boolean') return v ?? false
  throw usual('bad_request', `the option ${name} must be true or false`)
}

/** Refuses an option that does not exist: a misspelt `key` or `owner` would silently take a guarantee away. */
export function only<T extends object>(options: T, names: readonly (keyof T)[]): void {
  if (typeof options !== 'object' || !options) throw usual('bad_request', 'options must be an object')
  for (const name in options) {
    if (!names.includes(name)) throw usual('bad_request', `there is no option ${name}; use ${names.join(', ')}`)
  }
}
