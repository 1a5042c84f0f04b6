// What the certificate of a service says about the service's organisation.
import type { X509Certificate } from 'node:crypto'
import { Reader } from '../../internal/bytes.js'
import {
  checkStatement,
  readSignature,
  readSigner,
  readTime,
  readTimes,
  type Signer,
  type Statement,
  speaksFor,
} from './statement.js'

const UNIT_PREFIX = 'org1:'

export interface Membership {
  signer: Signer
  /** When the move to signed names was finished, or 0 until it is. */
  enforced: number
  /** The signed name of the certificate's holder. */
  name?: Statement
}

/** Returns nothing only if the certificate has no membership. It throws if the membership is malformed. */
export function membershipOf(certificate: X509Certificate): Membership | undefined {
  // Unlike the property `subject`, this form is not escaped. A repeated attribute is an array.
  const { OU = [], CN = '' } = certificate.toLegacyObject().subject ?? {}
  const text = [OU]
    .flat()
    .find((unit) => unit.startsWith(UNIT_PREFIX))
    ?.slice(UNIT_PREFIX.length)
  if (text === undefined) return undefined
  try {
    if (!/^[A-Za-z0-9+/]*$/.test(text)) throw new Error('it is not base64')
    const r = new Reader(Buffer.from(text, 'base64'))
    const m: Membership = { enforced: readTime(r), signer: readSigner(r) }
    if (r.left) {
      const name = { ...readTimes(r), key: r.hex(32), signature: readSignature(r) }
      m.name = checkStatement({ ...name, subject: `${CN}`, signer: m.signer })
    }
    r.end()
    return m
  } catch (cause) {
    throw new Error(`the organisation's key is malformed: ${(cause as Error).message}`, { cause })
  }
}

/** Whether the holders of two memberships accept the same names. */
export const sameRules = (a?: Membership, b?: Membership): boolean =>
  a?.signer.key === b?.signer.key && a?.enforced === b?.enforced

/**
 * Returns why a renewed certificate may not have the membership `next`, if there is a reason. Otherwise whoever can
 * renew certificates could become everybody's organisation.
 */
export function whyNotRenewed(present?: Membership, next?: Membership): string | undefined {
  if (!present) return undefined
  if (!next) return "it does not name the organisation's key"
  if (!speaksFor(next.signer, present.signer.key))
    return 'it names another organisation key, which the present one has not signed'
  if (present.enforced && (!next.enforced || next.enforced > present.enforced))
    return 'it would admit unsigned names that the present one refuses'
  return undefined
}
