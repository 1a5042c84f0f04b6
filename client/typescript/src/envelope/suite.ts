// Suite 1: AES-256-GCM, Ed25519, and HPKE (RFC 9180, base mode, export only) with X-Wing and HKDF-SHA256.
import {
  createCipheriv,
  createDecipheriv,
  createHmac,
  createPrivateKey,
  createPublicKey,
  createSecretKey,
  type KeyObject,
  randomBytes,
  verify,
} from 'node:crypto'
import { EMPTY, hex, unhex, Writer } from '../internal/bytes.js'
import { fail } from './parse.js'
import { decapsulateSecret, encapsulateSecret } from './xwing.js'

export { ENC_BYTES, PUBLIC_KEY_BYTES, publicKeyOf } from './xwing.js'

export const SUITE = 1

// Drawing many nonces costs hardly more than drawing one. Each session has its own supply.
export function* nonces(): Generator<Buffer, never> {
  for (let n = 1; ; n = Math.min(2 * n, 64)) {
    const drawn = randomBytes(12 * n)
    for (let at = 0; at < drawn.length; at += 12) yield drawn.subarray(at, at + 12)
  }
}

/** Returns nonce, ciphertext and tag. */
export function seal(key: KeyObject, plain: Buffer, aad: Buffer, nonce: Buffer = randomBytes(12)): Buffer {
  const cipher = createCipheriv('aes-256-gcm', key, nonce).setAAD(aad)
  return Buffer.concat([nonce, cipher.update(plain), cipher.final(), cipher.getAuthTag()])
}

export function unseal(key: KeyObject, sealed: Buffer, aad: Buffer): Buffer {
  if (sealed.length < 28) fail('bad_seal', 'the ciphertext is too short')
  const cipher = createDecipheriv('aes-256-gcm', key, sealed.subarray(0, 12), { authTagLength: 16 })
  const plain = cipher.setAAD(aad).setAuthTag(sealed.subarray(-16)).update(sealed.subarray(12, -16))
  try {
    cipher.final()
  } catch {
    fail('bad_seal', 'the key is wrong, or the data was modified')
  }
  return plain
}

const PKCS8 = unhex('302e020100300506032b657004220420')
export const signingKey = (seed: Buffer): KeyObject =>
  createPrivateKey({ key: Buffer.concat([PKCS8, seed]), format: 'der', type: 'pkcs8' })

export function checkSignature(key: Buffer, signed: Buffer, signature: Buffer, what: string): void {
  const publicKey = createPublicKey({
    key: { kty: 'OKP', crv: 'Ed25519', x: key.toString('base64url') },
    format: 'jwk',
  })
  if (!verify(null, signed, publicKey, signature)) fail('signature', `the signature of ${what} is invalid`)
}

/** The y coordinates of the points of small order, little-endian. Anybody can sign for these. */
const SMALL_ORDER = new Set([
  ...['00', '01'].map((low) => low + '00'.repeat(31)),
  ...['ec', 'ed', 'ee'].map((low) => low + 'ff'.repeat(30) + '7f'),
  '26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc05',
  'c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac037a',
])

export function checkKey(key: Buffer): Buffer {
  const y = Buffer.from(key)
  y[31] &= 0x7f
  return SMALL_ORDER.has(hex(y)) ? fail('weak_key', 'the key has small order') : key
}

export type Exporter = (context: Buffer) => KeyObject
const EXPORT_ONLY = 0xffff

function exporter(shared: Uint8Array, info: Buffer, aead: number): Exporter {
  const suite = new Writer().put(Buffer.from('HPKE-v1HPKE')).u16(0x647a).u16(1).u16(aead).done()
  const hmac = (key: Uint8Array, ...parts: (Buffer | string)[]) =>
    parts.reduce((h, part) => h.update(part), createHmac('sha256', key)).digest()
  const extract = (salt: Uint8Array, label: string, ikm: Buffer) => hmac(salt, suite, label, ikm)
  // All that is derived has 32 bytes, which is one block.
  const expand = (key: Buffer, label: string, data: Buffer) =>
    hmac(key, Buffer.of(0, 32), suite, label, data, Buffer.of(1))
  const schedule = Buffer.concat([
    Buffer.of(0),
    extract(EMPTY, 'psk_id_hash', EMPTY),
    extract(EMPTY, 'info_hash', info),
  ])
  const secret = expand(extract(shared, 'secret', EMPTY), 'exp', schedule)
  return (context) => createSecretKey(expand(secret, 'sec', context))
}

export function encapsulate(publicKey: Buffer, info: Buffer): [enc: Buffer, Exporter] {
  try {
    const { enc, secret } = encapsulateSecret(publicKey)
    return [enc, exporter(secret, info, EXPORT_ONLY)]
  } catch {
    fail('malformed', 'invalid public key in an epoch')
  }
}

export function decapsulate(seed: Buffer, enc: Buffer, info: Buffer, aead = EXPORT_ONLY): Exporter {
  try {
    return exporter(decapsulateSecret(seed, enc), info, aead)
  } catch {
    fail('bad_seal', 'key agreement failed')
  }
}
