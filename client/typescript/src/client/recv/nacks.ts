// Turns the calls `retry`, `reject` and `release` of messages and receipts into verdicts.
import { inspect, types } from 'node:util'
import { MANY_FAILURES } from '../../internal/limits.js'
import { LEASE_MAX, NACK } from '../../wire/index.js'
import { checkFlag, inRange, only, SealMQError, usual } from '../error.js'
import { formatSpan, warnRarely } from '../warnings.js'
import type { Held } from './held.js'
import { historyOf } from './history.js'
import { nack, type Verdict } from './settler.js'
import type { Unsealed } from './unsealed.js'

export interface RejectOptions {
  delay?: number
  code?: number
  final?: boolean
  cause?: unknown
}

/** A last error has room for only a few nested errors. */
const MAX_CAUSES = 4

const isError = (value: unknown): value is Error => value instanceof Error || types.isNativeError(value)

/** Describes anything that a program can throw, together with its causes. */
function describeCause(cause: unknown, depth = 0): string {
  if (!isError(cause)) {
    const plain = typeof cause === 'object' && cause && (!cause.toString || `${cause}` === '[object Object]')
    return plain ? inspect(cause, { depth: 1, breakLength: Infinity }) : String(cause)
  }
  const own = cause.message || cause.name
  if (depth === MAX_CAUSES) return own
  const inner = [...(cause instanceof AggregateError ? cause.errors.slice(0, MAX_CAUSES) : []), cause.cause]
    .filter((e) => e !== undefined)
    .map((e) => describeCause(e, depth + 1))
    .filter((text) => !own.includes(text))
  return inner.length ? `${own}: ${inner.join('; ')}` : own
}

export class Nacks {
  /** A cause is sealed in the session of `message`. */
  constructor(
    readonly origin: { backoff(attempt: number): number },
    readonly held: Held,
    readonly message?: Unsealed,
  ) {}

  retry(options: { delay?: number }): Promise<void> {
    return this.#decide(
      () => {
        only(options, ['delay'])
        const delay = this.#clampDelay(options.delay)
        return nack(delay ? NACK.retry_after : NACK.retry, delay)
      },
      () => nack(NACK.retry_after, this.origin.backoff(this.held.item.attempts)),
    )
  }

  release(options: { delay?: number }): Promise<void> {
    return this.#decide(
      () => {
        only(options, ['delay'])
        return nack(NACK.release, this.#clampDelay(options.delay))
      },
      () => nack(NACK.release, this.origin.backoff(this.held.item.attempts)),
    )
  }

  reject(given: RejectOptions | Error): Promise<void> {
    const options: RejectOptions = isError(given) ? { cause: given } : given
    return this.#decide(
      () => this.#buildRejection(options),
      (refusal) => this.#buildRejection({ cause: options?.cause ?? refusal, final: options?.final === true }),
    )
  }

  /** If the options are invalid, it throws, and leaves the nearest valid verdict for `work` to send. */
  #decide(build: () => Verdict, nearest: (refusal: unknown) => Verdict): Promise<void> {
    try {
      return this.held.decide(build())
    } catch (refusal) {
      this.held.intended ??= nearest(refusal)
      throw refusal
    }
  }

  #buildRejection(options: RejectOptions): Verdict {
    only(options, ['delay', 'code', 'final', 'cause'])
    const { item } = this.held
    const history = historyOf(item)
    const backoff = Math.max(this.origin.backoff(history ? history.failures + 1 : item.attempts), this.held.minBackoff)
    const delay = this.#clampDelay(options.delay) ?? backoff
    const code = inRange('code', options.code, 0, 0xffff_ffff)
    const verdict = nack(NACK.reject, delay, code, checkFlag('final', options.final ?? false))
    if (history && history.failures >= MANY_FAILURES && !history.lastTry && !options.final) this.#warnOfManyFailures()
    if (options.cause === undefined || !this.message || verdict.kind !== 'nack') return verdict
    try {
      const text = describeCause(options.cause)
      return { ...verdict, detail: this.message.session.sealError(item.header.id, verdict.app_code, text) }
    } catch {
      return verdict // A cause that has no text must not prevent the nack.
    }
  }

  #warnOfManyFailures(): void {
    const detail = 'a message has failed many times and is not a dead letter'
    const hint =
      'Limit failures and raise backoff-max with sealmq mailbox set. ' +
      'The redrive policy of an SQS queue applies only to receivers that use the SQS API'
    warnRarely(this.held.settler.core, detail, () => new SealMQError('config', detail, { hint }))
  }

  #clampDelay(delay?: number): number | undefined {
    if (delay === undefined) return undefined
    if (typeof delay !== 'number' || Number.isNaN(delay))
      throw usual('bad_request', 'the option delay must be a number')
    if (delay > LEASE_MAX) {
      const detail = `the redelivery delay was reduced to ${formatSpan(LEASE_MAX)}, the maximum for a nack`
      const hint = 'To wait longer, delay the message again when it is redelivered, or send a new delayed message'
      warnRarely(this.held.settler.core, detail, () => new SealMQError('bad_request', detail, { hint }))
    }
    return Math.ceil(Math.min(Math.max(delay, 0), LEASE_MAX))
  }
}
