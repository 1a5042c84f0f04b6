// Sends a body of any length: first its pieces, a few at a time, and then the message that names the last one.
import { randomBytes } from 'node:crypto'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { BodyDigest } from '../../envelope/digest.js'
import { BODY_MAX, COMPRESSION_MAX } from '../../envelope/index.js'
import { EMPTY, unhex } from '../../internal/bytes.js'
import { DAY, HOUR, MINUTE, SECOND } from '../../internal/time.js'
import { type Fields, type Link, OPENS, ZERO_ID } from '../../wire/index.js'
import { retry } from '../conn/retry.js'
import { asError, HINTS, isCode, lacking, ranOut, SealMQError, withOutcome } from '../error.js'
import { withJSON } from '../json.js'
import type { Known, Mailbox } from '../mailbox.js'
import type { Claim } from '../pins/names.js'
import { formsOf } from '../settings.js'
import { ignore, onAbort } from '../wait.js'
import { type Draft, draft, type SendOptions, type Sent } from './draft.js'
import type { Outbox } from './outbox.js'
import { Sealer } from './sealer.js'
import type { Source } from './source.js'

/** It leaves room for all else inside the seal. Go cuts at the same places, so each can resume the other's upload. */
const PIECE_BYTES = BODY_MAX - 128
const PIECES_IN_FLIGHT = 4
/** For how long the nodes keep a piece that no other follows. */
const WAITS = { plain: HOUR, keyed: DAY }
const TAKE_BACK_WITHIN = 3 * SECOND

/** The result of `sendStream`. */
export interface Uploaded extends Sent {
  /** The length of the body. */
  bytes: number
  /** How many bytes were skipped because an earlier send with the same key had stored them. */
  resumed: number
  /** The number of pieces, or 0 if the body was sent as an ordinary message. */
  pieces: number
}

export class Upload {
  readonly #began = Date.now()
  /** Ends the pieces that have no result yet. */
  readonly #stop = new AbortController()
  readonly #flying: Promise<Sent>[] = []
  #known!: Known
  #owner!: Claim
  #keys!: { ownerKey: string; senderKey: Buffer }
  #next: Link = { piece: true, upload: randomBytes(16), index: 0, previous: randomBytes(16) }
  /** The id of the large message, if it has a key. */
  #keyedId = ZERO_ID
  /** What the cluster has from `#next` on. It has no ids once a piece has differed. */
  #has: Fields<'upload_info'> = { stored: false, ids: [], options: [] }
  /** It takes in the body only if that has a key. */
  readonly #body = new BodyDigest()
  #bytes = 0
  #resumed = 0

  constructor(
    readonly box: Mailbox,
    /** Returns the outbox of `box`. */
    readonly outbox: () => Outbox,
    readonly source: Source,
    readonly options: SendOptions,
    readonly traceHeaders?: Record<string, string>,
  ) {}

