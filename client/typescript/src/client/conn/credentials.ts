// The client's certificate, and the authorities that it trusts.
import { X509Certificate } from 'node:crypto'
import { realpathSync, statSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { createSecureContext, type SecureContext } from 'node:tls'
import { DAY } from '../../internal/time.js'
import { SealMQError } from '../error.js'
import { replace, stamp } from '../files/disk.js'
import { type Membership, membershipOf, sameRules, whyNotRenewed } from '../org/membership.js'
import { type Pem, pemFile } from './pem.js'

/** The client accepts no key exchange without ML-KEM. */
const HYBRID = 'X25519MLKEM768:SecP256r1MLKEM768'
const CERTIFICATES = /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g
const CLIENT_AUTH = '1.3.6.1.5.5.7.3.2'

/** Reads its sources again whenever one has changed. If they are not valid then, the old ones stay in use. */
export class Credentials {
  /** Counts the certificates that had other rules for signed names than the one before. */
  rulesRevision = 0
  /** Must succeed before a renewal gives the client its first organisation. */
  beforeJoining?: () => Promise<void>
  readonly #sources: { ca: Pem; cert: Pem; key: Pem }
  #stamp = ''
  #checkedInTurn = false
  /** Whether the certificate in use is a renewal that the next process will not start with. */
  #unsaved = false
  #current?: { secure: SecureContext; leaf: X509Certificate; authorities: X509Certificate[]; membership?: Membership }

  static inDirectory(ca: Pem, dir: string): Credentials {
    const cert = join(dir, 'client.crt')
    if (!stamp(cert)) {
      const hint =
        "Ask the holder of the cluster's CA to sign this identity's certificate request: sealmq id sign FILE. " +
          'Then save the certificate at that path'
      throw new SealMQError('config', `the client certificate ${cert} does not exist`, { hint })
    }
    return new Credentials(ca, pemFile(cert), pemFile(join(dir, 'client.key'), true))
  }

  constructor(ca: Pem, cert: Pem, key: Pem) {
    this.#sources = { ca, cert, key }
    this.#get()
  }

  #get() {
    const { ca, cert, key } = this.#sources
    try {
      const now = [ca.stamp(), cert.stamp(), key.stamp()].join()
      if (now !== this.#stamp) this.#use(cert.read())
      this.#stamp = now
    } catch (cause) {
      if (!this.#current) throw new SealMQError('config', `the certificate ${cert.name} cannot be used`, { cause })
    }
    return this.#current!
  }

  #use(cert: string): void {
    const ca = this.#sources.ca.read().match(CERTIFICATES)
    if (!ca) throw new Error(`the CA ${this.#sources.ca.name} contains no PEM certificate`)
    const key = this.#sources.key.read()
    const leaf = new X509Certificate(cert)
    const before = this.#current?.membership
    this.#current = {
      secure: createSecureContext({
        ca,
        cert,
        key,
        minVersion: 'TLSv1.3',
        ecdhCurve: HYBRID,
      }),
      leaf,
      authorities: ca.map((pem) => new X509Certificate(pem)),
      membership: membershipOf(leaf),
    }
    this.#unsaved = false
    if (!sameRules(before, this.#current.membership)) this.rulesRevision++
  }

  get secure(): SecureContext {
    return this.#get().secure
  }
  /** A publisher needs it for each copy, so it looks at the sources only once in a turn of the event loop. */
  get membership(): Membership | undefined {
    if (!this.#checkedInTurn) {
      this.#get()
      this.#checkedInTurn = true
      setImmediate(() => (this.#checkedInTurn = false))
    }
    return this.#current!.membership
  }
  /** The error for a service without an organisation, which could only take a node's word for a key. */
  get missingOrganisation(): SealMQError | undefined {
    if (this.membership || this.principal.includes('/')) return undefined // Operators have no mail.
    return new SealMQError('config', 'the client certificate names no organisation, so no name can be verified', {
      hint: 'Run this where the CAs are, and follow what it prints: sealmq org init. Stored messages wait meanwhile',
    })
  }
  /** The name that grants refer to. */
  get principal(): string {
    const { subjectAltName = '' } = this.#get().leaf
    const [, role, id = ''] = /URI:spiffe:\/\/[^/]+\/([^/]+)\/([^\s,]+)/.exec(subjectAltName) ?? []
    return !role || role === 'svc' ? id : `${role}/${id}`
  }
  /** When the CA has let a new identity key replace a lost one, or 0. */
  get identityReplacedAt(): number {
    const [, text = ''] = /OU=identity1:([\w/+\\]+)/.exec(this.#get().leaf.subject) ?? []
    const bytes = Buffer.from(text.replaceAll('\\', ''), 'base64')
    return bytes.length === 32 + 8 ? Number(bytes.readBigUInt64BE(32)) : 0
  }
  get ends(): number {
    return Date.parse(this.#get().leaf.validTo)
  }

  /** It is time to renew a certificate in the last third of its life, but no earlier than 60 days before its end. */
  get endsSoon(): boolean {
    return this.ends - Date.now() < Math.min(60 * DAY, (this.ends - Date.parse(this.#get().leaf.validFrom)) / 3)
  }

  /**
   * Puts a certificate into use if a trusted authority has made it for the same key and name, it ends later, and it
   * does not loosen the rules for signed names.
   */
  async renew(der: Buffer, authority?: Uint8Array): Promise<boolean> {
    const { leaf, membership } = this.#get()
    const next = new X509Certificate(der)
    if (Date.parse(next.validTo) <= Math.max(this.ends, Date.now()) || Date.parse(next.validFrom) > Date.now())
      return false
    if (!this.#renewers(authority).some((ca) => next.checkIssued(ca) && next.verify(ca.publicKey)))
      throw new Error('the certificate was issued by another CA')
    if (!next.publicKey.equals(leaf.publicKey) || next.subjectAltName !== leaf.subjectAltName)
      throw new Error('the certificate is for another key or name')
    if (!next.keyUsage?.includes(CLIENT_AUTH)) throw new Error('the certificate is not a client certificate')
    const refusal = whyNotRenewed(membership, membershipOf(next))
    if (refusal) throw new Error(`${refusal}; if that is intended, copy the certificate to this host`)
    if (!membership && membershipOf(next)) {
      await this.beforeJoining?.()
      if (this.#get().leaf !== leaf) return this.renew(der, authority)
    }
    this.#use(next.toString())
    this.#unsaved = true
    return true
  }

  /**
   * The CAs that may renew the certificate. A context names only the client CA. For an operator, the CA that a node
   * offers counts if it has signed the present certificate, and a new one counts if it is in operator-ca.crt.
   */
  #renewers(offered?: Uint8Array): X509Certificate[] {
    const { leaf, authorities } = this.#get()
    if (!this.principal.includes('/')) return authorities
    const same = (offered ? [new X509Certificate(offered)] : []).filter(
      ({ publicKey }) => publicKey.asymmetricKeyDetails?.namedCurve === 'prime256v1' && leaf.verify(publicKey),
    )
    if (!this.#sources.cert.path) return same
    const dir = dirname(this.#sources.cert.path)
    const file = pemFile(join(basename(dirname(dir)) === 'id' ? dirname(dirname(dir)) : dir, 'operator-ca.crt'))
    const listed = (file.stamp() && file.read().match(CERTIFICATES)) || []
    return [...same, ...listed.map((pem) => new X509Certificate(pem))]
  }

  /** The options that tell a node that the certificate is only in memory, if it is. */
  flagUnsaved(tag: number): { tag: number; value: Buffer }[] {
    return this.#unsaved ? [{ tag, value: Buffer.alloc(0) }] : []
  }

  /** Writes the certificate that is in use over the old file. Resolves with whether there is one. */
  async save(): Promise<boolean> {
    if (!this.#sources.cert.path) return false
    const path = realpathSync(this.#sources.cert.path)
    replace(path, this.#get().leaf.toString(), { locked: false, mode: statSync(path).mode & 0o777 })
    this.#unsaved = false
    return true
  }
}
