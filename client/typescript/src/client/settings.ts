// The settings of a mailbox: their names and values for programs, and their numbers for nodes.
import { LIFE_MAX, USUAL_LIFE } from '../envelope/index.js'
import { Reader } from '../internal/bytes.js'
import { type MailboxSettings, SETTINGS } from '../internal/schema.js'
import { OPENS, SETTING_LIFE, SETTING_RECEIPTS } from '../wire/index.js'
import { inRange, only, usual } from './error.js'

/** An optional message form. `receipts` stands for the cluster's own receipts, in a receipt mailbox. */
export type Form = keyof typeof OPENS

export type { MailboxSettings }

/** A setting as the protocol has it. */
export interface Setting {
  setting: number
  value: bigint
}

const NAMES = Object.keys(SETTINGS) as (keyof MailboxSettings)[]

const flagsOf = <Flag extends string>(bits: Record<Flag, number>, value: number): Flag[] =>
  (Object.keys(bits) as Flag[]).filter((flag) => value & bits[flag])

export const formsOf = (bits: number): Form[] => flagsOf(OPENS, bits)

export const SIGN_RECEIPTS: Setting = { setting: SETTING_RECEIPTS, value: 1n }
export const signsReceipts = ({ setting, value }: Setting): boolean => setting === SETTING_RECEIPTS && value === 1n

const UNITS_IN_HOUR = { s: 3600, m: 60, h: 1 }

/** Reads a rate such as `50/s`, and returns it per hour. */
function parseRate(name: string, text: unknown): number {
  if (text === 'none') return 0
  const parts = typeof text === 'string' ? /^(\d{1,12}(?:\.\d{1,6})?)\/([smh])$/.exec(text) : null
  // The margin absorbs the error of the multiplication.
  const perHour = parts ? Math.floor(Number(parts[1]) * UNITS_IN_HOUR[parts[2] as 's' | 'm' | 'h'] + 1e-6) : 0
  if (!perHour) throw usual('bad_request', `the setting ${name} must be a rate of at least 1/h, such as 50/s, or none`)
  return perHour
}

function formatRate(perHour: number): string {
  const [unit, n] = Object.entries(UNITS_IN_HOUR).find(([, n]) => perHour % n === 0) ?? ['h', 1]
  return `${perHour / n}/${unit}`
}

function numberOf(name: keyof MailboxSettings, value: unknown): number {
  const { words, bits, rate } = SETTINGS[name]
  if (rate) return parseRate(name, value)
  if (bits) {
    const flags = Object.keys(bits)
    if (Array.isArray(value) && value.every((flag) => flags.includes(flag)))
      return value.reduce((sum, flag) => sum | (bits[flag] as number), 0)
    throw usual('bad_request', `the setting ${name} must be an array with any of ${flags.join(', ')}`)
  }
  if (!words) return inRange(name, value as number, 0, Number.MAX_SAFE_INTEGER)
  if (words.includes(value as string)) return words.indexOf(value as string)
  throw usual('bad_request', `the setting ${name} must be one of ${words.filter(Boolean).join(', ')}`)
}

/** Checks what the cluster does not check, and returns the settings in the order that it demands. */
export function encodeSettings(settings: MailboxSettings): Setting[] {
  only(settings, NAMES)
  const all = NAMES.filter((name) => settings[name] !== undefined).map((name) => ({
    setting: SETTINGS[name].number,
    value: BigInt(numberOf(name, settings[name])),
  }))
  const { backoff = 0, backoffMax } = settings
  if (backoffMax && backoff > backoffMax) throw usual('bad_request', 'the setting backoff is longer than backoffMax')
  return all
}

/** Reads the settings that a node reports, by number. */
export function readSettings(bytes: Buffer = Buffer.of()): Map<number, bigint> {
  const values = new Map<number, bigint>()
  for (const r = new Reader(bytes); r.left;) values.set(r.u8(), r.varint())
  return values
}

/** It leaves out the settings and the words that this version does not know. */
export function decodeSettings(values: Map<number, bigint>): MailboxSettings {
  const entries = NAMES.filter((name) => values.has(SETTINGS[name].number)).map((name) => {
    const { number, words, bits, rate } = SETTINGS[name]
    const value = Number(values.get(number))
    if (rate) return [name, formatRate(value)]
    return [name, bits ? flagsOf(bits, value) : words ? words[value] : value]
  })
  return Object.fromEntries(entries.filter(([, value]) => value !== undefined))
}

/** The cluster refuses a TTL that is too long, with or without a signature. */
export const needsSignature = ({ setting, value }: Setting): boolean =>
  setting === SETTING_LIFE && value > USUAL_LIFE && value <= LIFE_MAX

export const byNumber = (a: Setting, b: Setting): number => a.setting - b.setting
