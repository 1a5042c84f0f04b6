// The settings of a mailbox: their names and values for programs, and their numbers for nodes.
import { LIFE_MAX, USUAL_LIFE } from '../envelope/index.js'
import { Reader } from '../internal/bytes.js'
import { OPENS, SETTING_KEYS, SETTING_KEYS_LAST, SETTING_LIFE, SETTING_RECEIPTS } from '../wire/index.js'
import { inRange, only, usual } from './error.js'

/** An optional message form. `receipts` stands for the cluster's own receipts, in a receipt mailbox. */
export type Form = keyof typeof OPENS

/** The settings of a mailbox. Durations are in ms. The number 0 selects the default, which for limits is no limit. */
export interface MailboxSettings {
  /** The time after which a message expires, from 1 minute to 400 days. Only the owner can set more than 14 days. */
  ttl?: number
  /** The default lease. */
  lease?: number
  /** The number of failures after which a message becomes a dead letter. */
  failures?: number
  maxMessages?: number
  maxBytes?: number
  /** What a full mailbox does with a new message. */
  overflow?: 'reject' | 'drop-oldest'
  pause?: 'none' | 'send' | 'receive' | 'both'
  /** The delay after a message's first failure. It doubles up to `backoffMax`. */
  backoff?: number
  backoffMax?: number
  /** For how long the mailbox remembers an idempotency key. */
  dedupWindow?: number
  /** For how long a dead letter is kept. */
  deadKeep?: number
  /** Where the private keys are stored. `local` can be chosen only before the mailbox has keys. */
  keys?: 'cluster' | 'local'
  /** For how long a message may wait before monitoring reports the mailbox as unhealthy. */
  targetAge?: number
  /** The optional message forms that all receivers support. Only the owner can set it. */
  opens?: Form[]
  /** With `strict`, the whole mailbox behaves like one ordering key. */
  order?: 'key' | 'strict'
  /** Whether the later messages of an ordering key wait behind a dead letter. */
  onDead?: 'hold' | 'continue'
  /** For how long acknowledged messages are retained for `replay`. Only the owner can raise it and the next two. */
  keep?: number
  keepMessages?: number
  keepBytes?: number
  /**
   * With `signed`, the owner's receivers sign a receipt when they acknowledge a message that asks for one. That proves
   * to a third party that the owner got the message, and cannot be withdrawn. Only the owner can set it.
   */
  receipts?: 'unsigned' | 'signed'
  /** With `access`, the cluster records who sends and reads each message. Only an operator can turn that off. */
  audit?: 'none' | 'access'
  /**
   * For how long the mailbox accepts messages while its owner is away. `ttl` needs a TTL above 30 days. All messages of
   * that time are then sealed to one key, and a compromised node can offer a stolen key to new senders for that long.
   * Only the owner can set it.
   */
  keysLast?: '30d' | 'ttl'
  /** With `failure`, every expired lease counts as a failure. Nodes report the setting only if it has that value. */
  leaseExpiry?: 'crash' | 'failure'
}

/** A setting as the protocol has it. */
export interface Setting {
  setting: number
  value: bigint
}

/** The number of each setting in ascending order, and the words for its values from 0 on if it has any. */
const SETTINGS: Record<keyof MailboxSettings, [number, (string | undefined)[]?]> = {
  ttl: [SETTING_LIFE],
  lease: [2],
  failures: [3],
  maxMessages: [4],
  maxBytes: [5],
  overflow: [6, ['reject', 'drop-oldest']],
  pause: [7, ['none', 'send', 'receive', 'both']],
  backoff: [8],
  backoffMax: [9],
  dedupWindow: [10],
  deadKeep: [11],
  keys: [SETTING_KEYS, [undefined, 'cluster', 'local']],
  targetAge: [16],
  opens: [17],
  order: [18, ['key', 'strict']],
  onDead: [19, ['hold', 'continue']],
  keep: [20],
  keepMessages: [21],
  keepBytes: [22],
  receipts: [SETTING_RECEIPTS, ['unsigned', 'signed']],
  audit: [24, ['none', 'access']],
  keysLast: [SETTING_KEYS_LAST, ['30d', 'ttl']],
  leaseExpiry: [26, ['crash', 'failure']],
}
const NAMES = Object.keys(SETTINGS) as (keyof MailboxSettings)[]
const FORMS = Object.keys(OPENS) as Form[]

export const formsOf = (bits: number): Form[] => FORMS.filter((form) => bits & OPENS[form])

export const SIGN_RECEIPTS: Setting = { setting: SETTING_RECEIPTS, value: 1n }
export const signsReceipts = ({ setting, value }: Setting): boolean => setting === SETTING_RECEIPTS && value === 1n

function numberOf(name: keyof MailboxSettings, value: unknown): number {
  if (name === 'opens') {
    if (Array.isArray(value) && value.every((form) => FORMS.includes(form)))
      return value.reduce((bits, form: Form) => bits | OPENS[form], 0)
    throw usual('bad_request', `the setting opens must be an array with any of ${FORMS.join(', ')}`)
  }
  const [, words] = SETTINGS[name]
  if (!words) return inRange(name, value as number, 0, Number.MAX_SAFE_INTEGER)
  if (words.includes(value as string)) return words.indexOf(value as string)
  throw usual('bad_request', `the setting ${name} must be one of ${words.filter(Boolean).join(', ')}`)
}

/** Checks what the cluster does not check, and returns the settings in the order that it demands. */
export function encodeSettings(settings: MailboxSettings): Setting[] {
  only(settings, NAMES)
  const all = NAMES.filter((name) => settings[name] !== undefined).map((name) => ({
    setting: SETTINGS[name][0],
    value: BigInt(numberOf(name, settings[name])),
  }))
  const { backoff = 0, backoffMax } = settings
  if (backoffMax && backoff > backoffMax) throw usual('bad_request', 'the setting backoff is longer than backoffMax')
  return all
}

/** Reads the settings that a node reports, by number. */
export function readSettings(bytes: Buffer = Buffer.of()): Map<number, bigint> {
  const values = new Map<number, bigint>()
  for (const r = new Reader(bytes); r.left; ) values.set(r.u8(), r.varint())
  return values
}

/** It leaves out the settings and the words that this version does not know. */
export function decodeSettings(values: Map<number, bigint>): MailboxSettings {
  const entries = NAMES.filter((name) => values.has(SETTINGS[name][0])).map((name) => {
    const [number, words] = SETTINGS[name]
    const value = Number(values.get(number))
    return [name, name === 'opens' ? formsOf(value) : words ? words[value] : value]
  })
  return Object.fromEntries(entries.filter(([, value]) => value !== undefined))
}

/** The cluster refuses a TTL that is too long, with or without a signature. */
export const needsSignature = ({ setting, value }: Setting): boolean =>
  setting === SETTING_LIFE && value > USUAL_LIFE && value <= LIFE_MAX

export const byNumber = (a: Setting, b: Setting): number => a.setting - b.setting
