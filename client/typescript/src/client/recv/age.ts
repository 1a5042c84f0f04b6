// Decides until when a message opens. The nodes cannot be trusted with that, because they could replay old messages.
import { CLOCK_SKEW } from '../../envelope/index.js'
import { LATE_OPENING, LONG_LIFE } from '../../internal/limits.js'
import { MINUTE } from '../../internal/time.js'
import { NACK } from '../../wire/index.js'
import { SealMQError } from '../error.js'
import { ASIDE_FOR, Refusal } from './refusal.js'
import { nack } from './settler.js'
import type { Sealed } from './unsealed.js'

/**
 * With `exact`, a message opens until its sealed expiry time. With `late`, a message with a long life opens for longer,
 * because it may be a requeued dead letter.
 */
export type AgeRule = 'exact' | 'late' | 'any'

/** Returns the rule of a receiver, which depends on its option `expired`. */
export const ageRuleOf = ({ expired }: { expired?: boolean }): AgeRule => (expired ? 'any' : 'late')

/** Returns the refusal of a message that is too old. Without the time at which it was `sent`, its expiry is exact. */
export function refuseOld(header: Sealed['header'], rule: AgeRule, sent?: bigint): Refusal | undefined {
  const sealed = header.not_after_minutes * MINUTE
  const isLong = rule === 'late' && sent && sealed - Number(sent) >= LONG_LIFE
  const until = isLong ? sealed + LATE_OPENING : sealed
  if (rule === 'any' || Date.now() <= until + CLOCK_SKEW) return undefined
  const error = new SealMQError('expired', `the message could be opened only until ${new Date(until).toISOString()}`)
  return new Refusal(error, nack(NACK.release, ASIDE_FOR)) // An attempt would turn it into a dead letter.
}
