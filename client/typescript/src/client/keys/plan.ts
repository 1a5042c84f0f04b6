// When keys are made. These rules read no clock and change nothing.
import { type Epoch, type KeyRecord, signedAt, type Span, usableUntil, VALIDITY_MAX } from '../../envelope/index.js'
import { EPOCH } from '../../internal/limits.js'
import { DAY, MINUTE, minutes } from '../../internal/time.js'
import { restoredAt } from '../../wire/index.js'
import type { Known } from '../mailbox.js'
import { ownTtl } from './choices.js'
import type { Clocks } from './clocks.js'
import { isDueAtVisit, lacksExtension } from './extension.js'
import { epochIn, findKey, highest, isForeign, type Keyring, lastPublished, type RingKey } from './keyring.js'

export { EPOCH }

/** For how long senders must still be able to use a key record during a clock hold. */
const RECORD_LEFT_MIN = DAY
/** More than the records without a new key that can follow one with a new key. A keyring does not note them. */
const LOST_RENEWALS = 100n

/** What the next key record holds: the current epoch and the next one. */
export interface Plan {
  epochs: Epoch[]
  /** Later epochs, whose keys must still be made. */
  missing: Span[]
  due: boolean
  /** The start of the record's validity. */
  date: number
}

/** Has no plan for a day after another keyring has made the record: two would replace each other's for ever. */
export function planKeys(record: undefined, ring: Keyring, clocks: Clocks): Plan
export function planKeys(record: KeyRecord | undefined, ring: Keyring, clocks: Clocks): Plan | undefined
export function planKeys(record: KeyRecord | undefined, ring: Keyring, clocks: Clocks): Plan | undefined {
  const sound = record && !clocks.misdates(record) ? record : undefined
  // Senders take a record that is dated before the previous one for a rollback.
  const date = Math.max(clocks.earliest, sound ? signedAt(sound) : 0)
  const now = Math.max(clocks.earliest, sound?.epochs[0].notBefore ?? 0)
  const young = sound && now < signedAt(sound) + DAY
  if (young && ring.keys.length && isForeign(sound, ring, now) && lastPublished(ring) <= sound.version) return undefined

  const plan = { ...planEpochs(record, ring, now), date }
  const needed = clocks.running + RECORD_LEFT_MIN
  const madeForThisHold = date > now + EPOCH && !clocks.agree
  if (!sound || usableUntil(sound) < needed || ring.choices.policy & ~sound.policy) plan.due = true
  else if (madeForThisHold) plan.due = isForeign(sound, ring, now)
  if (date + VALIDITY_MAX >= needed) return plan
  // The clock hold is so long that a record of the confirmed time would have expired. This one serves whichever time
  // is right. Its keys are new, or nodes could have old ones signed for ever by claiming a hold.
  const missing = [now, clocks.running].map((from, i) => epochFrom(nextNumber(record, ring) + i, from))
  return { epochs: [], missing, due: plan.due, date: clocks.running }
}

const nextNumber = (record: KeyRecord | undefined, ring: Keyring): number =>
  Math.max(record?.epochs.at(-1)?.number ?? 0, ring.keys.at(-1)?.key.number ?? 0) + 1

function epochFrom(number: number, time: number): Span {
  const notBefore = minutes(time) * MINUTE
  return { number, notBefore, notAfter: notBefore + EPOCH }
}

function planEpochs(record: KeyRecord | undefined, ring: Keyring, now: number): Omit<Plan, 'date'> {
  const published = record?.epochs ?? []
  const last = published.at(-1)?.number ?? 0
  const usable = [
    ...published.flatMap((e) => findKey(ring, e.id) ?? []),
    ...ring.keys.filter((k) => k.key.number > last && !k.published),
  ]
    .filter((k) => !k.former && k.key.notAfter > now)
    .map((k) => k.key)
  const current = usable.findLastIndex((e) => e.notBefore <= now)
  // A key that begins only after a gap was made by a wrong clock, and is passed over.
  const follows = (e: Epoch, i: number) => i >= current && e.notBefore <= usable[current].notAfter
  const epochs = current < 0 ? [] : usable.filter(follows).slice(0, 2)

  const missing: Span[] = []
  for (let from = epochs[0]?.notAfter ?? now; epochs.length + missing.length < 2; from += EPOCH) {
    missing.push(epochFrom(nextNumber(record, ring) + missing.length, from))
  }
  const due =
    !record || missing.length > 0 || record.notAfter - now < VALIDITY_MAX / 2 || epochs.some((e) => e.number > last)
  return { epochs, missing, due }
}

/** Whether a visit of the owner replaces or extends the key record, which must exist. */
export const isDue = (known: Known): boolean =>
  (known.extends && lacksExtension(known.record!, ownTtl(known))) || isDueAtVisit(known.record!, known.clocks.running)

/** The lowest version of records that are made in an incarnation: the time of its restore, unless that lies ahead. */
export function firstVersion({ incarnation }: Pick<Known, 'incarnation'>, now: number): bigint {
  const at = restoredAt(incarnation)
  return at > now + DAY ? 0n : BigInt(at)
}

/** The version that the key record must have for every sender to take it. A restore loses some that they remember. */
export function leastVersion(known: Known, ring: Keyring, now: number): bigint {
  const last = lastPublished(ring)
  return highest(
    firstVersion(known, now),
    last > known.version ? last + LOST_RENEWALS : 0n,
    known.lost ? known.lost.version + LOST_RENEWALS : 0n,
  )
}

/** Whether the record has another key for the same epoch. Only then is it certain that this one was not published. */
export function lostRace(record: KeyRecord, k: RingKey): boolean {
  const epoch = epochIn(record, k)
  return epoch !== undefined && epoch.id !== k.key.id
}

/** Takes keys below those of the record as published, too: a process may have ended before it could note that. */
export function notePublished(ring: Keyring, record?: KeyRecord): Keyring {
  if (!record) return ring
  const isNew = (k: RingKey) => !k.published && k.key.number <= record.epochs.at(-1)!.number && !lostRace(record, k)
  return { ...ring, keys: ring.keys.map((k) => (isNew(k) ? { ...k, published: record.version } : k)) }
}
