// Signed receipts, and the consent of a mailbox's owner to sign them. See docs/reference/formats.md.
import { createHash, type Hash, randomBytes } from 'node:crypto'
import { hex, pae, type Reader, sha256, unhex, Writer } from '../internal/bytes.js'
import { DAY } from '../internal/time.js'
import type { Identity } from './identity.js'
import { checkName, fail, parse, readName, readVersion } from './parse.js'
import { type Blocks, formatBlocks, parseBlocks } from './receiptfile.js'
import { type FormerKey, fingerprint, parseLineage } from './statement.js'
import { checkKey, checkSignature } from './suite.js'

const VERSION = 1
const SALT_BYTES = 32
/** The end of the year 9999. */
const TIME_MAX = 253_402_300_799_999n
/** For how long after a key was replaced its receipts count for the successor. Hosts need time to get the new key. */
const FORMER_SIGNS_FOR = DAY

const hashSalt = (salt: Buffer): Buffer => sha256(pae('sealmq/receipt-salt/v1', salt))
const plain = (text: string): string => text.replace(/[-\s]/g, '').toLowerCase()
const consentSigned = (mailbox: string, id: Buffer) => pae('sealmq/receipt-consent/v1', mailbox, id, Buffer.of(VERSION))

/** Returns the owner's statement that its receivers shall sign receipts. They never sign on the word of a node. */
export const signConsent = (owner: Identity, mailbox: string, mailboxId: Buffer): Buffer =>
  Buffer.concat([Buffer.of(VERSION), owner.sign(consentSigned(mailbox, mailboxId))])

/** Whether the key `owner` has made `signed` with `signConsent`. */
export function isConsent(signed: Buffer, owner: Buffer, mailbox: string, mailboxId: Buffer): boolean {
  try {
    checkSignature(owner, consentSigned(mailbox, mailboxId), signed.subarray(1), 'a consent')
    return signed[0] === VERSION
  } catch {
    return false
  }
}

/** The salted hash of a body. Pass the whole body to `update`. */
export class BodyHash {
  bytes = 0
  readonly #hash: Hash

  constructor(readonly salt: Buffer = randomBytes(SALT_BYTES)) {
    this.#hash = createHash('sha256').update(pae('sealmq/receipt-body/v1', salt))
  }

  update(part: Uint8Array): this {
    this.#hash.update(part)
    this.bytes += part.byteLength
    return this
  }

  digest(): Buffer {
    return this.#hash.copy().digest()
  }
}

/** What a receipt says about a message. Ids and keys are hexadecimal. */
export interface ReceiptFacts {
  cluster: string
  /** The mailbox that the message was sent to. */
  mailbox: string
  mailboxId: string
  messageId: string
  sender: string
  senderKey: string
  /** When the recipient acknowledged the message, by its own clock. */
  at: Date
}

function readNumber(r: Reader, max: bigint): number {
  const n = r.u64()
  return n <= max ? Number(n) : fail('malformed', 'a time or a length in the receipt is out of range')
}

/**
 * A recipient's signed statement that it has acknowledged a message with a certain body. A third party can verify it
 * without a cluster. Anyone can sign a receipt under any name, so it proves nothing until `verifySigner` accepts it.
 */
export class SignedReceipt implements ReceiptFacts {
  readonly cluster!: string
  readonly mailbox!: string
  readonly mailboxId!: string
  readonly messageId!: string
  readonly sender!: string
  readonly senderKey!: string
  readonly at!: Date
  /** The name that the signer gives itself. */
  readonly recipient!: string
  readonly recipientKey!: string
  readonly bodyBytes!: number

  readonly #blocks: Blocks
  readonly #bodyHash: Buffer
  /** The time is kept here too, because a `Date` can be changed. */
  readonly #at: number
  /** The keys of the recipient, oldest first. The last one was never replaced, as far as the file says. */
  readonly #keys: FormerKey[]

  /** Signs a receipt. It includes the identity's lineage, so the fingerprints of its former keys verify it too. */
  static sign(identity: Identity, facts: ReceiptFacts, body: BodyHash): SignedReceipt {
    const w = new Writer().u8(VERSION).hex(facts.cluster).hex(facts.mailboxId).hex(facts.messageId)
    w.u64(BigInt(facts.at.getTime())).u64(BigInt(body.bytes)).put(body.digest()).put(hashSalt(body.salt))
    w.hex(facts.senderKey).put(identity.publicKey)
    for (const name of [facts.mailbox, facts.sender, identity.name]) w.bytes8(checkName(name))
    const signed = w.put(identity.sign(pae('sealmq/receipt/v1', w.done()))).done()
    const keys = identity.lineage && Buffer.concat([identity.publicKey, identity.lineage])
    return new SignedReceipt({ signed, salt: body.salt, keys })
  }

