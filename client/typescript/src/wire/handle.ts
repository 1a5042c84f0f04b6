// The text by which people and programs name one leased message.
import { refuse, WireError, Writer } from '../internal/bytes.js'
import { decode, encode, fixed, mailbox, struct, u64, type Value, varint } from './codec.js'

const fields = struct({ incarnation: u64(), mailbox, lease: fixed(8), seq: varint(1n) })
export type Handle = Value<typeof fields>

export function formatHandle(handle: Handle): string {
  const b = encode(fields, handle)
  return 'h1.' + new Writer().put(b).u32(crc32c(b)).done().toString('base64url')
}

/** The result does not include the digest of the message, with which the text may end. */
export function parseHandle(text: string): Handle {
  const short = text.replace(/\.[\w-]{16}$/, '')
  try {
    const handle = decode(fields, Buffer.from(short.slice(3), 'base64url').subarray(0, -4))
    if (formatHandle(handle) === short) return handle
  } catch (e) {
    if (!(e instanceof WireError)) throw e
  }
  return refuse('handle')
}

function crc32c(b: Buffer): number {
  let c = ~0
  for (const x of b) {
    c ^= x
    for (let i = 0; i < 8; i++) c = c & 1 ? (c >>> 1) ^ 0x82f63b78 : c >>> 1
  }
  return ~c >>> 0
}
