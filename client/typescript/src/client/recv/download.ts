// The body of a large message as a stream. It hands out only what the message's sender has sealed for that place of the
// upload, and the last piece only if all of them are those that the message names.
import { Readable } from 'node:stream'
import { BodyHash, EnvelopeError, type ReceiveSession } from '../../envelope/index.js'
import { EMPTY, Reader } from '../../internal/bytes.js'
import {
  type ClearHeader,
  clearHeader,
  type Fields,
  type Input,
  KEYS,
  type Link,
  linkOf,
  NACK,
} from '../../wire/index.js'
import { type CallOptions, retry } from '../conn/retry.js'
import { isCode, ranOut, SealMQError } from '../error.js'
import { ignore, onAbort } from '../wait.js'
import type { Opener } from './opener.js'
import { Refusal, refusalOf, rejectLater } from './refusal.js'
import { nack, type Verdict } from './settler.js'
import type { Unsealed } from './unsealed.js'

/** How many pieces are asked for at a time. */
const PIECES_AHEAD = 3

/** The right to read the pieces of a message. */
export interface Access {
  attempt: number
  request(): Omit<Input<'piece_get'>, 'seq' | 'index'>
  /** Keeps the right until the returned function is called. */
  keep?(): () => void
  /** Whether a read without a timeout of its own waits until the cluster is back. */
  outlastsOutage?(): boolean
  /** Gives back a message with a piece that does not open. If the program released it, it would come again at once. */
  refuse?(verdict: Verdict): void
}

type Fetched = Fields<'peek_reply'> | undefined

export class Download extends Readable {
  readonly #opener: Opener
  readonly #message: Unsealed
  readonly #link: Link
  readonly #access: Access
  readonly #call: CallOptions
  readonly #stop = new AbortController()
  readonly #ahead: Promise<Fetched>[] = []
  /** Set if a receipt is owed. */
  readonly #hash?: BodyHash
  #cleanups?: (() => void)[]
  /** The session and the id of the piece before. */
  #session: ReceiveSession
  #previous = EMPTY
  #index = 0
  #left: number

  constructor(opener: Opener, message: Unsealed, access: Access, call: CallOptions) {
    super()
    this.#opener = opener
    this.#message = message
    this.#link = message.link as Link
    this.#access = access
    this.#call = call
    this.#session = message.session
    this.#left = message.content.largeBytes ?? 0
    const { owed } = message
    if (!owed) return
    this.#hash = new BodyHash()
    this.once('end', () => {
      owed.body = this.#hash
    })
  }

  override _read(): void {
    const { signal } = this.#call
    const abort = () => void this.destroy(ranOut(undefined, signal))
    this.#cleanups ??= [onAbort(signal, abort), this.#access.keep?.() ?? ignore]
    if (signal?.aborted) abort()
    else if (this.#index === this.#link.index) this.push(null)
    else {
      this.#next().then(
        (piece) => this.push(piece),
        (e) => this.#fail(e),
      )
    }
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#stop.abort()
    for (const cleanup of this.#cleanups ?? []) cleanup()
    done(error)
  }

  #fail(thrown: unknown): void {
    const refusal = refusalOf(thrown, this.#access.attempt)
    if (!refusal.passes) this.#access.refuse?.(refusal.verdict)
    this.destroy(refusal.error)
  }

  async #next(): Promise<Buffer> {
    while (this.#ahead.length < Math.min(PIECES_AHEAD, this.#link.index - this.#index)) {
      const fetched = this.#fetch(this.#index + this.#ahead.length)
      fetched.catch(ignore) // it is reported when its turn comes
      this.#ahead.push(fetched)
    }
    const fetched = await this.#ahead.shift()
    if (fetched?.inits.length !== 1 || fetched.items.length !== 1) throw this.#bad('is missing')
    const piece = this.#cut(fetched.items[0].body)
    const last = this.#index + 1 === this.#link.index
    if (!this.#belongs(piece.header, last)) throw this.#bad('is out of order or belongs to another upload')
    if (!this.#session.id.equals(piece.header.session)) await this.#accept(fetched.inits[0])
    // A piece lives as long as its message, whatever its header says.
    const { body, largeBytes } = await this.#opener.unseal(this.#session, piece)
    this.#left -= body.length
    if (largeBytes || !body.length || this.#left < 0 || last !== (this.#left === 0))
      throw this.#bad('does not match the length of the body')
    this.#index++
    this.#hash?.update(body)
    this.#previous = Buffer.from(piece.header.id)
    return body
  }

  async #fetch(index: number): Promise<Fetched> {
    const { life, routes } = this.#opener.box.core
    const get = () => {
      const request = { ...this.#access.request(), seq: this.#message.item.seq, index }
      return routes.ask(request.mailbox, 'piece_get', request)
    }
    try {
      return await retry(life, { timeout: this.#call.timeout, signal: this.#stop.signal }, 'asks', get)
    } catch (e) {
      if (isCode(e, 'not_found')) return undefined
      const waits = this.#call.timeout === undefined && !this.#stop.signal.aborted && this.#access.outlastsOutage?.()
      if (waits && (isCode(e, 'timeout') || isCode(e, 'not_leader'))) return this.#fetch(index)
      throw e
    }
  }

  #cut(body: Buffer): { header: ClearHeader; sealed: Buffer } {
    try {
      const r = new Reader(body)
      return { header: clearHeader.read(r), sealed: r.take(r.left) }
    } catch {
      throw this.#bad('is truncated')
    }
  }

  #belongs(header: ClearHeader, last: boolean): boolean {
    const link = linkOf(header)
    if (!link?.piece || link.index !== this.#index || !link.upload.equals(this.#link.upload)) return false
    return (
      (link.index === 0 || link.previous.equals(this.#previous)) && (!last || header.id.equals(this.#link.previous))
    )
  }

  async #accept(init: Buffer): Promise<void> {
    const session = await this.#opener.openSession(this.#message.item.birth, init)
    if (!session) throw this.#missingKey()
    if (!session.sender.key.equals(this.#message.session.sender.key)) throw this.#bad('is from another sender')
    this.#session = session
  }

  #missingKey(): Refusal {
    const hint =
      "Copy the owner's keyring directory from a host that has the key, or ask the sender to resend the body with " +
      'another idempotency key. The message goes to the dead-letter queue: see sealmq dead'
    const detail = `piece ${this.#index} of a large message is sealed to a key that is missing`
    const { box, known } = this.#opener
    const hopeless = known.keys === KEYS.cluster && box.owns(known) // no other receiver has more keys
    const verdict = hopeless ? nack(NACK.reject, 0, 0, true) : rejectLater(this.#access.attempt)
    return new Refusal(new SealMQError('no_key', detail, { hint }), verdict)
  }

  #bad(what: string): EnvelopeError {
    return new EnvelopeError('bad_seal', `piece ${this.#index} ${what}`)
  }
}
