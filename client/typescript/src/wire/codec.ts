// The notation of docs/reference/protocol.md as codecs. A field that can exceed 2^53 is a bigint, and takes no number.
import { isUtf8 } from 'node:buffer'
import { Reader, refuse, times, Writer } from '../internal/bytes.js'
import { SLOTS } from '../internal/limits.js'

export { SLOTS }

export interface Codec<T> {
  read(r: Reader): T
  write(w: Writer, v: T): void
  /** The minimum encoded size of a value in bytes. Defaults to 1. */
  least?: number
}
export type Value<C> = C extends Codec<infer T> ? T : never

export function decode<T>(codec: Codec<T>, b: Buffer): T {
  const r = new Reader(b)
  const v = codec.read(r)
  r.end()
  return v
}

/** `room` is the expected length. */
export function encode<T>(codec: Codec<T>, v: T, room?: number): Buffer {
  const w = new Writer(room)
  codec.write(w, v)
  return w.done()
}

/** Checks in both directions, so that nothing is written that a reader would refuse. */
export const where = <T>(codec: Codec<T>, reason: string, ok: (v: T) => boolean): Codec<T> => ({
  least: codec.least,
  read(r) {
    const v = codec.read(r)
    return ok(v) ? v : refuse(reason)
  },
  write: (w, v) => (ok(v) ? codec.write(w, v) : refuse(reason)),
})

export const mapped = <A, B>(codec: Codec<A>, to: (a: A) => B, from: (b: B) => A): Codec<B> => ({
  least: codec.least,
  read: (r) => to(codec.read(r)),
  write: (w, v) => codec.write(w, from(v)),
})

export const U64_MAX = 2n ** 64n - 1n
const narrow =
  (codec: Codec<number>, most: number) =>
  (min = 0, max = most) =>
    where(codec, 'range', (v) => Number.isInteger(v) && v >= min && v <= max)
const wide =
  (codec: Codec<bigint>) =>
  (min = 0n, max = U64_MAX) =>
    where(codec, 'range', (v) => typeof v === 'bigint' && v >= min && v <= max)

export const u8 = narrow({ read: (r) => r.u8(), write: (w, v) => w.u8(v) }, 0xff)
export const u16 = narrow({ read: (r) => r.u16(), write: (w, v) => w.u16(v), least: 2 }, 0xffff)
export const u32 = narrow({ read: (r) => r.u32(), write: (w, v) => w.u32(v), least: 4 }, 0xffff_ffff)
export const varint32 = narrow({ read: (r) => Number(r.varint()), write: (w, v) => w.count(v) }, 0xffff_ffff)
export const varint = wide({ read: (r) => r.varint(), write: (w, v) => w.varint(v) })
export const u64 = wide({ read: (r) => r.u64(), write: (w, v) => w.u64(v), least: 8 })
export const wrap = (v: bigint): bigint => BigInt.asUintN(64, v)
export const i64 = wide(mapped(u64(), (v) => BigInt.asIntN(64, v), wrap))(-(2n ** 63n), 2n ** 63n - 1n)
export const bool = mapped(
  where(u8(), 'flags', (v) => v <= 1),
  (v) => v === 1,
  (v) => Number(v),
)

/** A difference modulo 2^64. */
export const signed: Codec<bigint> = {
  read(r) {
    const v = r.varint()
    return v & 1n ? ~(v >> 1n) : v >> 1n
  },
  write(w, v) {
    const d = BigInt.asIntN(64, v)
    w.varint(d < 0n ? ~(d << 1n) : d << 1n)
  },
}

export const fixed = (n: number): Codec<Buffer> =>
  where<Buffer>({ read: (r) => r.take(n), write: (w, v) => w.put(v), least: n }, 'range', (v) => v.length === n)

export const bytes = (min: number, max: number): Codec<Buffer> =>
  where<Buffer>(
    { read: (r) => r.take(r.count(max)), write: (w, v) => (v.length > max ? refuse('limit') : w.bytes(v)) },
    'range',
    (v) => v.length >= min,
  )

function string(max: number, reason: string, ok: (s: string) => boolean): Codec<string> {
  const utf8 = mapped(
    where(bytes(0, max), reason, isUtf8),
    (b) => b.toString(),
    (s) => Buffer.from(s),
  )
  return where(utf8, reason, ok)
}

export const isText = (s: string): boolean => !/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/u.test(s)
export const isName = (s: string): boolean => s.length <= 255 && /^[a-z0-9][a-z0-9_-]*(\.[a-z0-9][a-z0-9_-]*)*$/.test(s)
export const isPattern = (s: string): boolean =>
  s.length <= 255 && s.split('.').every((t, i, all) => isName(t) || t === '*' || (t === '>' && i === all.length - 1))

