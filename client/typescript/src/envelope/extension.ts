// Extensions: an owner's signed permission to seal to a key record for longer than 30 days.
import { pae, Writer } from '../internal/bytes.js'
import { minutes } from '../internal/time.js'
import type { Identity } from './identity.js'
import { fail, parse, readMinutes, readVersion } from './parse.js'
import { type KeyRecord, LIFE_MAX } from './record.js'
import { VALIDITY_MAX } from './statement.js'
import { checkSignature } from './suite.js'

const LABEL = 'sealmq/key-extension/v1'

/** Returns when the owner has signed a key record. */
export const signedAt = (record: KeyRecord): number => record.notAfter - VALIDITY_MAX

/** Signs that senders may use a key record for `lasts` ms after it was signed. The record itself does not change. */
export function signExtension(owner: Identity, record: KeyRecord, lasts: number): Buffer {
  if (!(lasts > VALIDITY_MAX && lasts <= LIFE_MAX))
    fail('malformed', 'an extension must last for more than 30 days, and for at most 400 days')
  const until = minutes(signedAt(record) + lasts)
  const w = new Writer().u8(1).u32(until).put(record.hash)
  return w.put(owner.sign(pae(LABEL, record.mailboxId, w.done()))).done()
}

/** Verifies that a key has signed the extension of some key record of a mailbox. `record` is that record's hash. */
export function parseExtension(bytes: Buffer, owner: Buffer, mailboxId: Buffer): { until: number; record: Buffer } {
  return parse(bytes, (r) => {
    readVersion(r, 'an extension')
    const extension = { until: readMinutes(r), record: r.take(32) }
    checkSignature(owner, pae(LABEL, mailboxId, r.before), r.take(64), 'an extension')
    return extension
  })
}

/** Verifies the extension of this very record, and returns a record that sessions can use for that long. */
export function extendRecord(record: KeyRecord, bytes: Buffer): KeyRecord {
  const { until, record: hash } = parseExtension(bytes, record.owner.key, record.mailboxId)
  if (!hash.equals(record.hash)) fail('malformed', 'the extension belongs to another key record')
  if (until - signedAt(record) > LIFE_MAX) fail('malformed', 'the extension lasts for more than 400 days')
  return { ...record, extendedUntil: until }
}
