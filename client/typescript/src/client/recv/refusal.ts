// What the program and the node are told about a message that is not shown.
import { reasonOf } from '../../envelope/index.js'
import { MINUTE } from '../../internal/time.js'
import { LEASE_MAX, NACK } from '../../wire/index.js'
import { asError, SealMQError, withOutcome } from '../error.js'
import { isBeforeMove } from '../org/directory.js'
import { nack, type Verdict } from './settler.js'

/** For how long a message is put aside that another receiver may be able to show. */
export const ASIDE_FOR = MINUTE

export class Refusal {
  constructor(
    readonly error: SealMQError,
    readonly verdict: Verdict,
  ) {}

  /** Whether the fault is temporary, and not that of the message. */
  get passes(): boolean {
    return this.verdict.kind === 'nack' && this.verdict.code === NACK.release && this.verdict.delay_millis === 0
  }
}

/** With a delay that doubles, forged messages die after some days, and a person has that long to mend a mistake. */
export const rejectLater = (attempt: number): Verdict =>
  nack(NACK.reject, Math.min(ASIDE_FOR * 2 ** (attempt - 1), LEASE_MAX))

/** Turns whatever was thrown while opening a message into a refusal. */
export function refusalOf(cause: unknown, attempt: number): Refusal {
  if (cause instanceof Refusal) return cause
  if (reasonOf(cause) === 'unsupported') {
    const detail = 'a message uses a format that this client version does not support'
    const error = new SealMQError('unsupported', detail, { cause, hint: 'Upgrade this receiver' })
    return new Refusal(error, nack(NACK.retry_after, ASIDE_FOR))
  }
  if (reasonOf(cause)) {
    const hint = 'Tell the operator. The message was modified or forged, either in transit or in the cluster'
    return new Refusal(new SealMQError('bad_seal', 'a message cannot be opened', { cause, hint }), nack(NACK.bad_seal))
  }
  const error = withOutcome(asError(cause), false)
  if (error.code !== 'key_changed') return new Refusal(error, nack(NACK.release))
  // The move to signed names may take longer than the attempts of a message.
  return new Refusal(error, isBeforeMove(error) ? nack(NACK.release, ASIDE_FOR) : rejectLater(attempt))
}
