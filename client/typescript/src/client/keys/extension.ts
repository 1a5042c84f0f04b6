// The rules of the setting `keysLast`, with which a mailbox accepts messages for over 30 days while its owner is away.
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
import { DAY, MINUTE, minutes } from '../../internal/time.js'
import { KEYS, KEYS_LAST, SETTING_KEYS, SETTING_KEYS_LAST } from '../../wire/index.js'
import { SealMQError } from '../error.js'
import type { Setting } from '../settings.js'
import type { Choices } from './note.js'

export const EXTEND_KEYS: Setting = { setting: SETTING_KEYS_LAST, value: BigInt(KEYS_LAST.ttl) }
export const EXTEND_FOR_A_YEAR: Setting = { setting: SETTING_KEYS_LAST, value: BigInt(KEYS_LAST.year) }
export const KEYS_YEAR = 365 * DAY
const LOCAL = BigInt(KEYS.local)

export const extendsKeys = (s: Setting): boolean => s.setting === SETTING_KEYS_LAST && s.value > 0n
export const extendsForAYear = (s: Setting): boolean => extendsKeys(s) && s.value === EXTEND_FOR_A_YEAR.value

/** The setting that an extension stands for. The signature does not say that, so a year also needs the note. */
export const notedKeysLast = ({ extension }: Choices): Setting =>
  extension.value === KEYS_LAST.year ? EXTEND_FOR_A_YEAR : EXTEND_KEYS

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

/** Whether a mailbox that its owner creates with these settings gets keys-last=1y. */
export const wantsYearByDefault = (settings: Setting[]): boolean =>
  !settings.some((s) => s.setting === SETTING_KEYS_LAST || (s.setting === SETTING_KEYS && s.value === LOCAL))

export const isExtendedTo = (record: KeyRecord, length: number): boolean =>
  length > VALIDITY_MAX && usableUntil(record) - signedAt(record) === length

/** Whether a key record lasts neither for the signed TTL nor for a year. */
export const lacksExtension = (record: KeyRecord, ttl: number): boolean =>
  !isExtendedTo(record, ttl) && !isExtendedTo(record, KEYS_YEAR)

/**
 * Whether an owner that does not receive from a mailbox renews its key record. That happens weekly. Under
 * keys-last=ttl, which serves very many mailboxes that nobody reads, it happens after half of the extension.
 */
export function isDueAtVisit(record: KeyRecord, now: number): boolean {
  const length = usableUntil(record) - signedAt(record)
  if (length > VALIDITY_MAX && length !== KEYS_YEAR) return usableUntil(record) - now <= length / 2
  return record.notAfter - now < VALIDITY_MAX / 2 || !record.epochs.some((e) => e.notBefore > now)
}

/** Like `isDueAtVisit`, for a record and its extension as the nodes show them. */
export function isListedAsDue(record: KeyRecord, extension: Buffer | undefined, now: number): boolean {
  const extended = extension ? attempt(() => extendRecord(record, extension)) : record
  return !extended || isDueAtVisit(extended, now)
}

/** Returns for how long to extend the key records of a mailbox with this TTL and these settings. */
export function extensionFor(ttl: number, settings: Setting[]): number {
  if (settings.some(extendsForAYear)) return KEYS_YEAR
  const lasts = minutes(ttl) * MINUTE
  if (lasts > VALIDITY_MAX && ttl <= LIFE_MAX) return lasts
  const hint = 'Set both together, such as ttl=200d keys-last=ttl, or set keys-last=30d or keys-last=1y'
  throw new SealMQError('bad_request', 'keys-last=ttl needs a TTL above 30 days', { hint })
}
