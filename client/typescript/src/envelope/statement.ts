// What identities say about themselves: that a key has a name, and which keys it has followed.
import { hex, isZero, pae, sha256, times } from '../internal/bytes.js'
import { DAY, MINUTE } from '../internal/time.js'
import { fail, parse, readMinutes, readName, readVersion } from './parse.js'
import { checkKey, checkSignature } from './suite.js'

/** How far two correct clocks may differ. */
export const CLOCK_SKEW = 5 * MINUTE
export const VALIDITY_MAX = 30 * DAY
export const STEPS_MAX = 8

/** Proves that a key claims a name. Whether the name belongs to it is for the pins to say. */
export interface Statement {
  notBefore: number
  notAfter: number
  key: Buffer
  name: string
}

/** Checks the signature, but not the window. */
export function parseStatement(bytes: Buffer): Statement {
  return parse(bytes, (r) => {
    readVersion(r, 'a statement')
    const flags = r.u16()
    if (flags > 1) fail('unsupported', 'flags of a statement')
    const s = { notBefore: readMinutes(r), notAfter: readMinutes(r), key: checkKey(r.take(32)), name: readName(r) }
    if (s.notAfter <= s.notBefore || s.notAfter - s.notBefore > VALIDITY_MAX) fail('malformed', 'window of a statement')
    const patterns = times(r.count(16), () => readName(r))
    if (isZero(r.take(8)) !== !flags || (!flags && patterns.length)) fail('malformed', 'signer of a statement')
    if (flags) fail('unsupported', 'a statement that an organisation has signed')
    checkSignature(s.key, pae('sealmq/identity-statement/v1', r.before), r.take(64), 'a statement')
    return s
  })
}

export function checkWindow(s: Statement, now: number): void {
  if (now < s.notBefore - CLOCK_SKEW) fail('not_yet_valid', 'a statement')
  if (now > s.notAfter + CLOCK_SKEW) fail('expired', 'a statement')
}

/** A key that has signed its successor, and when. */
export interface FormerKey {
  key: Buffer
  replaced: number
}

/** Returns the keys that have led to this one, the oldest first. */
export function parseLineage(bytes: Buffer, name: string, key: Buffer): FormerKey[] {
  return parse(bytes, (r) => {
    readVersion(r, 'a lineage')
    if (readName(r) !== name) fail('wrong_name', 'the lineage of another name')
    const former: FormerKey[] = []
    let last: Buffer | undefined
    for (let n = r.count(STEPS_MAX); n > 0; n--) {
      const [from, to, minute] = [r.take(32), r.take(32), r.take(4)]
      former.push({ key: from, replaced: minute.readUInt32BE() * MINUTE })
      if ((last && !last.equals(from)) || former.some((f) => f.key.equals(to))) fail('malformed', 'steps of a lineage')
      const signed = pae('sealmq/successor/v1', name, from, to, minute)
      for (const signer of [from, to]) checkSignature(signer, signed, r.take(64), 'a lineage')
      last = to
    }
    return last?.equals(key) ? former : fail('malformed', 'the lineage of another key')
  })
}

/** An identity key in the form that people compare. */
export function fingerprint(key: Buffer): string {
  const digits = BigInt('0x' + hex(sha256(pae('sealmq/fingerprint/v1', key)).subarray(0, 20))).toString(32)
  const base32 = digits.padStart(32, '0').replace(/./g, (d) => 'abcdefghijklmnopqrstuvwxyz234567'[parseInt(d, 32)])
  return base32.replace(/.{4}(?!$)/g, '$&-')
}
