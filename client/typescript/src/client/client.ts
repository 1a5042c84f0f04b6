import { randomBytes } from 'node:crypto'
import { EventEmitter } from 'node:events'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { SignedReceipt } from '../envelope/index.js'
import {
  type CreateOptions,
  deleteMailbox,
  ensureMailbox,
  listMailboxes,
  type MailboxInfo,
  setMailbox,
  showMailbox,
} from './admin.js'
import { MailboxCache } from './cache.js'
import type { Seq } from './call.js'
import { SESSION_WINDOW } from './conn/connection.js'
import { type Health, HealthChecks } from './conn/health.js'
import { CALL_OPTIONS, type CallOptions, deadlineOf, retry } from './conn/retry.js'
import type { Core } from './core.js'
import { amended, asError, closed, inRange, only, SealMQError, unreachable, usual } from './error.js'
import type { Notices } from './events.js'
import { type Renewal, renewKeys } from './keys/renewal.js'
import { Mailbox, type Memory } from './mailbox.js'
import * as parked from './parked.js'
import { TrustStore } from './pins/admin.js'
import type { Expected } from './pins/admission.js'
import { type ProlongOptions, type ProlongResult, prolong } from './prolong.js'
import { type PurgeOptions, purge } from './purge.js'
import { Receipts, signsReceipts, updateReceipt } from './receipts/reader.js'
import type { Receipt } from './receipts/receipt.js'
import { Signer } from './receipts/signer.js'
import { ReceiptTracker, type TrackerOptions } from './receipts/tracker.js'
import { Recent } from './recent.js'
import { Answers, checkRequest, type RequestOptions } from './recv/answers.js'
import { Browser, type PeekOptions, type ReplayOptions } from './recv/browser.js'
import { Inbox, type Kind, MESSAGES, type Receiving } from './recv/inbox.js'
import type { Message } from './recv/message.js'
import { checkPattern, hasWildcard } from './recv/pattern.js'
import { receive, type ReceiveOptions } from './recv/pull.js'
import { Settler } from './recv/settler.js'
import type { StoredMessage } from './recv/stored.js'
import { SUBSCRIBE_OPTIONS, type SubscribeOptions, Subscription } from './recv/subscription.js'
import { Suspects } from './recv/suspects.js'
import { timeLimitOf } from './recv/limit.js'
import { type TraceHandler, traceHandlers } from './recv/traced.js'
import { type Handler, type Settleable, stopTimes, work, type WorkOptions } from './recv/work.js'
import { Reporter } from './reporter.js'
import { type Restore, restoreOf } from './restore.js'
import { type Body, checkMailbox, type Draft, draft, type SendOptions, type Sent } from './send/draft.js'
import { Fanout, type FanoutResult } from './send/fanout.js'
import { Outbox } from './send/outbox.js'
import { propagate } from './send/propagation.js'
import { type Enqueue, Sender, type SenderOptions, Unreported } from './send/sender.js'
import { type BodySource, Source } from './send/source.js'
import { type Published, type PublishOptions, publish } from './send/topic.js'
import { Upload, type Uploaded } from './send/upload.js'
import type { MailboxSettings } from './settings.js'
import { type ConnectOptions, mergeOptions, setUp } from './setup.js'
import type { Storage } from './storage.js'
import { beginReceive, type Operation, resultOf, traceSend } from './tracer.js'
import { Bell, within } from './wait.js'

/** The events that a client emits. The client continues to run after each of them. */
export interface Events extends Notices {
  /** A handler of `work` threw an error. */
  failed: [error: unknown, message: Message]
  /** A handler of `workReceipts` threw an error. */
  receiptFailed: [error: unknown, receipt: Receipt]
}

interface Ends {
  inbox: Inbox
  outbox: Outbox
  answers?: Answers
}

const sendTo = (destination: string | undefined, options?: SendOptions): Operation => ({
  name: 'send',
  destination,
  headers: options?.headers,
})

