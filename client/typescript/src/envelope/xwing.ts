// X-Wing, which combines ML-KEM-768 and X25519. Node.js offers the two halves in a stable and synchronous form, but not
// the combination. A public key and a ciphertext each consist of the ML-KEM part and an X25519 public key.
import {
  createHash,
  createPrivateKey,
  createPublicKey,
  decapsulate,
  diffieHellman,
  encapsulate,
  hash,
  type KeyObject,
  randomBytes,
} from 'node:crypto'
import { unhex } from '../internal/bytes.js'

export const PUBLIC_KEY_BYTES = 1216
export const ENC_BYTES = 1120

const LABEL = Buffer.from('\\.//^\\')
const X25519_BYTES = 32

/** The DER prefixes that turn raw keys into PKCS #8 and into a SubjectPublicKeyInfo. */
type Prefixes = { pkcs8: Buffer; spki: Buffer }
const ML_KEM: Prefixes = {
  pkcs8: unhex('3054020100300b060960864801650304040204428040'),
  spki: unhex('308204b2300b0609608648016503040402038204a100'),
}
const X25519: Prefixes = { pkcs8: unhex('302e020100300506032b656e04220420'), spki: unhex('302a300506032b656e032100') }

const importPrivate = ({ pkcs8 }: Prefixes, raw: Buffer): KeyObject =>
  createPrivateKey({ key: Buffer.concat([pkcs8, raw]), format: 'der', type: 'pkcs8' })

const importPublic = ({ spki }: Prefixes, raw: Buffer): KeyObject =>
  createPublicKey({ key: Buffer.concat([spki, raw]), format: 'der', type: 'spki' })

const exportPublic = ({ spki }: Prefixes, privateKey: KeyObject): Buffer =>
  createPublicKey(privateKey).export({ format: 'der', type: 'spki' }).subarray(spki.length)

function split(both: Buffer, length: number): [mlKem: Buffer, x25519: Buffer] {
  if (both.length !== length) throw new RangeError(`X-Wing needs ${length} bytes`)
  return [both.subarray(0, -X25519_BYTES), both.subarray(-X25519_BYTES)]
}

function expandSeed(seed: Buffer): [mlKem: KeyObject, x25519: KeyObject] {
  const expanded = createHash('shake256', { outputLength: 96 }).update(seed).digest()
  return [importPrivate(ML_KEM, expanded.subarray(0, 64)), importPrivate(X25519, expanded.subarray(64))]
}

const combine = (mlKemSecret: Buffer, x25519Secret: Buffer, ephemeral: Buffer, recipient: Buffer): Buffer =>
  hash('sha3-256', Buffer.concat([mlKemSecret, x25519Secret, ephemeral, recipient, LABEL]), 'buffer')

export function publicKeyOf(seed: Buffer): Buffer {
  const [mlKem, x25519] = expandSeed(seed)
  return Buffer.concat([exportPublic(ML_KEM, mlKem), exportPublic(X25519, x25519)])
}

/** Throws if the length is wrong, the ML-KEM key is not canonical, or the X25519 key has small order. */
export function encapsulateSecret(publicKey: Buffer): { enc: Buffer; secret: Buffer } {
  const [mlKem, recipient] = split(publicKey, PUBLIC_KEY_BYTES)
  const { ciphertext, sharedKey } = encapsulate(importPublic(ML_KEM, mlKem))
  const privateKey = importPrivate(X25519, randomBytes(X25519_BYTES))
  const ephemeral = exportPublic(X25519, privateKey)
  const agreed = diffieHellman({ privateKey, publicKey: importPublic(X25519, recipient) })
  return { enc: Buffer.concat([ciphertext, ephemeral]), secret: combine(sharedKey, agreed, ephemeral, recipient) }
}

/** Throws if `enc` has the wrong length, or if its X25519 key has small order. */
export function decapsulateSecret(seed: Buffer, enc: Buffer): Buffer {
  const [mlKem, privateKey] = expandSeed(seed)
  const [ciphertext, ephemeral] = split(enc, ENC_BYTES)
  const agreed = diffieHellman({ privateKey, publicKey: importPublic(X25519, ephemeral) })
  return combine(decapsulate(mlKem, ciphertext), agreed, ephemeral, exportPublic(X25519, privateKey))
}
