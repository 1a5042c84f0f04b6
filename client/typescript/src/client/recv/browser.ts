// Reads the messages of a mailbox without leasing them, one page at a time: a peek or a replay.
import { setImmediate as nextTurn } from 'node:timers/promises'
import { EMPTY, hex, Reader, sessionId } from '../../internal/bytes.js'
import { SECOND } from '../../internal/time.js'
import { BATCH_MAX, CRITICAL, clearHeader, type Fields, type Input, OPTION, ZERO_ID } from '../../wire/index.js'
import { checkSeq, explain, type Seq } from '../call.js'
import { CALL_OPTIONS, type CallOptions, DEFAULT_TIMEOUT, deadlineOf, retry } from '../conn/retry.js'
import { asError, checkFlag, closed, inRange, isCode, only, ranOut, SealMQError, usual } from '../error.js'
import { findKey } from '../keys/keyring.js'
import type { Mailbox } from '../mailbox.js'
import { sleep } from '../wait.js'
import { cursorTagOf, foreignCursor, parseCursor } from './cursor.js'
import type { Inbox } from './inbox.js'
import { refusalOf } from './refusal.js'
import {
  type Browsed,
  lastErrorOf,
  type MessageState,
  metadataOf,
  type StoredMessage,
  stateBits,
  Unleased,
} from './stored.js'
import type { Sealed, Unsealed } from './unsealed.js'

/** `timeout` applies to each page of messages. */
export interface PeekOptions extends CallOptions {
  /** Reads only messages in these states. */
  states?: MessageState[]
  /** Reads only messages with higher sequence numbers. */
  after?: Seq
  /** The maximum number of messages. */
  limit?: number
  /** Reads no bodies, which needs no keys. */
  metadata?: boolean
}

/** Without `from` and `since`, a replay starts with the oldest message. `timeout` applies to each page of messages. */
export interface ReplayOptions extends CallOptions {
  /** A cursor, or the first sequence number. To resume, pass `cursor` of the last message that you have handled. */
  from?: Seq
  /** Starts with the first message that was stored at or after this time. */
  since?: Date
  /** Waits for new messages, through outages, until the signal is aborted or the client is closed. */
  follow?: boolean
  /**
   * Also reports the gaps that somebody has caused on purpose, such as cancelled or purged messages. Without a start,
   * it requires every message that the mailbox has ever had.
   */
  strict?: boolean
}

/** For how long one request waits for a new message. */
const FOLLOW_WAIT = 20 * SECOND
/** How often a replay asks for a body that no node can read, a second apart. The node that has it may be restarting. */
const UNREADABLE_TRIES = 5
/** For how many ms messages are opened before timers and sockets get their turn. */
const YIELD_AFTER = 5

type Page = Fields<'browse_reply'>

