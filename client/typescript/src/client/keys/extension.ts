// The rules of the setting `keysLast`, with which a mailbox accepts messages for its whole TTL while its owner is away.
import {
  extendRecord,
  type KeyRecord,
  LIFE_MAX,
  parseExtension,
  signedAt,
  usableUntil,
  VALIDITY_MAX,
} from '../../envelope/index.js'
import { unhex } from '../../internal/bytes.js'
import { MINUTE, minutes } from '../../internal/time.js'
import { KEYS_LAST, SETTING_KEYS_LAST } from '../../wire/index.js'
import { SealMQError } from '../error.js'
import type { Setting } from '../settings.js'

export const EXTEND_KEYS: Setting = { setting: SETTING_KEYS_LAST, value: BigInt(KEYS_LAST.ttl) }
export const extendsKeys = (s: Setting): boolean => s.setting === EXTEND_KEYS.setting && s.value === EXTEND_KEYS.value

export function attempt<T>(verify: () => T): T | undefined {
  try {
    return verify()
  } catch {
    return undefined // a signature that does not verify is none: a node could have left it out as well
  }
}

/**
 * Applies an extension to a key record. The extension of an earlier record, or one that a former one of the owner's
 * `keys` has signed, only shows that the owner once chose to extend. The setting itself is a node's word.
 */
export function learnExtension(record: KeyRecord, keys: string[], signed: Buffer) {
  const extended = attempt(() => extendRecord(record, signed))
  const signedBy = (key: string) => attempt(() => parseExtension(signed, unhex(key), record.mailboxId))
  return { record: extended ?? record, extends: extended !== undefined || keys.some(signedBy) }
}

/** Whether a key record has an extension with more than half of its time left, so that it needs no renewal yet. */
export function restsOnExtension(record: KeyRecord, signed: Buffer, now: number): boolean {
  const until = attempt(() => usableUntil(extendRecord(record, signed)))
  return until !== undefined && until - now > (until - signedAt(record)) / 2
}

/** Returns for how long to extend the key records of a mailbox with this TTL. */
export function extensionFor(ttl: number): number {
  const lasts = minutes(ttl) * MINUTE
  if (lasts > VALIDITY_MAX && ttl <= LIFE_MAX) return lasts
  const hint = 'Set both together, such as ttl=200d keys-last=ttl, or set keys-last=30d'
  throw new SealMQError('bad_request', 'keys-last=ttl needs a TTL above 30 days', { hint })
}
