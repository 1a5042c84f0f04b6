// Compressed bodies. The zstd of Node.js is experimental, so this uses the reference library, compiled to WebAssembly.
import { COMPRESSION_MAX } from '../internal/limits.js'
import { EnvelopeError, fail } from './parse.js'

export { COMPRESSION_MAX }

/** What the option that announces compression adds to a message. */
const OPTION_BYTES = 5
const SKIPPABLE_MAGIC = 0x184d2a50
/** The library has no limit on its output. Four bytes can hold a block of 128 KiB, so a slice yields at most 1 MiB. */
const SLICE_BYTES = 32

interface Library {
  compress(body: Uint8Array): Uint8Array
  resetDecompression(): void
  decompressChunk(slice: Uint8Array): Uint8Array
  decompressEnd(): void
}
let library: Library | undefined

/** Loads the library for zstd. Until then, compressed bodies are unsupported. */
export async function loadCompression(): Promise<void> {
  library ??= await (await import('@hpcc-js/wasm-zstd')).Zstd.load()
}

export const compressionLoaded = (): boolean => library !== undefined

/** The error for a compressed body before `loadCompression` has finished. */
export class CompressionNotLoaded extends EnvelopeError {
  constructor() {
    super('unsupported', 'a compressed body needs a call of loadCompression')
  }
}

function loaded(): Library {
  if (!library) throw new CompressionNotLoaded()
  return library
}

function skippableFrame(length: number): Buffer {
  const frame = Buffer.alloc(8 + length)
  frame.writeUInt32LE(SKIPPABLE_MAGIC)
  frame.writeUInt32LE(length, 4)
  return frame
}

/** Returns the compressed body, or nothing if compression would not make the message shorter. */
export function compress(body: Buffer): Buffer | undefined {
  if (body.length <= OPTION_BYTES) return undefined
  const frame = loaded().compress(body)
  const lacks = Math.ceil(body.length / COMPRESSION_MAX) - frame.length
  const packed = Buffer.concat(lacks > 0 ? [frame, skippableFrame(lacks)] : [frame])
  return packed.length + OPTION_BYTES < body.length ? packed : undefined
}

/** Reverses `compress`. `size` is the length that the sender has declared, at most that of the largest body. */
export function decompress(packed: Buffer, size: number): Buffer {
  if (size > COMPRESSION_MAX * packed.length) fail('bad_seal', 'the decompressed body would exceed the size limit')
  const zstd = loaded()
  const body = Buffer.alloc(size)
  try {
    zstd.resetDecompression()
    let filled = 0
    for (let at = 0; at < packed.length; at += SLICE_BYTES) {
      const part = zstd.decompressChunk(packed.subarray(at, at + SLICE_BYTES))
      body.set(part, filled) // This throws if the frames contain more than the sender has declared.
      filled += part.length
    }
    zstd.decompressEnd()
    if (filled === size) return body
  } catch {
    // Every kind of damage gets the same error.
  }
  return fail('bad_seal', 'invalid compressed body')
}
