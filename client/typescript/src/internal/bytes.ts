// The bounds-checked reader, the writer, and PAE: what every format is made of.
import { createHash } from 'node:crypto'

/**
 * The error for bytes or values that a format does not allow. `reason` is one of the reasons in the protocol's test
 * vectors.
 */
export class WireError extends Error {
  override name = 'WireError'
  constructor(
    readonly reason: string,
    detail?: string,
  ) {
    super(detail ? `${reason}: ${detail}` : reason)
  }
}

export function refuse(reason: string, detail?: string): never {
  throw new WireError(reason, detail)
}

export const EMPTY: Buffer = Buffer.alloc(0)

/** Reads from front to back. The buffers that it returns share their memory with `bytes`. */
export class Reader {
  at = 0
  constructor(readonly bytes: Buffer) {}

  get left(): number {
    return this.bytes.length - this.at
  }
  /** All that has been read so far. */
  get before(): Buffer {
    return this.bytes.subarray(0, this.at)
  }

  #skip(n: number): number {
    if (n < 0 || n > this.left) refuse('short')
    return (this.at += n) - n
  }
  take(n: number): Buffer {
    return this.bytes.subarray(this.#skip(n), this.at)
  }
  hex(n: number): string {
    return this.take(n).toString('hex')
  }
  u8(): number {
    return this.bytes[this.#skip(1)]
  }
  u16(): number {
    return this.bytes.readUInt16BE(this.#skip(2))
  }
  u32(): number {
    return this.bytes.readUInt32BE(this.#skip(4))
  }
  u64(): bigint {
    return this.bytes.readBigUInt64BE(this.#skip(8))
  }
  bytes8(): Buffer {
    return this.take(this.u8())
  }

  varint(): bigint {
    let v = 0n
    for (let shift = 0n; ; shift += 7n) {
      const b = this.u8()
      if ((shift === 63n && b > 1) || (shift > 0n && b === 0)) refuse('varint')
      v |= BigInt(b & 0x7f) << shift
      if (b < 0x80) return v
    }
  }

  /** A varint that says how many bytes or items follow. */
  count(max: number): number {
    const n = this.bytes[this.at] < 0x80 ? this.u8() : this.varint()
    return n > max ? refuse('limit', `${n} is more than ${max}`) : Number(n)
  }

  end(): void {
    if (this.left) refuse('trailing')
  }
}

export class Writer {
  length = 0
  #bytes: Buffer
  constructor(room = 128) {
    this.#bytes = Buffer.allocUnsafe(room)
  }

  #room(n: number): Buffer {
    if (this.length + n > this.#bytes.length) {
      const larger = Buffer.allocUnsafe(2 * (this.length + n))
      this.#bytes.copy(larger, 0, 0, this.length)
      this.#bytes = larger
    }
    return this.#bytes
  }
  put(b: Uint8Array): this {
    this.#room(b.length).set(b, this.length)
    this.length += b.length
    return this
  }
  zeros(n: number): this {
    this.#room(n).fill(0, this.length, (this.length += n))
    return this
  }
  hex(digits: string): this {
    return this.put(unhex(digits))
  }
  u8(v: number): this {
    this.length = this.#room(1).writeUInt8(v, this.length)
    return this
  }
  u16(v: number): this {
    this.length = this.#room(2).writeUInt16BE(v, this.length)
    return this
  }
  u32(v: number): this {
    this.length = this.#room(4).writeUInt32BE(v, this.length)
    return this
  }
  u64(v: bigint): this {
    this.length = this.#room(8).writeBigUInt64BE(v, this.length)
    return this
  }
  bytes8(v: Uint8Array | string): this {
    const b = bytesOf(v)
    return this.u8(b.length).put(b)
  }
  bytes(v: Uint8Array | string): this {
    const b = bytesOf(v)
    return this.count(b.length).put(b)
  }
  varint(v: bigint): this {
    for (; v > 0x7fn; v >>= 7n) this.u8(Number(v & 0x7fn) | 0x80)
    return this.u8(Number(v))
  }
  /** A varint below 2^32. */
  count(n: number): this {
    for (; n > 0x7f; n >>>= 7) this.u8((n & 0x7f) | 0x80)
    return this.u8(n)
  }
  /** Goes back to an earlier length. What is written next overwrites the results of `done`. */
  rewind(length = 0): this {
    this.length = length
    return this
  }
  /** All that has been written so far. */
  done(): Buffer {
    return this.#bytes.subarray(0, this.length)
  }
}

const bytesOf = (v: Uint8Array | string): Uint8Array => (typeof v === 'string' ? Buffer.from(v) : v)
export const hex = (b: Buffer): string => b.toString('hex')
export const unhex = (digits: string): Buffer => Buffer.from(digits, 'hex')
export const sha256 = (b: Uint8Array | string): Buffer => createHash('sha256').update(b).digest()

export function isZero(b: Uint8Array): boolean {
  for (let i = 0; i < b.length; i++) if (b[i] !== 0) return false
  return true
}

export function times<T>(n: number, item: () => T): T[] {
  const all: T[] = []
  while (all.length < n) all.push(item())
  return all
}

/** The one encoding of all that is signed, derived or authenticated. */
export function pae(label: string, ...fields: (Uint8Array | string)[]): Buffer {
  const w = new Writer().u16(label.length).put(Buffer.from(label)).u16(fields.length)
  for (const field of fields) {
    const b = bytesOf(field)
    w.u32(b.length).put(b)
  }
  return w.done()
}

/** Returns the id of the session that has this header. */
export const sessionId = (mailboxId: Buffer, init: Buffer): Buffer =>
  sha256(pae('sealmq/session-id/v1', mailboxId, init)).subarray(0, 16)
