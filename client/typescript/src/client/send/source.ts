// Cuts a stream of any kind into parts of a given length.
import { Readable } from 'node:stream'
import { EMPTY } from '../../internal/bytes.js'
import { closed, ranOut, SealMQError, usual } from '../error.js'
import { ignore, within } from '../wait.js'
import { type Body, isBody } from './draft.js'

/** A body of any length: a Node.js stream, a web stream, an async generator, or a body that is already in memory. */
export type BodySource = Body | AsyncIterable<Body>

const view = (b: Body): Buffer =>
  typeof b === 'string' ? Buffer.from(b) : Buffer.from(b.buffer, b.byteOffset, b.byteLength)

/** The streams and iterators that a call has taken. It reads them to their end, or closes them. */
const taken = new WeakSet<object>()
/** The iterables that are not known to be empty, and whose last upload has failed. They may wrap a stream. */
const failed = new WeakSet<object>()

const spent = () =>
  new SealMQError('bad_request', 'the body would be incomplete: an earlier call has read from this source', {
    hint: 'Open the body again, and pass a new stream that starts at its beginning',
  })

/** An iterable that makes a new iterator for each call can be sent again, unless it is a stream. */
function takeChunks(from: AsyncIterable<Body>): AsyncIterator<Body> {
  if (taken.has(from)) throw spent()
  let chunks: AsyncIterator<Body>
  try {
    chunks = from[Symbol.asyncIterator]()
  } catch (cause) {
    throw failed.has(from) ? spent() : new SealMQError('bad_request', 'the body cannot be read', { cause })
  }
  if (taken.has(chunks)) throw spent()
  taken.add('unpipe' in from || 'getReader' in from ? from : chunks)
  return chunks
}

export class Source {
  /** The length of the body if it is known in advance, and otherwise 0. */
  readonly length: number = 0
  #chunks?: AsyncIterator<Body>
  #unread: Buffer[] = []
  #empty = true

  constructor(
    readonly from: BodySource,
    readonly life: AbortSignal,
  ) {
    if (isBody(from)) {
      this.#unread = [view(from)]
      this.length = this.#unread[0].length
    } else if (typeof from?.[Symbol.asyncIterator] === 'function') {
      if (from instanceof Readable) from.on('error', ignore) // the next read reports it
      this.#chunks = takeChunks(from)
    } else {
      throw usual('bad_request', 'the body must be a stream, an async iterable, a string, a Buffer or a Uint8Array')
    }
  }

  /** Returns a copy of the next `n` bytes. It is shorter only at the end of the body. */
  async read(n: number, signal?: AbortSignal): Promise<Buffer> {
    const part = Buffer.allocUnsafe(n)
    let at = 0
    while (at < n && (this.#unread.length || this.#chunks)) {
      const chunk = this.#unread.pop() ?? (await this.#next(signal))
      const copied = chunk.copy(part, at)
      if (copied < chunk.length) this.unread(chunk.subarray(copied))
      at += copied
    }
    return part.subarray(0, at)
  }

  /** Puts bytes back in front of the rest. */
  unread(bytes: Buffer): void {
    this.#unread.push(bytes)
  }

  /** Keeps a retry from taking what this upload has left of the source for an empty body. */
  noteFailure(): void {
    if (this.#chunks || !this.#empty) failed.add(this.from as object)
  }

  /** Ends a stream that was not read to its end. */
  close(): void {
    const chunks = this.#chunks
    if (!chunks) return
    if (this.from instanceof Readable) this.from.destroy()
    else
      Promise.resolve()
        .then(() => chunks.return?.())
        .catch(ignore)
  }

  async #next(signal?: AbortSignal): Promise<Buffer> {
    let next: IteratorResult<Body> | undefined
    try {
      next = await within(Promise.resolve(this.#chunks?.next()), Infinity, this.life, signal)
    } catch (cause) {
      throw new SealMQError('bad_request', 'the body cannot be read', { cause })
    }
    if (!next) throw this.life.aborted ? closed() : ranOut(undefined, signal)
    if (next.done && this.#empty && failed.has(this.from as object)) throw spent()
    if (!next.done) {
      this.#empty = false
      failed.delete(this.from as object)
    }
    if (next.done) this.#chunks = undefined
    else if (!isBody(next.value)) throw usual('bad_request', 'a stream must yield strings, Buffers or Uint8Arrays')
    return next.done ? EMPTY : view(next.value)
  }
}