/** A connection to a cluster. A program needs only one. It keeps the process running until you call `close`. */
export class Client extends EventEmitter<Events> {
  readonly #life = new AbortController()
  readonly #closing = new AbortController()
  readonly #receiver = randomBytes(16)
  readonly #mailboxes = new MailboxCache((name, memory) => this.#createEnds(name, memory))
  /** Mailboxes with messages on their way. They are never forgotten, which would break the order. */
  readonly #sending = new Map<string, Ends>()
  readonly #sent = new Bell()
  readonly #unreported = new Unreported()
  /** Uploads and publications, which send further messages as they go, and pulls that their callers have left. */
  readonly #unfinished = new Set<Promise<unknown>>()
  /** Each subscription, with what waits until the program is done with it. */
  readonly #subscriptions = new Map<Subscription<unknown>, () => Promise<unknown>>()
  /** For a mailbox that work in progress needs, even while the client is closing. */
  readonly #boxOf = (name: string): Mailbox => this.#find(name).inbox.box
  readonly #receipts = new Receipts(this.#boxOf)
  #core!: Core
  #receiving!: Receiving
  #health!: HealthChecks
  /** A quiet client has none. */
  #reporter?: Reporter
  /** Events from before the program could listen. */
  #early?: (() => void)[] = []
  #refusing = false
  #closed?: Promise<void>

  private constructor() {
    super()
  }

