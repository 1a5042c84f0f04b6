import { pae, Reader, sha256, WireError, type Writer } from '../internal/bytes.js'
import { MINUTE } from '../internal/time.js'

export type Reason =
  | 'malformed'
  | 'unsupported'
  | 'weak_key'
  | 'signature'
  | 'wrong_name'
  | 'expired'
  | 'not_yet_valid'
  | 'no_key'
  | 'bad_seal'
  | 'passphrase'
  | 'wrong_signer'
  | 'key_replaced'
  | 'wrong_body'
  | 'no_salt'

/** The error for a key, key record, session, message or receipt that was refused. */
export class EnvelopeError extends Error {
  override name = 'EnvelopeError'
  constructor(
    readonly reason: Reason,
    detail: string,
  ) {
    super(`${reason}: ${detail}`)
  }
}

export function fail(reason: Reason, detail: string): never {
  throw new EnvelopeError(reason, detail)
}

export const reasonOf = (e: unknown): Reason | undefined => (e instanceof EnvelopeError ? e.reason : undefined)

/** Reads all of `bytes`. */
export function parse<T>(bytes: Buffer, read: (r: Reader) => T): T {
  try {
    const r = new Reader(bytes)
    const v = read(r)
    r.end()
    return v
  } catch (e) {
    throw e instanceof WireError ? new EnvelopeError('malformed', e.message) : e
  }
}

/** Like `parse`, for what a key has opened: whatever is wrong there is a bad seal, unless it is only too new. */
export function parseInside<T>(bytes: Buffer, read: (r: Reader) => T): T {
  try {
    return parse(bytes, read)
  } catch (e) {
    throw e instanceof EnvelopeError && e.reason !== 'unsupported' ? new EnvelopeError('bad_seal', e.message) : e
  }
}

export function readVersion(r: Reader, what: string, known = 1): void {
  const version = r.u8()
  if (version !== known) fail('unsupported', `version ${version} of ${what}`)
}

export const checkName = (s: string): string => (/^[!-~]{1,255}$/.test(s) ? s : fail('malformed', 'invalid name'))
export const readName = (r: Reader): string => checkName(r.bytes8().toString())
export const readMinutes = (r: Reader): number => r.u32() * MINUTE

export function readLabel(r: Reader, label: string): void {
  if (r.bytes8().toString() !== label) fail('malformed', `not a ${label}`)
}

export const withDigest = (w: Writer, label: string): Buffer => w.put(sha256(pae(label, w.done()))).done()

export function readDigest(r: Reader, label: string): void {
  if (!sha256(pae(label, r.before)).equals(r.take(32))) fail('malformed', 'the digest does not match')
}
