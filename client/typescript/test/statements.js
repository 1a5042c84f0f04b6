// Statements of an organisation for the shared vectors, in which keys are letters.
import { createPrivateKey, createPublicKey, generateKeyPairSync, sign } from 'node:crypto'
import { pae, Writer } from '../dist/internal/bytes.js'

const pairs = {}
const pairOf = (letter) => (pairs[letter] ??= generateKeyPairSync('ed25519'))

/** Lets a letter stand for the private key in a PEM text. */
export function setKey(letter, pem) {
  pairs[letter] = { privateKey: createPrivateKey(pem), publicKey: createPublicKey(pem) }
}

export const keyOf = (letter) =>
  pairOf(letter).publicKey.export({ type: 'spki', format: 'der' }).subarray(-32).toString('hex')

/** Returns a signed name if there is a key, as a letter or in hexadecimal, and otherwise a title. */
export function encodeStatement({ subject, key, resource, since, issued = since, until, ended, signer = 'O' }) {
  const w = new Writer().u8(1).u8(key ? 1 : 2)
  w.varint(BigInt(since)).varint(BigInt(issued)).varint(BigInt(until)).bytes8(subject)
  if (key) w.hex(key.length === 1 ? keyOf(key) : key)
  else w.bytes8(resource)
  const body = Buffer.from(w.hex(keyOf(signer)).bytes8('').done())
  const signature = sign(null, pae('sealmq/org-statement/v1', body), pairOf(signer).privateKey)
  const past = ended ? [new Writer().u8(0x80).varint(BigInt(ended)).done()] : []
  return Buffer.concat([...past, body, signature])
}