  /** Connects to a cluster, and resolves when a node has responded. A string argument is the path of the context. */
  static async connect(options: ConnectOptions | string = {}, more?: Omit<ConnectOptions, 'context'>): Promise<Client> {
    const client = new Client()
    try {
      await client.#open(mergeOptions(options, more))
    } catch (e) {
      client.#life.abort(closed())
      throw asError(e, 'config')
    }
    for (const tell of client.#early!) setImmediate(tell)
    client.#early = undefined
    return client
  }

  async #open(o: ConnectOptions): Promise<void> {
    const core = (this.#core = await setUp(o, this.#life.signal, this.#emit))
    if (!o.quiet) this.#reporter = new Reporter()
    this.#receiving = {
      sessions: new Recent(3 * SESSION_WINDOW),
      settler: new Settler(core),
      suspects: new Suspects(),
      signer: new Signer(core),
      answer: this.#send.bind(this),
      weighMailbox: (box, keys) => this.#mailboxes.weighMailbox(box, keys),
    }
    const health = (this.#health = new HealthChecks(core.routes))
    const emitter = this as EventEmitter
    emitter.on('newListener', (event) => (event === 'outage' || event === 'recovered') && health.start())
    if (o.lazy) return health.start()
    await retry(core.life, o, 'asks', () => core.routes.refresh()).catch((e: SealMQError) => {
      if (e.code !== 'timeout' || o.signal?.aborted) throw e
      throw amended(unreachable('no node responds', e.cause), {
        hint: 'Check that the cluster is running: sealmq status',
      })
    })
    await core.nodes.requireOrganisation()
    await core.succession?.lookForSwitch()
    await within(core.routes.begin(), o.timeout ?? Infinity, o.signal)
  }

  /** The name of the identity that seals messages. */
  get name(): string {
    return this.#core.self.name
  }
  /** The name in the client's certificate. Grants refer to this name. */
  get principal(): string {
    return this.#core.nodes.hello.principal
  }
  /** A number that increases each time the cluster is restored from a backup. It is 0 until a node responds. */
  get incarnation(): bigint {
    return this.#core.nodes.hello.incarnation
  }
  /** The newest restore of the cluster, even one from before this client connected. It needs a node's first reply. */
  get lastRestore(): Restore | undefined {
    return restoreOf(this.#core.nodes.hello)
  }
  /** The keys of other identities that this client trusts. */
  get pins(): TrustStore {
    return new TrustStore(this.#core.pins)
  }

  /**
   * Returns the client's health without contacting a node, so it suits a readiness probe. After the first call, the
   * client checks the cluster every 10 s, and whenever it loses a connection or a leader.
   */
  health(): Health {
    const [health, outdated] = [this.#health.read(), this.#core.succession?.outdated]
    const missing = this.#core.nodes.how.credentials.missingOrganisation
    if (health.ok && missing) return { ...health, ok: false, error: missing }
    return health.ok && outdated ? { ...health, ok: false, error: outdated.error, since: outdated.since } : health
  }

  /**
   * Seals and sends a message, and resolves when a quorum of nodes has it on disk. Messages to one mailbox are stored
   * in the order of the calls, and concurrent sends are batched. The client's own retries never store a duplicate.
   */
  send(mailbox: string, body: Body, options: SendOptions = {}): Promise<Sent> {
    return this.#send(mailbox, body, options)
  }

  #send(mailbox: string, body: Body, options: SendOptions, asker?: Expected): Promise<Sent> {
    try {
      const { outbox } = this.#ends(mailbox)
      return traceSend(this.#core.tracer, sendTo(mailbox, options), (traceHeaders) => {
        const message = draft(this.#core.nodes, body, options, traceHeaders)
        message.owner ??= asker
        return outbox.send(message)
      })
    } catch (e) {
      return Promise.reject(e)
    }
  }

  /**
   * Reads a stream to its end, and sends the content as one message. Only a few MiB are in memory at a time. A body
   * above 1 MiB is sent in pieces, which requires `large` in the mailbox's setting `opens`. Receivers see the message
   * only when all of it is stored. `timeout` applies to each piece. With `key`, a later call with the same key and body
   * resumes an upload that has failed. If the call fails, the stream is destroyed. Open the body again for each call:
   * a stream that an earlier call has used is refused with `bad_request`.
   */
  async sendStream(mailbox: string, body: BodySource, options: SendOptions = {}): Promise<Uploaded> {
    const source = new Source(body, this.#life.signal)
    let upload: Promise<Uploaded> | undefined
    try {
      const { box } = this.#ends(mailbox).inbox
      upload = traceSend(this.#core.tracer, sendTo(mailbox, options), (traceHeaders) =>
        new Upload(box, () => this.#ends(mailbox).outbox, source, options, traceHeaders).run(),
      )
      this.#unfinished.add(upload)
      return await upload
    } catch (e) {
      source.noteFailure()
      throw e
    } finally {
      if (upload) this.#unfinished.delete(upload)
      source.close()
    }
  }

  /**
   * Sends the same message to up to 1,000 mailboxes, and returns one result for each name. For mailboxes whose setting
   * `opens` has `shared`, the body is sealed once, and is stored once in each mail group. Each mailbox is retried on
   * its own. If any of them fails, the call throws a `FanoutError`, which has all results. Calling it again with the
   * same `key` stores the message only where it is missing.
   */
  async fanout(mailboxes: readonly string[], body: Body, options: SendOptions = {}): Promise<FanoutResult[]> {
    const operation = { ...sendTo(undefined, options), batchSize: mailboxes?.length }
    return traceSend(this.#core.tracer, operation, (traceHeaders) => {
      const fanout = new Fanout(mailboxes, draft(this.#core.nodes, body, options, traceHeaders))
      return fanout.run((mailbox, part) => this.#ends(mailbox).outbox.send(part))
    })
  }

  /**
   * Sends a message to every mailbox that matches a wildcard pattern, the topic, and to which the client may send. A
   * copy goes only to an owner that has a signed name and an unexpired title for its mailbox, and to the client
   * itself. The other mailboxes are skipped, which is no error.
   *
   * It fails with `not_found` if no mailbox matches, with `key_changed` if it has to skip all of them, and with
   * `too_large` if more than 1,000 match. It has then sent nothing. Otherwise it works like `fanout`, and throws a
   * `PublishError` if a subscriber fails.
   *
   * A full or paused subscriber is retried until the timeout. To report it at once, pass `failFast` and a `key`, and
   * repeat the call later with the same key.
   */
  async publish(topic: string, body: Body, options: PublishOptions = {}): Promise<Published> {
    if (this.#refusing) throw closed()
    const send = (mailbox: string, part: Draft) => this.#ends(mailbox).outbox.send(part)
    const publishing = traceSend(this.#core.tracer, { ...sendTo(topic, options), name: 'publish' }, (traceHeaders) =>
      publish(this.#core, send, topic, body, options, traceHeaders),
    )
    this.#unfinished.add(publishing)
    return publishing.finally(() => this.#unfinished.delete(publishing))
  }

  /**
   * Sends a message, and waits for the reply that its receiver sends with `Message.reply`. The reply has already been
   * acknowledged. Any number of calls and processes, in Node.js and in Go, may share the mailbox `replyTo`. If no reply
   * arrives within `timeout`, the outcome is `unknown`: the request is stored, and may be handled until it expires.
   */
  async request(mailbox: string, body: Body, options: RequestOptions): Promise<Message> {
    const message = draft(this.#core.nodes, body, options ?? {})
    const replies = this.#ends(checkRequest(checkMailbox(mailbox), options ?? {}))
    replies.answers ??= new Answers(replies.inbox, this.#receiver)
    return replies.answers.request(message, (request) =>
      traceSend(this.#core.tracer, sendTo(mailbox, options), (traceHeaders) => {
        propagate(request.content, traceHeaders)
        return this.#ends(mailbox).outbox.send(request)
      }),
    )
  }

  /** Returns a `Sender`, which applies backpressure. Use it when the messages would not all fit in memory. */
  sender(mailbox: string, options: SenderOptions = {}): Sender {
    checkMailbox(mailbox)
    const enqueue: Enqueue = (body, o, settle) => {
      const span = this.#core.tracer?.startSpan(sendTo(mailbox, o))
      try {
        const message = draft(this.#core.nodes, body, o, span?.headers)
        message.line = sender
        this.#ends(mailbox).outbox.add(message, (result) => {
          span?.end(resultOf(result))
          settle(result)
        })
      } catch (e) {
        span?.end(resultOf(asError(e)))
        throw e
      }
    }
    const sender = new Sender(enqueue, options, this.#unreported)
    return sender
  }

  /**
   * Receives one batch of messages, which may be empty. Their leases are not extended unless you call `extend`. If the
   * client refused every message that was delivered, the call throws the reason.
   */
  async receive(mailbox: string, options: ReceiveOptions = {}): Promise<Message[]> {
    const { tracer } = this.#core
    const report = tracer && beginReceive(tracer, mailbox)
    const receiving = this.#receive(MESSAGES, mailbox, options)
    if (report) await receiving.then(report, (e) => report(asError(e)))
    return receiving
  }

  async #receive<T>(kind: Kind<T>, mailbox: string, options: ReceiveOptions): Promise<T[]> {
    if (hasWildcard(mailbox))
      throw new SealMQError('bad_request', 'receive takes no wildcard pattern', { hint: 'Use work or subscribe' })
    const { inbox } = this.#ends(mailbox)
    const delivered = await receive(inbox, kind, this.#receiver, this.#closing.signal, options, (returning) => {
      this.#unfinished.add(returning)
      void returning.then(() => this.#unfinished.delete(returning))
    })
    return delivered.map((d) => d.message)
  }

  /**
   * Yields messages until you leave the loop, the signal is aborted or the client is closed. Settle every message.
   * Until you do, its lease is extended and it counts against `credit`. The subscription reconnects after outages, and
   * throws only errors that a retry cannot fix. `mailbox` may be a wildcard pattern, as in `work`.
   */
  async *subscribe(mailbox: string, options: SubscribeOptions = {}): AsyncGenerator<Message, void, undefined> {
    only(options, SUBSCRIBE_OPTIONS)
    const subscription = this.#subscribe(MESSAGES, mailbox, options, 1, false)
    this.#subscriptions.set(subscription, () => subscription.drain())
    try {
      for (let next; (next = await subscription.next());) {
        this.#core.tracer?.startSpan({ name: 'receive', destination: mailbox, messages: [next.message] }).end({})
        yield next.message
      }
    } finally {
      await subscription.end()
      this.#subscriptions.delete(subscription)
    }
  }

  /**
   * Calls a handler for each message. It prefetches only messages that its handlers can start soon, and leaves the rest
   * to other workers. It stops when the signal is aborted or the client is closed, and resolves when all handlers have
   * finished and their messages are settled. If stopping takes longer than `stopWithin`, it fails with `timeout`.
   *
   * `mailbox` may be a wildcard pattern, in which `*` matches one token and a final `>` matches one or more. It covers
   * all matching mailboxes that the client may receive from, including those that are created later.
   */
  async work(mailbox: string, handler: Handler, options: WorkOptions = {}): Promise<void> {
    const { tracer } = this.#core
    return this.#work(MESSAGES, 'failed', mailbox, handler, options, tracer && traceHandlers<Message>(tracer, mailbox))
  }

  #work<T extends Settleable>(
    kind: Kind<T>,
    event: 'failed' | 'receiptFailed',
    mailbox: string,
    handler: (item: T) => unknown,
    options: WorkOptions,
    trace?: TraceHandler<T>,
  ): Promise<void> {
    only(options, ['concurrency', 'timeLimit', 'grace', 'stopWithin', ...SUBSCRIBE_OPTIONS])
    if (typeof handler !== 'function') throw usual('bad_request', 'the handler must be a function')
    const [workers, times] = [inRange('concurrency', options.concurrency ?? 1, 1, 10_000), stopTimes(options)]
    const limit = timeLimitOf(options.timeLimit, times.grace)
    const subscription = this.#subscribe(kind, mailbox, options, workers, options.credit === undefined)
    const failed = (error: unknown, item: T) => this.#emit(event, error, item)
    const working = work(subscription, handler, times, limit, failed, trace)
    const done = working.finally(() => this.#subscriptions.delete(subscription))
    this.#subscriptions.set(subscription, () => done)
    return done
  }

  #subscribe<T>(kind: Kind<T>, mailbox: string, o: SubscribeOptions, workers: number, fair: boolean): Subscription<T> {
    if (this.#closing.signal.aborted) throw closed()
    if (this.#reporter) this.#health.watchDoubts()
    const inboxOf = (name: string) => this.#find(name).inbox
    const subject = hasWildcard(mailbox) ? { pattern: checkPattern(mailbox), inboxOf } : this.#ends(mailbox).inbox
    return new Subscription(this.#core, this.#receiving.settler, subject, kind, o, workers, fair)
  }

  /**
   * Like `receive`, for the receipts in a mailbox; see the option `receiptTo`. A signed receipt is refused unless it is
   * intact, is for a message from this identity, and is signed by the owner of the mailbox that it names. Other
   * messages go back to the mailbox for a minute.
   */
  async receiveReceipts(mailbox: string, options: ReceiveOptions = {}): Promise<Receipt[]> {
    return this.#receive(this.#receipts, mailbox, options)
  }

  /** Like `work`, for the receipts in a mailbox; see `receiveReceipts`. */
  async workReceipts(
    mailbox: string,
    handler: (receipt: Receipt) => unknown,
    options: WorkOptions = {},
  ): Promise<void> {
    return this.#work(this.#receipts, 'receiptFailed', mailbox, handler, options)
  }

  /** Returns whether the owner of a mailbox has agreed to sign receipts. */
  async signsReceipts(mailbox: string, options: CallOptions = {}): Promise<boolean> {
    return signsReceipts(this.#ends(mailbox).inbox.box, options)
  }

  /**
   * Returns a proof with the keys that its signer has had since, so that the fingerprint of the recipient's current key
   * verifies it. It fails with `key_changed` if the mailbox now belongs to an unrelated key.
   */
  async updateReceipt(proof: SignedReceipt, options: CallOptions = {}): Promise<SignedReceipt> {
    if (!(proof instanceof SignedReceipt)) throw usual('bad_request', 'the argument must be the proof of a receipt')
    return updateReceipt(this.#ends(proof.mailbox).inbox.box, proof, options)
  }

  /** Returns the list of unconfirmed messages that is kept in a directory or a storage. Go programs can share it. */
  receiptTracker(place: string | Storage, options: TrackerOptions = {}): ReceiptTracker {
    return new ReceiptTracker(this.#core, (name) => this.#ends(name).inbox.box, place, options)
  }

  /**
   * Creates a mailbox and its keys, unless this identity already owns it. Every instance of a service can call this at
   * every start. It also applies `settings` to an existing mailbox.
   */
  async ensureMailbox(name: string, options: CreateOptions = {}): Promise<{ created: boolean }> {
    return ensureMailbox(this.#ends(name).inbox.keeper, options)
  }

  /**
   * Changes the settings of a mailbox, for the messages that are stored or leased afterwards. It requires ownership or
   * the `manage` permission.
   */
  async setMailbox(name: string, settings: MailboxSettings, options: CallOptions = {}): Promise<void> {
    return setMailbox(this.#ends(name).inbox.keeper, settings, options)
  }

  /**
   * Gives the waiting messages of a mailbox its present TTL, up to the expiry time that their senders have sealed. Call
   * it after raising `ttl`. It is safe to repeat, and requires ownership or `manage`.
   */
  async prolongMessages(name: string, options: ProlongOptions = {}): Promise<ProlongResult> {
    return prolong(this.#ends(name).inbox.box, options)
  }

  /** Returns a mailbox's owner, settings and message counts. It requires the `stat` permission. */
  async showMailbox(name: string, options: CallOptions = {}): Promise<MailboxInfo> {
    return showMailbox(this.#ends(name).inbox.box, options)
  }

  /**
   * Lists the mailboxes that match a wildcard pattern and for which the client has `stat`, by name. `timeout` applies
   * to each page.
   */
  async *mailboxes(pattern = '>', options: CallOptions = {}): AsyncGenerator<MailboxInfo, void, undefined> {
    yield* listMailboxes(this.#core, pattern, options)
  }

  /**
   * Permanently deletes the messages that a mailbox has now. Its settings and keys stay, and senders can keep sending.
   * It is not atomic, and requires ownership or `manage`.
   */
  async purgeMailbox(name: string, options: PurgeOptions = {}): Promise<{ removed: bigint }> {
    return purge(this.#ends(name).inbox.box, options)
  }

  /**
   * Permanently deletes messages by their numbers, in any state. Only the mailbox's owner may do that. Messages that
   * are already gone are ignored, so the call can be repeated. `timeout` applies to each request.
   */
  async deleteMessages(
    mailbox: string,
    seqs: readonly Seq[],
    options: parked.DeleteOptions = {},
  ): Promise<parked.Deleted> {
    return parked.deleteMessages(this.#ends(mailbox).inbox.box, seqs, options)
  }

  /** Deletes a mailbox with all its messages. It requires ownership or `manage`. */
  async deleteMailbox(name: string, options: CallOptions = {}): Promise<void> {
    return deleteMailbox(this.#ends(name).inbox.keeper, options)
  }

  /**
   * Renews the keys that are due, in this principal's mailboxes that match a name or a wildcard pattern. Receiving does
   * that too. A mailbox refuses messages if its keys are not renewed within `keysLast`, so call this regularly for
   * mailboxes that are seldom read. It returns one result for each mailbox. `timeout` applies to each of them.
   */
  async renewKeys(pattern: string, options: CallOptions = {}): Promise<Renewal[]> {
    only(options, CALL_OPTIONS)
    const [keeperOf, results] = [(name: string) => this.#ends(name).inbox.keeper, [] as Renewal[]]
    for await (const result of renewKeys(this.#core, checkPattern(pattern), this.#core.life, keeperOf, options))
      results.push(result)
    return results
  }

  /** Lists the dead letters by sequence number. It requires `stat`. To read their bodies and errors, use `peek`. */
  async *deadLetters(mailbox: string, options: CallOptions = {}): AsyncGenerator<parked.DeadLetter, void, undefined> {
    yield* parked.deadLetters(this.#ends(mailbox).inbox.box, options)
  }

  /** Makes dead letters ready again, without their failures. It ignores other messages, and requires `manage`. */
  async requeue(mailbox: string, seqs: readonly Seq[], options: CallOptions = {}): Promise<parked.Requeued> {
    return parked.moveDead(this.#ends(mailbox).inbox.box, seqs, false, options)
  }

  /**
   * Makes messages ready that wait for a backoff or were postponed, and returns how many. They keep their counters, and
   * a sender's own delay stays. It requires ownership or `manage`.
   */
  async retryNow(mailbox: string, seqs: readonly Seq[], options: CallOptions = {}): Promise<number> {
    return parked.retryNow(this.#ends(mailbox).inbox.box, seqs, options)
  }

  /** Is like `retryNow` for all messages that wait for a retry. `timeout` applies to each request. */
  async retryAllNow(mailbox: string, options: CallOptions = {}): Promise<number> {
    return parked.retryAllNow(this.#ends(mailbox).inbox.box, options)
  }

  /** Deletes dead letters, and returns how many it has deleted. It requires `manage`. */
  async discardDead(mailbox: string, seqs: readonly Seq[], options: CallOptions = {}): Promise<number> {
    return (await parked.moveDead(this.#ends(mailbox).inbox.box, seqs, true, options)).messages
  }

  /** Lists the delayed messages that are not due yet, by due time. It requires `stat`. */
  async *scheduled(mailbox: string, options: CallOptions = {}): AsyncGenerator<parked.ScheduledMessage, void> {
    yield* parked.scheduled(this.#ends(mailbox).inbox.box, options)
  }

  /** Deletes delayed messages that are not due yet, and returns how many it has deleted. It requires `manage`. */
  async cancelScheduled(mailbox: string, seqs: readonly Seq[], options: CallOptions = {}): Promise<number> {
    return parked.cancelScheduled(this.#ends(mailbox).inbox.box, seqs, options)
  }

  /** Like `cancelScheduled`, but for messages that this principal has sent, by their ids. It requires only `send`. */
  async cancelSent(mailbox: string, ids: readonly string[], options: CallOptions = {}): Promise<number> {
    return parked.cancelSent(this.#ends(mailbox).inbox.box, ids, options)
  }

  /**
   * Yields the messages that a mailbox has now, by sequence number. It leases nothing, counts no attempt and pins no
   * sender. It requires `stat`. Opening the messages also takes the owner's keys, and ownership or `peek`.
   */
  async *peek(mailbox: string, options: PeekOptions = {}): AsyncGenerator<StoredMessage, void, undefined> {
    yield* new Browser(this.#ends(mailbox).inbox, this.#closing.signal).peek(options)
  }

  /**
   * Reads a mailbox like a log, including the acknowledged messages that its setting `keep` retains. It leases nothing.
   * If messages from the reader's position on have been removed, it throws a `PositionGoneError` and does not skip
   * them. A new sender is pinned when the loop goes on to the next message.
   */
  async *replay(mailbox: string, options: ReplayOptions = {}): AsyncGenerator<StoredMessage, void, undefined> {
    yield* new Browser(this.#ends(mailbox).inbox, this.#closing.signal).replay(options)
  }

  /**
   * Shuts down gracefully. It stops receiving, gives running handlers their grace period, waits for the replies to
   * pending sends, acks and nacks, and disconnects. Calls that are still pending when `timeout` expires or `signal` is
   * aborted fail with `closed`.
   */
  async close(options: CallOptions = {}): Promise<void> {
    only(options, CALL_OPTIONS)
    const left = deadlineOf(options) - performance.now()
    try {
      await within((this.#closed ??= this.#finish()), left, options.signal, this.#life.signal)
    } catch (e) {
      throw asError(e, 'config', 'the pins cannot be written')
    } finally {
      const lost = this.#unreported.toWarning()
      if (lost) this.#emit('warning', lost)
      this.#refusing = true
      this.#life.abort(closed())
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  async #finish(): Promise<void> {
    this.#closing.abort()
    for (const subscription of this.#subscriptions.keys()) subscription.stop()
    await Promise.allSettled([...this.#subscriptions.values()].map((done) => done()))
    await Promise.allSettled(this.#unfinished)
    this.#refusing = true
    await this.#sent.until(() => !this.#sending.size)
    await this.#receiving.signer.flush()
    await this.#core.pins.sync()
    await nextTurn() // an ack follows its receipt and the pin of its sender
    await this.#receiving.settler.flush()
    await this.#core.nodes.saved.sync()
  }

  #ends(name: string): Ends {
    if (this.#refusing) throw closed()
    return this.#find(name)
  }

  #find(name: string): Ends {
    return this.#mailboxes.findEnds(name)
  }

  #createEnds(name: string, memory: Memory): [Mailbox, Ends] {
    const box = new Mailbox(this.#core, checkMailbox(name), memory)
    const keeperOf = (other: string) => this.#find(other).inbox.keeper
    const outbox = new Outbox(box, keeperOf, (busy) => {
      if (busy) this.#sending.set(name, ends)
      else this.#sending.delete(name)
      this.#sent.ring()
    })
    const ends: Ends = { outbox, inbox: new Inbox(box, this.#receiving) }
    return [box, ends]
  }

  /** Listeners run outside of the client's own work, so that one that throws leaves nothing half done. */
  readonly #emit = (event: keyof Events, ...args: unknown[]): void => {
    const working = this.#subscriptions.size > 0
    const tell = () =>
      (this as EventEmitter).emit(event, ...args) || this.#reporter?.reportEvent(event, args[0], working)
    if (this.#early) this.#early.push(tell)
    else if (!this.#life.signal.aborted) queueMicrotask(tell)
  }
}

/** Connects to a cluster, and resolves when a node has responded. A string argument is the path of the context. */
export const connect = Client.connect