  async run(): Promise<Uploaded> {
    const { source, options } = this
    const { nodes, routes, life } = this.box.core
    const rehearsal = draft(nodes, EMPTY, options)
    await retry(life, options, 'asks', () => routes.begin()) // the limit of the nodes decides about pieces
    const limit = nodes.hello.limits.body_bytes
    const start = await source.read(limit + 1, options.signal)
    if (start.length <= limit)
      return withJSON({
        ...(await this.#send(draft(nodes, start, options, this.traceHeaders))),
        bytes: start.length,
        resumed: 0,
        pieces: 0,
      })
    if (rehearsal.step) {
      const hint = 'Store the body elsewhere and send a reference as the step, or send it with the option key'
      throw new SealMQError('bad_request', `the body of a step is limited to ${limit} bytes`, { hint })
    }
    source.unread(start)
    try {
      await retry(life, options, 'asks', () => this.#begin(rehearsal))
      const sent = await this.#store(Math.min(Math.max(limit, 1), PIECE_BYTES))
      return withJSON({ ...sent, bytes: this.#bytes, resumed: this.#resumed, pieces: this.#next.index })
    } catch (e) {
      throw lacking(explained(asError(e), this.box.name), nodes.hello.principal, 'send', this.box.name)
    }
  }

  async #send(draft: Draft): Promise<Sent> {
    return this.outbox().send(draft)
  }

  /** Refuses what would otherwise fail after the last piece, and finds out what the cluster has. */
  async #begin(rehearsal: Draft): Promise<void> {
    const { box, options } = this
    const { identity } = box.core
    const known = await box.resolve(rehearsal.owner)
    if (!(known.opens & OPENS.large)) throw notEnabled(box.name, known)
    new Sealer(box, known, 2 * MINUTE).seal(rehearsal, ZERO_ID, ZERO_ID)
    await this.outbox().findReceiptMailbox(rehearsal)
    this.#known = known
    this.#owner = known.signer as Claim
    this.#keys = { ownerKey: this.#owner.key, senderKey: identity.publicKey }
    if (options.key !== undefined) {
      // Pieces count only under the sender's present key, and only for an owner that can open them.
      const keys = Buffer.concat([identity.publicKey, unhex(this.#owner.former[0]?.key ?? this.#owner.key)])
      const { id, tag } = identity.keyed(known.ref.id, options.key, keys, this.#began)
      this.#keyedId = id
      this.#next = { piece: true, upload: tag, index: 0, previous: id }
    }
    await this.#look()
  }

  /** Asks for the ids of the next pieces that the cluster has. */
  async #look(): Promise<void> {
    const { ref, opens } = this.#known
    const shrinks = this.options.compress && opens & OPENS.compressed ? COMPRESSION_MAX : 1
    this.#has = await this.box.core.routes.ask(ref, 'upload_show', {
      mailbox: ref,
      upload: this.#next.upload,
      message: this.#keyedId,
      from: this.#next.index,
      bytes: BigInt(Math.floor(this.source.length / shrinks)),
    })
  }

  async #store(pieceBytes: number): Promise<Sent> {
    try {
      await this.#sendPieces(pieceBytes)
      const options = { ...this.options, compress: false }
      const last = draft(this.box.core.nodes, this.#next.previous, options, this.traceHeaders)
      last.content.largeBytes = this.#bytes
      const link = { ...this.#next, piece: false }
      return await this.#send({ ...last, upload: { link, body: this.#body, ...this.#keys } })
    } catch (e) {
      if (this.options.key === undefined || isCode(e, 'too_large', 'id_conflict')) await this.#takeBack()
      throw e
    }
  }

  async #sendPieces(size: number): Promise<void> {
    const { signal } = this.options
    const unwatch = onAbort(signal, () => this.#stop.abort(signal?.reason))
    try {
      for (;;) {
        await nextTurn()
        if (signal?.aborted) throw ranOut(undefined, signal)
        const content = await this.source.read(size, signal)
        if (!content.length) break
        await this.#sendPiece(content)
      }
      await this.#land(0)
    } catch (e) {
      throw withOutcome(asError(e), false) // a piece may be stored, but the message is not
    } finally {
      unwatch()
      this.#stop.abort()
    }
  }

  async #sendPiece(content: Buffer): Promise<void> {
    const { identity, nodes, life } = this.box.core
    const link = this.#next
    const id = identity.bodyTag(this.#known.ref.id, link.previous, content, this.#began)
    this.#next = { ...link, index: link.index + 1, previous: id }
    this.#bytes += content.length
    if (this.options.key !== undefined) this.#body.add(content)
    if (this.#has.stored || this.#has.ids.shift()?.equals(id)) {
      this.#resumed = this.#bytes
      if (!this.#has.stored && !this.#has.ids.length) await retry(life, this.options, 'asks', () => this.#look())
      return
    }
    this.#has.ids = []
    await this.#land(PIECES_IN_FLIGHT - 1)
    const { key, owner, compress, failFast, timeout } = this.options
    const ttl = key === undefined ? WAITS.plain : WAITS.keyed
    const piece = draft(nodes, content, { owner, compress, failFast, timeout, ttl, signal: this.#stop.signal })
    const sent = this.#send({ ...piece, upload: { link, id, ...this.#keys } })
    sent.catch(ignore) // `#land` reports it, unless an earlier piece has failed
    this.#flying.push(sent)
  }

  /** Waits until no more than `most` pieces lack their result. */
  async #land(most: number): Promise<void> {
    while (this.#flying.length > most) await this.#flying.shift()
  }

  /** Removes the pieces, unless their message is stored. If that fails, they expire. */
  async #takeBack(): Promise<void> {
    const { life, routes } = this.box.core
    const { ref } = this.#known
    const cancel = () => routes.ask(ref, 'scheduled_cancel', { mailbox: ref, seqs: [], ids: [this.#next.upload] })
    await retry(life, { timeout: TAKE_BACK_WITHIN }, 'changes', cancel).catch(ignore)
  }
}

function notEnabled(mailbox: string, { opens, principal }: Known): SealMQError {
  const command = `sealmq mailbox set ${mailbox} opens=${formsOf(opens | OPENS.large).join()}`
  const hint = `If all its receivers support them, ask ${principal} to run: ${command}`
  return new SealMQError('too_large', 'the mailbox owner has not enabled large messages', { hint })
}

/** Says what a refusal by the nodes means for a large body. */
function explained(e: SealMQError, mailbox: string): SealMQError {
  if (e.hint !== (HINTS[e.code] ?? '')) return e
  const instead = (detail: string, hint: string, retryable = false) =>
    new SealMQError(e.code, detail, { outcome: e.outcome, hint, retryable })
  const set = `Ask its owner to run: sealmq mailbox set ${mailbox}`
  switch (e.code) {
    case 'too_large':
      if (e.cause) return e
      // Nodes use one code for both limits.
      if (e.detail.includes('quota')) return instead(e.detail, 'Ask an operator to run: sealmq quota set OWNER SIZE')
      if (e.detail.includes('max-bytes')) return instead(e.detail, `${set} max-bytes=SIZE`)
      return instead(
        e.detail || "the body is larger than the mailbox's total capacity", // The refusal of a piece has no reason.
        "The limit is the owner's storage quota (sealmq quota ls) or max-bytes. To raise the latter, " +
          `the owner can run: sealmq mailbox set ${mailbox} max-bytes=SIZE`,
      )
    case 'unsupported':
      return instead('the mailbox has stopped accepting large messages', `${set} opens=large`)
    case 'precondition_failed':
      return instead(
        'earlier pieces of the upload are missing: they expired, were evicted by another send or were discarded, or ' +
          'another send uses the same idempotency key',
        'Send the body again',
        true,
      )
    default:
      return e
  }
}