/** Whether a pattern matches the name of a mailbox or an identity. A wildcard never stands for an empty text. */
export function matches(pattern: string, name: string): boolean {
  const [wanted, tokens] = [pattern.split('.'), name.split('.')]
  const fits = wanted.at(-1) === '>' ? tokens.length >= wanted.length : tokens.length === wanted.length
  const matchesToken = (token: string, i: number): boolean => {
    if (token === '>') return tokens.slice(i).join('.') !== ''
    return token === '*' ? tokens[i] !== '' && tokens[i] !== '>' : token === tokens[i]
  }
  return fits && wanted.every(matchesToken)
}

export const text = (max = 512) => string(max, 'text', isText)
export const token = (min = 0, max = 255) => string(max, 'text', (s) => s.length >= min && /^[!-~]*$/.test(s))
export const node = token(0, 64)
export const name = string(255, 'name', isName)
export const pattern = string(255, 'name', isPattern)
export const prefix = string(255, 'name', (s) => /^[a-z0-9._-]*$/.test(s))

/** A varint count, then the items. A count that the rest cannot hold is refused before any item is read. */
export const list = <T>(item: Codec<T>, max = 1024): Codec<T[]> => ({
  read(r) {
    const n = r.count(max)
    return n * (item.least ?? 1) > r.left ? refuse('short') : times(n, () => item.read(r))
  },
  write(w, items) {
    w.count(items.length > max ? refuse('limit') : items.length)
    for (const v of items) item.write(w, v)
  },
})

export const some = <T>(items: Codec<T[]>) => where(items, 'range', (all) => all.length > 0)

/** A count in one byte, then the items. */
export const list8 = <T>(item: Codec<T>, max = 255): Codec<T[]> => ({
  read(r) {
    const n = r.u8()
    return n > max ? refuse('limit') : times(n, () => item.read(r))
  },
  write(w, items) {
    w.u8(items.length > max ? refuse('limit') : items.length)
    for (const v of items) item.write(w, v)
  },
})

/** Makes the codec anew for each use, so that an item may depend on those before it. */
export const stateful = <T>(make: () => Codec<T>): Codec<T> => ({
  read: (r) => make().read(r),
  write: (w, v) => make().write(w, v),
})

export type Shape<T> = { [K in keyof T]: Codec<T[K]> }

/** Fields in the order in which they are written. */
export function struct<T>(shape: Shape<T>): Codec<T> {
  const keys = Object.keys(shape) as (keyof T)[]
  return {
    least: keys.reduce((n, key) => n + (shape[key].least ?? 1), 0),
    read(r) {
      const v = {} as T
      for (const key of keys) v[key] = shape[key].read(r)
      return v
    },
    write(w, v) {
      for (const key of keys) shape[key].write(w, v[key])
    },
  }
}

/** Some fields, then others whose form depends on them. */
export const followed = <A, B>(head: Codec<A>, rest: (head: A) => Codec<B>): Codec<A & B> => ({
  read(r) {
    const a = head.read(r)
    return { ...a, ...rest(a).read(r) }
  },
  write(w, v) {
    head.write(w, v)
    rest(v).write(w, v)
  },
})

/** A field that is not written. */
export const absent = <T>(v: T): Codec<T> => ({ read: () => v, write() {}, least: 0 })

export interface Option {
  tag: number
  value: Buffer
}
export const CRITICAL = 0x80

/** Returns the value of the option with this number, if it is present. */
export const option = (options: Option[], number: number): Buffer | undefined =>
  options.find((o) => (o.tag & ~CRITICAL) === number)?.value

/** An area of options. `known` has the length of each one that the reader knows, by number, or `any`. */
export function area(known: Record<number, number | 'any'> = {}, max = 32, value = bytes(0, 4096)): Codec<Option[]> {
  const one = struct({ tag: u8(), value })
  return stateful(() => {
    let last = 0
    const follows = (o: Option) => {
      const number = o.tag & ~CRITICAL
      if (number <= last) return false
      last = number
      if (number in known) return known[number] === 'any' || o.value.length === known[number]
      return o.tag === number || refuse('option', `${number}`)
    }
    return list8(where(one, 'form', follows), max)
  })
}
export const options = area()

/** Fields, then options. */
export const message = <T>(shape: Shape<T>) => struct({ ...shape, options } as Shape<T & { options: Option[] }>)

export const slot = u16(0, SLOTS - 1)
export const id = fixed(16)
export const mailbox = struct({ slot, id })
export type MailboxRef = Value<typeof mailbox>
