import {
  argon2,
  createHmac,
  createPublicKey,
  createSecretKey,
  hkdfSync,
  type KeyObject,
  randomBytes,
  sign,
} from 'node:crypto'
import { promisify } from 'node:util'
import { isZero, pae, Writer } from '../internal/bytes.js'
import { decode, passphraseForms } from '../internal/text.js'
import { DAY, MINUTE, minutes } from '../internal/time.js'
import type { BodyDigest } from './digest.js'
import { checkName, fail, parse, readDigest, readLabel, readMinutes, readName, readVersion } from './parse.js'
import { parseLineage, STEPS_MAX } from './statement.js'
import { seal, signingKey, unseal } from './suite.js'

const LABEL = 'sealmq identity private key'
const SEALED = 2
const STEP_BYTES = 32 + 32 + 4 + 2 * 64
/** The longest time for which a mailbox remembers keyed ids. */
const FORMER_DEDUP_FOR = 7 * DAY

/** A service's name and signing key. Printing an identity reveals no secret. */
export class Identity {
  readonly publicKey: Buffer
  readonly #key: KeyObject
  readonly #dedup: KeyObject
  readonly #keyrings: KeyObject
  #former?: { dedup: KeyObject; until: number; lineage: Buffer }

  constructor(
    readonly name: string,
    seed: Buffer = randomBytes(32),
  ) {
    checkName(name)
    if (seed.length !== 32 || isZero(seed)) fail('malformed', 'invalid identity seed')
    const derive = (label: string) => createSecretKey(Buffer.from(hkdfSync('sha256', seed, '', pae(label), 32)))
    this.#key = signingKey(seed)
    this.#dedup = derive('sealmq/dedup-key/v1')
    this.#keyrings = derive('sealmq/kept-keys-key/v1')
    this.publicKey = createPublicKey(this.#key).export({ format: 'der', type: 'spki' }).subarray(-32)
  }

  /** Reads an identity.key that has no passphrase. */
  static parse(bytes: Buffer): Identity {
    return parse(bytes, (r) => {
      readVersion(r, 'an identity')
      readLabel(r, LABEL)
      const [name, seed] = [readName(r), r.take(32)]
      readDigest(r, 'sealmq/identity-file/v1')
      return new Identity(name, seed)
    })
  }

  /** Reads an identity.key, and calls `passphrase` if the file is protected by one. */
  static async open(bytes: Buffer, passphrase: () => Buffer): Promise<Identity> {
    if (bytes[0] !== SEALED) return Identity.parse(bytes)
    const { name, key, m, t, p, salt, clear, sealed } = parse(bytes, (r) => {
      readVersion(r, 'an identity', SEALED)
      readLabel(r, LABEL)
      const head = { name: readName(r), key: r.take(32), m: r.u32(), t: r.u32(), p: r.u8(), salt: r.take(16) }
      return { ...head, clear: r.before, sealed: r.take(60) }
    })
    if (p < 1 || p > 16 || t < 1 || t > 32 || m < 8 * p || m > 2 ** 20) fail('malformed', 'invalid Argon2 parameters')
    const parameters = { nonce: salt, memory: m, passes: t, parallelism: p, tagLength: 32 }
    const given = passphrase()
    for (const form of passphraseForms(given)) {
      const stretched = await promisify(argon2)('argon2id', { message: form, ...parameters })
      let seed
      try {
        seed = unseal(createSecretKey(stretched), sealed, pae('sealmq/identity-file-sealed/v1', clear))
      } catch {
        continue
      }
      const identity = new Identity(name, seed)
      return identity.publicKey.equals(key)
        ? identity
        : fail('malformed', 'the public key does not match the private key')
    }
    const cause = decode(given) === undefined ? 'is not UTF-8 text' : 'is wrong'
    return fail('passphrase', `the passphrase ${cause}, or the file is damaged`)
  }

  /** Loads the contents of identity.former. A file that belongs to another key is ignored. */
  readFormer(bytes: Buffer): void {
    const [key, sealed] = parse(bytes, (r) => {
      readVersion(r, 'former keys')
      return [r.take(32), r.take(r.left)]
    })
    if (!key.equals(this.publicKey)) return
    const former = parse(unseal(this.#keyrings, sealed, pae('sealmq/former-keys/v1')), (r) => ({
      dedup: createSecretKey(r.take(32)),
      until: readMinutes(r),
      lineage: Buffer.from(r.take(r.left)),
    }))
    parseLineage(former.lineage, this.name, key)
    this.#former = former
  }