export class Browser {
  readonly #box: Mailbox
  /** The next request. */
  readonly #request: Input<'browse'> = {
    mailbox: { slot: 0, id: ZERO_ID },
    states: 0,
    from: 0n,
    since_millis: 0n,
    before: 0n,
    complete_from: 0n,
    limit: BATCH_MAX,
    wait_millis: 0,
    bodies: true,
    continues: false,
  }
  #call: CallOptions = {}
  #replay = false
  #follow = false
  #strict = false
  /** The tag of the cursor at which a replay starts, and that of the mailbox which it reads. */
  #wantedTag?: string
  #tag?: string
  #left = Infinity
  /** Why a peek that wanted bodies reads only metadata. */
  #noBodies?: SealMQError
  /** How often the body at the start of the next page was missing. */
  #unreadable = 0
  /** Whether the keys were looked up again for this page. */
  #refreshed = false

  /** `closing` ends it. */
  constructor(
    readonly inbox: Inbox,
    readonly closing: AbortSignal,
  ) {
    this.#box = inbox.box
  }

  peek(o: PeekOptions): AsyncGenerator<StoredMessage, void, undefined> {
    only(o, ['states', 'after', 'limit', 'metadata', ...CALL_OPTIONS])
    this.#request.states = stateBits(o.states === undefined ? [] : o.states)
    this.#request.from = checkSeq('the option after', o.after ?? 0) + 1n
    this.#request.bodies = !checkFlag('metadata', o.metadata)
    this.#left = inRange('limit', o.limit ?? Infinity, 1, Infinity)
    return this.#run(o)
  }

  replay(o: ReplayOptions): AsyncGenerator<StoredMessage, void, undefined> {
    only(o, ['from', 'since', 'follow', 'strict', ...CALL_OPTIONS])
    const request = this.#request
    const start = parseCursor(o.from ?? 0)
    request.from = start.seq
    this.#wantedTag = start.tag
    this.#strict = checkFlag('strict', o.strict)
    if (o.since !== undefined) {
      if (request.from) throw usual('bad_request', 'set either the option from or the option since')
      if (!(o.since instanceof Date) || Number.isNaN(o.since.getTime()))
        throw usual('bad_request', 'the option since must be a Date')
      request.since_millis = BigInt(Math.max(o.since.getTime(), 1))
    }
    request.complete_from = request.from || request.since_millis || this.#strict ? 1n : 0n
    this.#replay = true
    this.#follow = checkFlag('follow', o.follow)
    return this.#run(o)
  }

  get #stopped(): boolean {
    return this.closing.aborted || this.#call.signal?.aborted === true
  }

  async *#run({ signal, timeout = DEFAULT_TIMEOUT }: CallOptions): AsyncGenerator<StoredMessage, void, undefined> {
    this.#call = { signal, timeout }
    deadlineOf(this.#call)
    const request = this.#request
    try {
      do yield* this.#messages(await this.#fetch())
      while (this.#follow || (request.from < request.before && this.#left > 0))
    } catch (e) {
      if (this.#follow && this.#stopped) return
      throw explain(this.#box, asError(e), request.bodies ? 'peek,stat' : 'stat')
    }
  }

  async *#messages({ items, next }: Page): AsyncGenerator<StoredMessage, void, undefined> {
    let yieldedAt = performance.now()
    for (const [i, item] of items.entries()) {
      if (performance.now() - yieldedAt > YIELD_AFTER) yieldedAt = await nextTurn().then(() => performance.now())
      if (this.#stopped) throw this.closing.aborted ? closed() : ranOut(undefined, this.#call.signal)
      const stored = metadataOf(this.#box.name, item, items[i + 1]?.seq ?? next)
      if (this.#tag) stored.cursor = `${stored.next}@${this.#tag}`
      const opened = this.#request.bodies ? await this.#open(item, stored) : this.#noBodies
      if (opened instanceof SealMQError) stored.error = opened
      else if (opened) stored.message = new Unleased(this.inbox.opener, this.#request.mailbox, opened, item.attempts)
      const lastError = opened && lastErrorOf(item, opened)
      if (lastError) stored.lastError = lastError
      yield stored
      if (this.#replay && opened && 'trust' in opened && opened.trust === 'new')
        await this.inbox.pin(opened.sender, this.#call)
    }
  }

  async #fetch(): Promise<Page> {
    const request = this.#request
    const { signal, timeout = 0 } = this.#call
    if (this.#unreadable) await sleep(SECOND, this.closing, signal)
    this.#refreshed = false
    for (;;) {
      try {
        const page = await retry(this.closing, { signal, timeout: timeout + request.wait_millis }, 'asks', () =>
          this.#ask(),
        )
        for (const { init, options } of request.bodies ? page.sessions : [])
          this.inbox.opener.learn(ZERO_ID, sessionId(request.mailbox.id, init), init, options)
        this.#advance(page)
        return page
      } catch (e) {
        if (!this.#follow || !request.continues || !asError(e).retryable || this.#stopped) throw e
        this.#box.core.emit('warning', asError(e))
      }
    }
  }

  async #ask(): Promise<Page> {
    const request = this.#request
    await this.#locate()
    if (this.#replay && !request.continues) await this.#identifyMailbox()
    try {
      return await this.#box.core.routes.ask(this.#box, 'browse', {
        ...request,
        limit: Math.min(this.#left, BATCH_MAX),
      })
    } catch (e) {
      if (isCode(e, 'permission_denied') && request.bodies && !this.#replay) {
        this.#noBodies = explain(this.#box, asError(e), 'peek')
        request.bodies = false
      } else if (isCode(e, 'mailbox_gone') && !request.continues && !this.#refreshed) {
        this.inbox.keeper.forget() // it may have been created again since this client looked it up
        this.#refreshed = true
      } else throw e
      return this.#ask()
    }
  }

  /** Sets the mailbox of the request. A long replay outlasts key epochs, so it renews keys as a receiver does. */
  async #locate(): Promise<void> {
    const request = this.#request
    if (request.bodies) {
      try {
        const { ref } = (await this.inbox.prepare()).known
        if (request.continues && !ref.id.equals(request.mailbox.id))
          throw usual('mailbox_gone', 'the mailbox was deleted')
        request.mailbox = ref
        return
      } catch (e) {
        this.inbox.keeper.forget()
        if (this.#replay || request.continues || asError(e).retryable) throw e
        this.#noBodies = asError(e)
        request.bodies = false
      }
    }
    if (request.continues) return
    const { slot, id } = await this.#box.core.routes.ask(this.#box, 'mailbox_show', { name: this.#box.name })
    request.mailbox = { slot, id }
  }

  /** Ties a replay to the mailbox that has the name now, and refuses the cursor of any other. */
  async #identifyMailbox(): Promise<void> {
    const info = await this.#box.core.routes.ask(this.#box, 'mailbox_show', { name: this.#box.name })
    const created = Buffer.alloc(8)
    created.writeBigInt64BE(info.created_millis)
    this.#tag = cursorTagOf(info.id, created)
    if (this.#wantedTag && this.#wantedTag !== this.#tag) throw foreignCursor()
    this.#request.options = [
      { tag: OPTION.browse.replay, value: EMPTY },
      { tag: OPTION.browse.created, value: created },
      ...(this.#strict ? [{ tag: OPTION.browse.strict | CRITICAL, value: EMPTY }] : []),
    ]
  }

  /** Checks a page, and prepares the request that follows it. */
  #advance(page: Page): void {
    const request = this.#request
    const ascends = page.items.every((item, i) => item.seq >= (i ? page.items[i - 1].seq + 1n : request.from))
    if (!ascends || page.next < request.from || page.next <= (page.items.at(-1)?.seq ?? -1n))
      throw new SealMQError('internal', 'the node returned messages out of order')
    if (this.#replay) this.#retryUnreadable(page)
    if (!request.continues && !this.#follow) request.before = page.end
    // A few messages below `oldest` may have outlasted their neighbours.
    if (this.#replay) request.complete_from ||= page.oldest || 1n
    if (this.#follow) request.wait_millis = Math.min(FOLLOW_WAIT, this.#box.core.nodes.hello.limits.wait_millis)
    Object.assign(request, { from: page.next, since_millis: 0n, continues: true })
    this.#left -= page.items.length
  }

  /** Cuts a page before a message without a body, unless that message has been requested often enough. */
  #retryUnreadable(page: Page): void {
    const i = page.items.findIndex((item) => !item.body.length)
    if (i !== 0) this.#unreadable = 0
    if (i < 0) return
    if (++this.#unreadable < UNREADABLE_TRIES) page.next = page.items.splice(i)[0].seq
    else this.#unreadable = 0
  }

  /** Returns the message, or why it cannot be opened. It throws if the fault is not the message's. */
  async #open(item: Browsed, stored: StoredMessage): Promise<Unsealed | SealMQError> {
    const sealed = sealedOf(item)
    if (sealed instanceof SealMQError) return sealed
    stored.id = hex(sealed.header.id)
    try {
      return await this.#unseal(sealed, stored)
    } catch (e) {
      if (!asError(e).retryable) throw e
      const timeout = this.#follow ? Infinity : this.#call.timeout
      return retry(this.closing, { ...this.#call, timeout }, 'asks', () => this.#unseal(sealed, stored))
    }
  }

  async #unseal(sealed: Sealed, stored: StoredMessage): Promise<Unsealed | SealMQError> {
    try {
      // A peek shows what is stored, even if it has expired. But retained messages must not outlive their TTL.
      return await this.inbox.opener.open(sealed, this.#replay || stored.state === 'retained' ? 'exact' : 'any')
    } catch (e) {
      const { error, passes } = refusalOf(e, 1)
      if (passes) throw error
      if (!isCode(error, 'no_key', 'bad_seal')) return error
      if (this.#refreshed) return this.#replay && this.#awaitsKey(error, sealed) ? Promise.reject(error) : error
      // Another process may have created a key epoch, or rekeyed the identity.
      this.inbox.keeper.forget()
      await this.#locate()
      this.#refreshed = true
      return this.#unseal(sealed, stored)
    }
  }

  /** Whether the key of a message was created on another host, and can still be copied from there. */
  #awaitsKey(error: SealMQError, { header: { epoch } }: Sealed): boolean {
    if (error.code !== 'no_key') return false
    const { known } = this.inbox.opener
    const ring = this.inbox.keeper.keys(known)
    const highest = ring.keys.at(-1)?.key.number ?? 0
    const missing = known.record?.epochs.filter((e) => !findKey(ring, e.id)) ?? []
    return missing.some((e) => epoch === e.number || (highest < epoch && epoch < e.number))
  }
}

function sealedOf({ seq, stored_millis, body }: Browsed): Sealed | SealMQError {
  if (!body.length) {
    const hint = 'Check that all nodes are running: sealmq status'
    return new SealMQError('unavailable', 'no node can read the body of the message', { hint })
  }
  try {
    const r = new Reader(body)
    return { seq, stored_millis, birth: ZERO_ID, header: clearHeader.read(r), sealed: r.take(r.left) }
  } catch (cause) {
    const detail = "the message is one of the cluster's receipts, or has a format that this client does not support"
    return new SealMQError('unsupported', detail, { cause })
  }
}
