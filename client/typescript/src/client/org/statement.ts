// What an organisation signs: that a name has an identity key, and that a name may own some mailboxes (a title).
// Keys are hexadecimal here, so that they compare as values. Nothing here reads a file or the clock.
import { checkSignature } from '../../envelope/suite.js'
import { hex, pae, Reader, unhex, Writer } from '../../internal/bytes.js'
import { STATEMENT_LIFETIME_MAX, STATEMENT_LIFETIME_USUAL } from '../../internal/limits.js'
import { DAY } from '../../internal/time.js'
import { isPattern, matches } from '../../wire/index.js'

const VERSION = 1
/** The first byte of a past statement, which counts only for messages from before it ended. */
const PAST = 0x80
/** How long after an identity has got a new key messages may still be stored under the old one. */
export const OVERLAP = DAY
const KIND = { name: 1, title: 2 }
/** The end of the year 9999. */
const LAST_TIME = 253_402_300_799_999
/** The resource that stands for the mailbox with the subject's own name, and for all mailboxes below that name. */
const OWN_NAME = '{self}'

/** The public key of an organisation. */
export interface Signer {
  key: string
  /** The signature with which the previous key has named this one as its successor. It is empty if there is none. */
  endorsement: Buffer
}

export interface Statement {
  /** A name. In a title, it may be a pattern. */
  subject: string
  /** Only a signed name has a key. */
  key?: string
  /** Only a title has a resource: a mailbox, a pattern or `{self}`. */
  resource?: string
  /** When the organisation first said this. Renewals keep it. */
  since: number
  issued: number
  until: number
  signer: Signer
  signature: Buffer
  /** Only a past statement has this. It is the nodes' word, which can only speak against the subject. */
  ended?: number
}

export const isPrincipal = (name: string): boolean => /^[!-~]{1,255}$/.test(name)
const forMany = (s: Statement): boolean => /[*>]/.test(s.subject)

export const readTime = (r: Reader): number => r.count(LAST_TIME)
export const readTimes = (r: Reader) => ({ since: readTime(r), issued: readTime(r), until: readTime(r) })
export const readSignature = (r: Reader): Buffer => Buffer.from(r.take(64))

export function readSigner(r: Reader): Signer {
  const signer = { key: r.hex(32), endorsement: Buffer.from(r.bytes8()) }
  if (![0, 64].includes(signer.endorsement.length)) throw new Error('the endorsement is not a signature')
  return signer
}

/** Parses a statement and checks its form, but not its signature. */
export function parseStatement(bytes: Buffer): Statement {
  const r = new Reader(bytes)
  const past = bytes[0] === PAST && r.u8() ? { ended: readTime(r) } : {}
  const [version, kind] = [r.u8(), r.u8()]
  if (version !== VERSION) throw new Error(`the statement has the unknown version ${version}`)
  if (kind !== KIND.name && kind !== KIND.title) throw new Error(`the statement has the unknown kind ${kind}`)
  const text = () => r.bytes8().toString('latin1')
  const head = { ...readTimes(r), subject: text() }
  const says = kind === KIND.name ? { key: hex(r.take(32)) } : { resource: text() }
  const statement = { ...past, ...head, ...says, signer: readSigner(r), signature: readSignature(r) }
  r.end()
  return checkStatement(statement)
}

export function checkStatement(s: Statement): Statement {
  if (!isPrincipal(s.subject) || s.subject.includes('/') || (s.key && forMany(s)))
    throw new Error('the subject of the statement is not the name of a service')
  if (s.resource === OWN_NAME ? s.subject.endsWith('>') : s.resource !== undefined && !isPattern(s.resource))
    throw new Error('the resource of the title is invalid')
  if (!s.since || s.until <= s.issued || s.until - s.issued > STATEMENT_LIFETIME_MAX)
    throw new Error('the statement must be valid for at most 400 days')
  return s
}

function verifies(key: string, signed: Buffer, signature: Buffer): boolean {
  try {
    checkSignature(unhex(key), signed, signature, 'a statement')
    return true
  } catch {
    return false
  }
}

/** Whether a signer is the key `root`, or its direct successor. */
export const speaksFor = ({ key, endorsement }: Signer, root: string): boolean =>
  key === root || (endorsement.length > 0 && verifies(root, pae('sealmq/org-successor/v1', unhex(key)), endorsement))

/** Whether the organisation with the key `root` has signed a statement. It may have expired. */
export function isFrom(s: Statement, root: string): boolean {
  const w = new Writer().u8(VERSION).u8(s.key ? KIND.name : KIND.title)
  for (const time of [s.since, s.issued, s.until]) w.varint(BigInt(time))
  w.bytes8(s.subject)
  if (s.key) w.hex(s.key)
  else w.bytes8(s.resource ?? '')
  w.hex(s.signer.key).bytes8(s.signer.endorsement)
  return speaksFor(s.signer, root) && verifies(s.signer.key, pae('sealmq/org-statement/v1', w.done()), s.signature)
}

/** Whether a statement is a title that lets a name own a mailbox. */
export function entitles(s: Statement, name: string, mailbox: string): boolean {
  if (!s.resource || !mailbox || !(s.subject === name || (forMany(s) && matches(s.subject, name)))) return false
  return s.resource === OWN_NAME ? `${mailbox}.`.startsWith(`${name}.`) : matches(s.resource, mailbox)
}

/** Whether a title is neither for all mailboxes, nor shared by several names. */
export const isSpecific = (s: Statement): boolean => s.resource === OWN_NAME || (s.resource !== '>' && !forMany(s))

/** By when a message must have been stored for a statement to count for it. */
export const coversUntil = (s: Statement): number => Math.min(s.until, (s.ended ?? Infinity) + OVERLAP)

/** What an organisation's statements say about a name with a key. */
export interface Verdict {
  /** The statement for the key, unless it has expired or the organisation has since signed another key. */
  signed?: Statement
  /** If the key was signed in the past only: since when, and by when its messages must have been stored. */
  past?: { since: number; until: number }
  /** Whether the newest statement for the name is for another key. */
  other?: boolean
}

/** `all` are the verified statements of one name. `keys` are the key that claims it, and that key's predecessors. */
export function verdictOf(all: readonly Statement[], keys: readonly string[], now: number): Verdict {
  const [own] = all.filter((s) => s.key && keys.includes(s.key)).sort((a, b) => b.since - a.since || b.until - a.until)
  if (!own) return { other: all.length > 0 }
  const replaced = all.reduce((first, s) => (s.since > own.since ? Math.min(first, s.since) : first), Infinity)
  const other = replaced < Infinity
  if (!other && own.ended === undefined && now < own.until) return { signed: own }
  return { other, past: { since: own.since, until: Math.min(coversUntil(own), replaced + OVERLAP) } }
}

/**
 * Whether the newest of the verified statements of one name has expired, was for less than the usual time, and was
 * never renewed. A short lifetime alone proves nothing, because renewals can keep one.
 */
export function endedAsPlanned(all: readonly Statement[], now: number): boolean {
  const [s] = [...all].sort((a, b) => b.issued - a.issued)
  return s !== undefined && s.until <= now && s.issued === s.since && s.until - s.issued < STATEMENT_LIFETIME_USUAL
}