  /** Makes this key the successor of another with its name. Both sign the change, which is dated `at`. */
  succeed(old: Identity, at: number): void {
    const [from, to, minute] = [old.publicKey, this.publicKey, new Writer().u32(minutes(at)).done()]
    const signed = pae('sealmq/successor/v1', this.name, from, to, minute)
    const earlier = old.lineage?.subarray(3 + Buffer.byteLength(this.name)) ?? Buffer.alloc(0)
    const all = Buffer.concat([earlier, from, to, minute, old.sign(signed), this.sign(signed)])
    const steps = all.subarray(-STEPS_MAX * STEP_BYTES)
    const count = steps.length / STEP_BYTES
    const lineage = new Writer().u8(1).bytes8(this.name).u8(count).put(steps).done()
    this.#former = { lineage, dedup: old.#dedupAt(at), until: (minutes(at) + 1) * MINUTE + FORMER_DEDUP_FOR }
  }

  /** The chain of signatures from the identity's former keys to this key, if it was rekeyed. */
  get lineage(): Buffer | undefined {
    return this.#former?.lineage
  }

  sign(signed: Buffer): Buffer {
    return sign(null, signed, this.#key)
  }

  /** Returns a signed statement that this key has this name. It can be valid for at most 30 days. */
  statement(notBefore: number, notAfter: number): Buffer {
    const w = new Writer().u8(1).u16(0).u32(minutes(notBefore)).u32(minutes(notAfter))
    w.put(this.publicKey).bytes8(this.name).u8(0).zeros(8)
    return w.put(this.sign(pae('sealmq/identity-statement/v1', w.done()))).done()
  }

  /** Returns the id and the body tag of a message that has an idempotency key. */
  keyed(mailboxId: Buffer, key: string, body: Buffer, now = Date.now()): { id: Buffer; tag: Buffer } {
    const id = this.#mac(pae('sealmq/keyed-id/v1', mailboxId, key), now)
    return { id, tag: this.bodyTag(mailboxId, id, body, now) }
  }

  /** Returns the tag that identifies a body under a message id. */
  bodyTag(mailboxId: Buffer, id: Buffer, body: Buffer, now = Date.now()): Buffer {
    return this.#mac(pae('sealmq/body-tag/v1', mailboxId, id, body), now)
  }

  /** Returns the inbox tag of a body in pieces. If it could be a message's own, that is its body tag. */
  inboxTag(mailboxId: Buffer, id: Buffer, body: BodyDigest, now = Date.now()): Buffer {
    const { bytes, isHash } = body.read()
    if (!isHash) return this.bodyTag(mailboxId, id, bytes, now)
    return this.#mac(pae('sealmq/large-body-tag/v1', mailboxId, id, bytes), now)
  }

  #dedupAt(now: number): KeyObject {
    return this.#former && now < this.#former.until ? this.#former.dedup : this.#dedup
  }

  #mac(input: Buffer, now: number): Buffer {
    return createHmac('sha256', this.#dedupAt(now)).update(input).digest().subarray(0, 16)
  }

  /** Seals the private keys of a mailbox so that only this identity can open them. */
  sealKeyring(mailboxId: Buffer, keyring: Buffer): Buffer {
    return Buffer.concat([Buffer.of(1), seal(this.#keyrings, keyring, this.#keyringAAD(mailboxId))])
  }

  openKeyring(mailboxId: Buffer, sealed: Buffer): Buffer {
    return parse(sealed, (r) => {
      readVersion(r, 'a sealed keyring')
      return unseal(this.#keyrings, r.take(r.left), this.#keyringAAD(mailboxId))
    })
  }

  #keyringAAD(mailboxId: Buffer): Buffer {
    return pae('sealmq/kept-keys/v1', mailboxId, this.publicKey)
  }
}
