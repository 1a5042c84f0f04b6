// The private keys of one mailbox, and their bytes.
import { type Epoch, EpochKey, type KeyRecord, LIFE_MAX, USUAL_LIFE } from '../../envelope/index.js'
import { isZero, Reader, sha256, times, Writer } from '../../internal/bytes.js'
import { KEYS } from '../../wire/index.js'
import { type Choices, formatNameField, hasSharedChoices, mergeChoices, NO_CHOICES, parseNameField } from './note.js'

export const KEYRING_LABEL = 'sealmq keyring'
export const KEYRING_VERSION = { plain: 1, life: 2, sealed: 3, former: 4 }

export interface RingKey {
  readonly key: EpochKey
  /** The version of the first key record that has it; 0 while none has. */
  readonly published: bigint
  /** When senders went over to a later epoch; 0 before. */
  readonly replaced: number
  /** The identity key that its messages are sealed to, if the owner has another one by now. */
  readonly former?: Buffer
}

export interface Keyring {
  readonly mailbox: Buffer
  readonly name: string
  /** Ascending by epoch. */
  readonly keys: readonly RingKey[]
  /** The longest life above 14 days that messages may still have, or 0, and when the mailbox was seen with it. */
  readonly life: number
  readonly seen: number
  readonly choices: Choices
}

export function emptyKeyring(mailbox: Buffer, name: string): Keyring {
  return { mailbox, name, keys: [], life: 0, seen: 0, choices: NO_CHOICES }
}

/** Whether a keyring has nothing that is worth storing. */
export const isEmpty = ({ keys, choices }: Keyring): boolean =>
  !keys.length && choices.place !== KEYS.local && !hasSharedChoices(choices)

export function formatKeyring({ mailbox, name, keys, life, seen, choices }: Keyring): Buffer {
  const former = keys.some((k) => k.former)
  const w = new Writer().u8(KEYRING_VERSION[former ? 'former' : life ? 'life' : 'plain'])
  w.bytes8(KEYRING_LABEL).put(mailbox).bytes8(formatNameField(name, choices)).u16(keys.length)
  for (const k of keys) {
    const b = k.key.format()
    w.u64(k.published).u64(BigInt(k.replaced)).u16(b.length).put(b)
  }
  if (life || former) w.u64(BigInt(life)).u64(BigInt(seen))
  if (former) for (const k of keys) w.put(k.former ?? Buffer.alloc(32))
  return w.put(sha256(w.done())).done()
}

export function parseKeyring(bytes: Buffer): Keyring {
  const r = new Reader(bytes.subarray(0, -32))
  const version = r.u8()
  const { plain, life: withLife, former: withFormer } = KEYRING_VERSION
  if (![plain, withLife, withFormer].includes(version))
    throw new Error(`version ${version} is not supported by this client`)
  if (r.bytes8().toString() !== KEYRING_LABEL) throw new Error('not a keyring')
  if (!sha256(r.bytes).equals(bytes.subarray(-32))) throw new Error('the keyring is damaged: its digest does not match')
  const mailbox = r.take(16)
  const { name, choices } = parseNameField(r.bytes8().toString())
  let keys = times<RingKey>(r.u16(), () => ({
    published: r.u64(),
    replaced: Number(r.u64()),
    key: EpochKey.parse(r.take(r.u16())),
  }))
  if (keys.some((k, i) => i && k.key.number <= keys[i - 1].key.number))
    throw new Error('epochs are not in ascending order')
  const [life, seen] = version === plain ? [0, 0] : [Number(r.u64()), Number(r.u64())]
  if ((life || version === withLife) && (life <= USUAL_LIFE || life > LIFE_MAX))
    throw new Error("the keyring's TTL is out of range")
  if (version === withFormer) {
    keys = keys.map((k) => {
      const former = r.take(32)
      return isZero(former) ? k : { ...k, former }
    })
  }
  r.end()
  return { mailbox, name, keys, life, seen, choices }
}

export const sameKeyring = (a: Keyring, b: Keyring): boolean => formatKeyring(a).equals(formatKeyring(b))

export const findKey = (ring: Keyring, id: string): RingKey | undefined =>
  ring.keys.findLast(({ key }) => key.id === id)

export const hasKey = (ring: Keyring, k: RingKey): boolean => ring.keys.some(({ key }) => key.equals(k.key))

/** What a record has under the number of a key. It may be another key. */
export const epochIn = (record: KeyRecord | undefined, k: RingKey): Epoch | undefined =>
  record?.epochs.find((e) => e.number === k.key.number)

export const highest = (...versions: bigint[]): bigint => versions.reduce((a, b) => (a > b ? a : b), 0n)

/** The version of the last key record that had a new key of this keyring. */
export const lastPublished = (ring: Keyring): bigint => highest(...ring.keys.map((k) => k.published))

/** Whether a record has an epoch that has not ended, and whose private key is not here. */
export const isForeign = (record: KeyRecord, ring: Keyring, now: number): boolean =>
  record.epochs.some((e) => e.notAfter > now && !findKey(ring, e.id))

/** Adds the keys of `other`. Of two for one epoch, the one in the record counts, else the one that was published. */
export function merged(ring: Keyring, other: Keyring, record?: KeyRecord): Keyring {
  const keys = new Map(ring.keys.map((k) => [k.key.number, k]))
  for (const k of other.keys) {
    const [have, epoch] = [keys.get(k.key.number), epochIn(record, k)]
    if (have?.key.equals(k.key)) keys.set(k.key.number, { ...have, published: have.published || k.published })
    else if (!have || (epoch ? epoch.id === k.key.id : k.published && !have.published)) keys.set(k.key.number, k)
  }
  const { life, seen } = other.life > ring.life ? other : ring
  const choices = mergeChoices(ring.choices, other.choices)
  return { ...ring, life, seen, choices, keys: [...keys.values()].sort((a, b) => a.key.number - b.key.number) }
}