  /**
   * Reads a receipt file, and verifies that it is intact. It does not check whose key has signed it. Changes of white
   * space and of the text encoding do not matter, but any other text in the file is an error.
   */
  static parse(file: string | Uint8Array): SignedReceipt {
    return new SignedReceipt(parseBlocks(file))
  }

  private constructor(blocks: Blocks) {
    const { signed, salt, keys } = blocks
    const { bodyHash, saltHash, ...fields } = parse(signed, (r) => {
      readVersion(r, 'a receipt')
      const ids = { cluster: r.hex(16), mailboxId: r.hex(16), messageId: r.hex(16) }
      const numbers = { at: new Date(readNumber(r, TIME_MAX)), bodyBytes: readNumber(r, 2n ** 53n) }
      const hashes = { bodyHash: r.take(32), saltHash: r.take(32) }
      const [senderKey, key] = [r.hex(32), checkKey(r.take(32))]
      const names = { mailbox: readName(r), sender: readName(r), recipient: readName(r) }
      checkSignature(key, pae('sealmq/receipt/v1', r.before), r.take(64), 'a receipt')
      return { ...ids, ...numbers, ...hashes, ...names, senderKey, recipientKey: hex(key) }
    })
    if (salt && (salt.length !== SALT_BYTES || !hashSalt(salt).equals(saltHash)))
      fail('malformed', 'the salt is damaged or belongs to another receipt')
    const current = keys?.subarray(0, 32) ?? unhex(fields.recipientKey)
    const former = keys ? parseLineage(keys.subarray(32), fields.recipient, current) : []
    this.#keys = [...former, { key: current, replaced: Infinity }]
    if (!this.#keys.some(({ key }) => hex(key) === fields.recipientKey))
      fail('malformed', 'the lineage belongs to another identity')
    this.#blocks = blocks
    this.#bodyHash = bodyHash
    this.#at = fields.at.getTime()
    Object.freeze(Object.assign(this, fields))
  }

  /**
   * Throws unless the identity with this fingerprint has signed the receipt. The fingerprint may be that of any key in
   * the receipt's lineage. That of a later key counts only if the receipt is dated at most a day after the signing key
   * was replaced. The `reason` of the error is `wrong_signer`, `key_replaced` or `malformed`.
   */
  verifySigner(expected: string): void {
    if (typeof expected !== 'string' || !/^[a-z2-7]{32}$/.test(plain(expected)))
      fail('malformed', 'a fingerprint must have 32 characters from a to z and 2 to 7')
    const found = this.#keys.findIndex(({ key }) => plain(fingerprint(key)) === plain(expected))
    if (found < 0) fail('wrong_signer', 'another identity has signed the receipt')
    const signer = this.#keys.findIndex(({ key }) => hex(key) === this.recipientKey)
    // Whoever has stolen a former key can sign steps with any time in front of it, so the earliest time counts.
    const replaced = Math.min(...this.#keys.slice(signer).map((k) => k.replaced))
    if (found > signer && this.#at > replaced + FORMER_SIGNS_FOR)
      fail('key_replaced', 'the receipt is dated more than a day after its signing key was replaced')
  }

  /** Rejects unless this is the body that was acknowledged. The `reason` of the error is `wrong_body` or `no_salt`. */
  async verifyBody(body: string | Uint8Array | AsyncIterable<Uint8Array>): Promise<void> {
    const parts = typeof body === 'string' || body instanceof Uint8Array ? [body] : body
    if (!Array.isArray(parts) && !(parts as AsyncIterable<unknown>)?.[Symbol.asyncIterator])
      fail('malformed', 'a body must be a string, bytes or a stream')
    const { salt } = this.#blocks
    const hash = new BodyHash(salt)
    // A stream is read even without a salt. That closes it, and its errors have a listener.
    for await (const part of parts) {
      if (!salt || hash.update(typeof part === 'string' ? Buffer.from(part) : part).bytes > this.bodyBytes) break
    }
    if (!salt) fail('no_salt', 'the receipt cannot be compared with a body')
    if (hash.bytes !== this.bodyBytes || !hash.digest().equals(this.#bodyHash))
      fail('wrong_body', 'the recipient has acknowledged a different body')
  }

  /** Returns a copy that still proves the delivery, but with which nobody can verify or guess the body. */
  withoutSalt(): SignedReceipt {
    return new SignedReceipt({ ...this.#blocks, salt: undefined })
  }

  /** Returns a copy with a newer lineage of the recipient, so that the fingerprint of the key `current` verifies it. */
  withLineage(lineage: Buffer, current: Buffer): SignedReceipt {
    return new SignedReceipt({ ...this.#blocks, keys: Buffer.concat([current, lineage]) })
  }

  /** Returns the receipt as a file in PEM format, which `sealmq receipt verify` reads. Store this as the evidence. */
  toString(): string {
    return formatBlocks(this.#blocks)
  }

  toJSON(): string {
    return this.toString()
  }
}
