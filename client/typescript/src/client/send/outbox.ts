// The messages that are on their way to one mailbox. One batch is under way at a time, so that a repeated one is never
// overtaken; the next one is sealed meanwhile. A message keeps its id through all attempts, and so is stored once.
import { randomBytes } from 'node:crypto'
import { setImmediate } from 'node:timers/promises'
import { compressionLoaded, loadCompression } from '../../envelope/index.js'
import { hex } from '../../internal/bytes.js'
import { REPEAT_FOR } from '../../internal/limits.js'
import { HOUR, MINUTE } from '../../internal/time.js'
import { countedId, type Fields, type MailboxRef, OPTION, option, type SendItem, ZERO_ID } from '../../wire/index.js'
import { findCaller } from '../caller.js'
import type { Connection } from '../conn/connection.js'
import { asError, closed, fromCode, isCode, lacking, ranOut, SealMQError, withOutcome } from '../error.js'
import { withJSON } from '../json.js'
import type { Keeper } from '../keys/keeper.js'
import { mayNeedRenewal, renewForSend, renewInPassing, renewReplyMailbox } from '../keys/visits.js'
import type { Mailbox } from '../mailbox.js'
import { Lapsed } from '../org/directory.js'
import { unexpected } from '../pins/owners.js'
import { ROUTE_FOR, receiptRoute } from '../receipts/request.js'
import { Recent } from '../recent.js'
import { backoff, ignore, onAbort, sleep, Turn } from '../wait.js'
import type { Draft, Sent } from './draft.js'
import { warnOfEarlyExpiry } from './expiry.js'
import { isKeyed, Sealer } from './sealer.js'

/** Nodes refuse a message that was sealed 5 minutes ago. Younger ones of its batch would then overtake it. */
const SEALED_FOR = MINUTE
/** How often in a row a message may fail for reasons that the sender removes at once. */
const FIXES_MAX = 4
/** After this many fixes, a session that the node still does not know is given up. */
const NEW_SESSION_AFTER = 2
/** The first session is short, so that processes that end soon leave little behind. */
const SESSION = { first: 10 * MINUTE, later: HOUR }
const SWEEP_EVERY = 100
/** More than a frame takes besides its items, and an item besides its sealed bytes. */
const FRAME_ROOM = 4096
const ITEM_ROOM = 96
/** A longer queue goes in halves, so that the cluster works on one while the client seals the other. */
const HALVE_ABOVE = 128
/** A longer batch would block the event loop for too long, here and in its receiver. */
const BATCH_ITEMS = 512
/** For how many ms messages are sealed before timers and sockets get their turn. */
const SEAL_FOR = 2
const RECEIPT_MAILBOXES_KEPT = 64
/** So many small copies of other fan-outs may join the batch of a copy. They need no room of their own in memory. */
const JOINING = { copies: 31, bodyBytes: 8 << 10 }

/** Opening a session takes milliseconds of processor time, so only one is opened in each turn of the event loop. */
const opening = new Turn()

interface Pending {
  draft: Draft
  counter: bigint
  sealed?: { by: Sealer; item: SendItem; at: number }
  flying: boolean
  /** The session whose owner has passed `draft.admit`. */
  admitted?: Sealer
  /** When the first attempt left that may have stored it. One clock stops while a machine sleeps, the other is set. */
  doubt?: Moment
  /** An earlier message with the same ordering key has failed while this one was under way. */
  doomed?: SealMQError
  fixes: number
  settle(result: Sent | SealMQError): void
  unwatch(): void
}

type Moment = [wall: number, steady: number]
const moment = (): Moment => [Date.now(), performance.now()]
const since = ([wall, steady]: Moment) => Math.max(Date.now() - wall, performance.now() - steady)

export class Outbox {
  readonly #queue = new Set<Pending>()
  readonly #producer = randomBytes(8)
  #counter = 0n
  #sealer?: Sealer
  /** The session of the client's other key, while an upload outlasts a switch. */
  #spare?: Sealer
  #sessionLife = SESSION.first
  #running = false
  #strict = false
  /** The receipt mailboxes that messages have named, and until when each counts as found. */
  #receiptMailboxes?: Recent<{ ref: MailboxRef; until: number }>
  /** Why messages are held up. */
  #trouble?: SealMQError

  /** `onBusy` hears when the first message comes, and when the last one has its result. */
  constructor(
    readonly box: Mailbox,
    readonly keeperOf: (name: string) => Keeper,
    readonly onBusy: (busy: boolean) => void,
  ) {}

  send(draft: Draft): Promise<Sent> {
    return new Promise((resolve, reject) =>
      this.add(draft, (result) => (result instanceof SealMQError ? reject(result) : resolve(result))),
    )
  }

  /** Throws, or later calls `settle` exactly once. */
  add(draft: Draft, settle: Pending['settle']): void {
    const { signal } = draft
    if (signal?.aborted) throw ranOut(undefined, signal)
    const reuse = draft.step?.findReuse(this.box.name)
    if (reuse) throw reuse
    // The owner may have set a longer life since the session began.
    if (Number(draft.due) > Date.now() + (this.#sealer?.known.ttl ?? Infinity)) this.#sealer = undefined
    // It may also have the new key that the message demands.
    const owner = this.#sealer?.known.signer
    if (owner && owner.name === draft.owner?.name && unexpected(draft.owner, owner)) this.#sealer = undefined
    if (!draft.fanout && !draft.upload) draft.caller = findCaller(draft.content.correlation, this.box.name)
    const counter = isKeyed(draft) ? 0n : ++this.#counter
    const p: Pending = { draft, counter, sealed: undefined, flying: false, fixes: 0, settle, unwatch: ignore }
    if (signal) p.unwatch = onAbort(signal, () => this.#end(p, ranOut(this.#trouble, signal)))
    if (this.#queue.add(p).size === 1) this.onBusy(true)
    if (this.#trouble) draft.fanout?.fallBehind()
    if (!this.#running) void this.#run()
  }

  #end(p: Pending, result: Sent | SealMQError): void {
    if (!this.#queue.has(p)) return
    if (!(result instanceof SealMQError) || result.code === 'closed') return this.#settle(p, result)
    const successors = this.#successors(p)
    this.#settle(p, result)
    const error = successors.length ? (p.doomed ?? predecessorFailed(result)) : result
    for (const later of successors) {
      if (later.flying) later.doomed = error // the reply decides: if it was stored, so was its predecessor
      else this.#settle(later, error)
    }
  }

  /** The later messages of a message's `Sender` that must not be stored without it. */
  #successors(p: Pending): Pending[] {
    const { line, orderKey } = p.draft
    if (!line || !(orderKey || this.#strict)) return []
    const all = [...this.#queue]
    const follows = ({ draft }: Pending) => draft.line === line && (this.#strict || draft.orderKey === orderKey)
    return all.slice(all.indexOf(p) + 1).filter(follows)
  }

  #settle(p: Pending, result: Sent | SealMQError): void {
    this.#queue.delete(p)
    p.unwatch()
    if (result instanceof SealMQError) {
      result = lacking(result, this.box.core.nodes.hello.principal, 'send', this.box.name)
      result = withOutcome(result, p.flying || p.doubt !== undefined)
    }
    if (!this.#queue.size) this.onBusy(false)
    p.settle(result)
  }

  async #run(): Promise<void> {
    const { life } = this.box.core
    this.#running = true
    const sweeper = setInterval(() => this.#sweep(), SWEEP_EVERY)
    const unwatch = onAbort(life, () => this.#queue.forEach((p) => this.#end(p, closed())))
    for (let failures = 0; ;) {
      await setImmediate() // what is sent in one turn of the event loop goes together
      if (!this.#queue.size) break
      this.#trouble = await this.#attempt()
      if (this.#trouble) this.#releaseFanouts(this.#trouble)
      if (this.#trouble) await sleep(backoff(failures++, this.#trouble.retryAfter), life)
      else failures = 0
    }
    unwatch()
    clearInterval(sweeper)
    this.#running = false
    this.#trouble = undefined
  }

  /** Keeps the trouble of this mailbox from holding up the fan-outs whose parts wait in its queue. */
  #releaseFanouts(trouble: SealMQError): void {
    // Such trouble affects the whole group, whose parts should still share one request afterwards.
    if (isCode(trouble, 'not_leader', 'unavailable')) return
    for (const p of this.#queue) {
      this.#doubtSubscriber(p, trouble)
      if (p.draft.fanout && failsFast(p.draft, trouble)) this.#end(p, trouble)
      else p.draft.fanout?.fallBehind()
    }
  }

  /** A subscriber that takes no messages may have been removed. */
  #doubtSubscriber({ draft }: Pending, e: SealMQError): void {
    const owner = this.box.latest?.signer
    if (draft.admit && owner && isCode(e, 'full', 'paused'))
      this.box.core.directory.expireStatements(owner.name, this.box.name)
  }

  #sweep(): void {
    const now = performance.now()
    let error
    for (const p of this.#queue) {
      if (now >= p.draft.deadline || isForgotten(p)) this.#end(p, (error ??= ranOut(this.#trouble)))
    }
  }

  /** Sends one batch, and returns why something has to be sent again. */
  async #attempt(): Promise<SealMQError | undefined> {
    const [first] = this.#queue
    const { draft } = first
    const { owner, fanout } = draft
    let batch: Pending[] | undefined
    const began = moment()
    try {
      const sealer = await this.#prepare(draft)
      if (draft.admit && !(await this.#admit(first, sealer))) return undefined
      const isCopy = fanout && !sealer.shares(draft)
      const joining = isCopy && this.#queue.size > 1 ? await this.#admitJoining(first, sealer) : undefined
      const send = () =>
        this.box.core.routes.at(sealer.known, async (c) => {
          batch = this.#nextBatch(sealer, c, joining)
          return batch.length ? this.#land(sealer, batch, began, await this.#fly(sealer, batch, c)) : undefined
        })
      return await (isCopy ? fanout.sendCopy(send) : send())
    } catch (thrown) {
      const e = asError(thrown)
      if (batch) return batch.filter((p) => this.#failed(p, e, began)).length ? e : undefined
      if (e.retryable) return e
      // Messages that demand another owner or another receipt get their own answer.
      const sameOwner = (d: Draft) => d.owner?.name === owner?.name && d.owner?.key === owner?.key
      const alike = (d: Draft) => sameOwner(d) && d.admit === draft.admit && d.receiptTo === draft.receiptTo
      for (const p of this.#queue) if (alike(p.draft)) this.#end(p, e)
    }
  }

  /** Gets all that is needed to seal a message. */
  async #prepare(draft: Draft): Promise<Sealer> {
    if (draft.compressed) await loadCompression()
    if (this.#awaitsRenewal(draft)) await renewReplyMailbox(this.keeperOf(draft.content.replyTo!), draft.deadline)
    const sender = this.#chooseSender(draft)
    if (this.#sealer && this.#sealer.sender !== sender)
      [this.#sealer, this.#spare] = [this.#spare?.sender === sender ? this.#spare : undefined, this.#sealer]
    let sealer = this.#sealer
    if (!sealer?.usable || needsNewerSession(draft, sealer)) {
      const rules = this.box.core.directory.revision
      let known = await this.box.resolve(draft.owner)
      const { directory, nodes, succession } = this.box.core
      // Receivers go by the time at which the nodes have stored a message.
      const keyEnds = (await (succession ?? directory).findKeyEnd()) - SEALED_FOR - nodes.skew
      await directory.checkOwnSignature(known.signer)
      const expired = directory.takeExpiryWarning()
      if (expired) this.box.core.emit('warning', expired)
      const keeper = this.keeperOf(this.box.name)
      if (known.signer && succession?.hasYielded(known.signer.key)) known = await keeper.keepNow()
      if (Date.now() < keyEnds) known = await renewForSend(keeper, known, draft.deadline)
      const open = (): Sealer =>
        new Sealer(this.box, known, this.#sessionLife, rules, keyEnds, this.#chooseSender(draft))
      sealer = await opening.take<Sealer>(() => setImmediate().then(open))
      this.#sealer = sealer
      draft.listedId = undefined
      this.#strict = known.strict
      this.#sessionLife = SESSION.later
    }
    await this.findReceiptMailbox(draft)
    if (!this.#knowsForm(draft)) await this.box.resolve(draft.owner)
    return sealer
  }

  /** Whether a message names a reply mailbox of the sender's own whose keys may be due. */
  #awaitsRenewal({ content: { replyTo, replyKey } }: Draft): boolean {
    return replyTo && !replyKey ? mayNeedRenewal(this.box.core, replyTo) : false
  }

  #chooseSender({ upload }: Draft): Sealer['sender'] {
    const { identity, succession } = this.box.core
    return (upload && succession?.findUploader(upload.senderKey)) ?? identity
  }

  /** Makes sure that the receipt that a message asks for can arrive. */
  async findReceiptMailbox({ receiptTo, owner, deadline }: Draft): Promise<void> {
    if (!receiptTo || this.#knowsReceiptMailbox(receiptTo)) return
    const resolve = async (maxAge: number) => (maxAge && this.box.fresh) || this.box.resolve(owner)
    const ref = await receiptRoute(this.box, this.keeperOf(receiptTo).box, resolve)
    await renewInPassing(this.keeperOf(receiptTo), deadline)
    this.#receiptMailboxes ??= new Recent(RECEIPT_MAILBOXES_KEPT)
    this.#receiptMailboxes.set(receiptTo, { ref, until: performance.now() + ROUTE_FOR })
  }

  #knowsReceiptMailbox(name: string): boolean {
    return performance.now() < (this.#receiptMailboxes?.get(name)?.until ?? 0)
  }

  /** Returns whether a published message may go to the owner of a session. A refusal ends only that message. */
  async #admit(p: Pending, sealer: Sealer): Promise<boolean> {
    try {
      await p.draft.admit?.(sealer.known.signer!)
      p.admitted = sealer
      return true
    } catch (e) {
      if (asError(e).retryable) throw e
      // The mailbox may have a new key since the session began.
      if (e instanceof Lapsed && ++p.fixes <= FIXES_MAX) this.#sealer = undefined
      else this.#end(p, asError(e))
      return false
    }
  }

  /** Returns the copies after `first` that may go in its batch, so that concurrent fan-outs share round trips. */
  async #admitJoining(first: Pending, sealer: Sealer): Promise<Set<Pending>> {
    const joining = new Set<Pending>()
    for (const p of this.#queue) {
      if (p === first) continue
      const { draft } = p
      if (joining.size === JOINING.copies || !draft.fanout || draft.content.body.length > JOINING.bodyBytes) break
      if (!this.#knowsForm(draft) || sealer.shares(draft) || isForOtherMailbox(draft, sealer)) break
      try {
        await draft.admit?.(sealer.known.signer!)
      } catch {
        break // It gets its answer when it is the first.
      }
      p.admitted = sealer
      joining.add(p)
    }
    return joining
  }

  /** Whether the form of a message can be chosen now. */
  #knowsForm({ compressed, fanout, receiptTo }: Draft): boolean {
    if ((compressed && !compressionLoaded()) || (receiptTo && !this.#knowsReceiptMailbox(receiptTo))) return false
    return !(compressed || fanout) || this.box.fresh !== undefined
  }

  /** Seals the oldest messages that are not under way, as many as a frame takes and `SEAL_FOR` allows. */
  #nextBatch(sealer: Sealer, { hello: { limits } }: Connection, joining?: Set<Pending>): Pending[] {
    const deadline = performance.now() + SEAL_FOR
    const most = Math.min(limits.batch_items, BATCH_ITEMS, Math.max(HALVE_ABOVE, this.#queue.size / 2))
    const batch: Pending[] = []
    let bytes = FRAME_ROOM
    let first = true
    for (const p of this.#queue) {
      // A message of a fan-out goes alone or with other copies, and is not sealed ahead.
      const joins = joining?.has(p) && batch.length > 0 && !isSharedPart(batch[0]) && !sealer.shares(p.draft)
      if (!joins && batch[0]?.draft.fanout) break
      if (!p.flying && (!this.#knowsForm(p.draft) || (p.draft.fanout && !first && !joins))) break
      if (!first && !p.flying && (this.#awaitsRenewal(p.draft) || isOfLaterIncarnation(p.draft, sealer))) break
      first = false
      if (p.flying) continue
      if (this.#chooseSender(p.draft) !== sealer.sender) break
      if (p.draft.admit && p.admitted !== sealer) break
      if (batch.length && !p.sealed && performance.now() > deadline) break
      try {
        if (isForgotten(p)) throw ranOut(this.#trouble)
        // A compressed body counts in full, which limits for how long a batch blocks the event loop.
        bytes += Math.max(this.#seal(sealer, p).sealed.length, p.draft.content.body.length) + ITEM_ROOM
        if ((batch.length && bytes > limits.frame_bytes) || batch.push(p) >= most) break
        if (joins) p.draft.fanout?.fallBehind()
      } catch (e) {
        this.#end(p, asError(e))
      }
    }
    return batch
  }

  #seal(sealer: Sealer, p: Pending): SendItem {
    const at = Date.now()
    if (p.sealed?.by !== sealer || Math.abs(at - p.sealed.at) > SEALED_FOR) {
      const { key, content, upload, receiptTo } = p.draft
      const { id, tag } =
        key === undefined
          ? { id: upload?.id ?? countedId(this.#producer, p.counter), tag: ZERO_ID }
          : this.box.core.identity.keyed(sealer.known.ref.id, key, content.body, Number(content.sent))
      const home = receiptTo === undefined ? undefined : this.#receiptMailboxes!.get(receiptTo)!.ref
      p.sealed = { by: sealer, item: sealer.seal(p.draft, id, tag, home), at }
    }
    return p.sealed.item
  }

  #fly(sealer: Sealer, batch: Pending[], c: Connection): Promise<Fields<'send_reply'>> {
    for (const p of batch) p.flying = true
    const lowest = batch.find((p) => p.counter)?.counter ?? 0n
    const send = {
      ...sealer.head(),
      producer: lowest ? this.#producer : Buffer.alloc(8),
      lowest_unanswered: lowest,
      items: batch.map((p) => p.sealed!.item),
    }
    const { fanout } = batch[0].draft
    const reply =
      fanout && isSharedPart(batch[0])
        ? fanout.sendShared(c, this.box.core.routes.groupOf(this.box.slot), send)
        : c.request('send', send)
    void this.#sealAhead(sealer, c, batch[0])
    return reply
  }

  /** Seals the next batch in slices, for as long as `first` is under way. */
  async #sealAhead(sealer: Sealer, c: Connection, first: Pending): Promise<void> {
    for (let sealed = 0; first.flying && this.#queue.has(first) && sealer === this.#sealer; await setImmediate()) {
      const before = sealed
      sealed = this.#nextBatch(sealer, c).length
      if (sealed <= before) return
    }
  }

  #land(sealer: Sealer, batch: Pending[], began: Moment, reply: Fields<'send_reply'>): SealMQError | undefined {
    if (reply.runs.reduce((n, run) => n + run.count, 0) !== batch.length) {
      throw new SealMQError('internal', 'the node returned the wrong number of results', { outcome: 'unknown' })
    }
    this.#strict = option(reply.options, OPTION.send_reply.strict) !== undefined
    let trouble: SealMQError | undefined
    let at = 0
    for (const { count, code, seq, duplicate } of reply.runs) {
      const error = code ? fromCode(code, reply.retry_after_millis) : undefined
      if (!error && !duplicate) sealer.stored = true
      batch.slice(at, (at += count)).forEach((p, i) => {
        if (!error && !duplicate) warnOfEarlyExpiry(sealer, p.draft)
        if (!error) this.#endStored(p, { seq: seq && seq + BigInt(i), duplicate })
        else if (p.draft.step && error.code === 'id_conflict')
          this.#endStored(p, { seq: 0n, duplicate: true, differs: true })
        else if (isCode(error, 'predecessor_failed') || (trouble && isCode(error, 'precondition_failed'))) this.#wait(p)
        else if (this.#failed(p, error, began)) trouble = error
      })
    }
    return trouble
  }

  #endStored(p: Pending, stored: Omit<Sent, 'id'>): void {
    const reuse = p.draft.step?.complete(this.box.name)
    if (reuse) p.flying = false
    this.#end(p, reuse ?? withJSON({ id: hex(p.sealed!.item.header.id), ...stored }))
  }

  /** Keeps a message for the next batch that was refused only because of an earlier one in its own batch. */
  #wait(p: Pending): void {
    p.flying = false
    if (p.doomed) this.#end(p, p.doomed)
  }

  /** Mends what can be mended, and returns whether the message is to be sent again. */
  #failed(p: Pending, e: SealMQError, began: Moment): boolean {
    p.flying = false
    if (e.outcome === 'unknown') p.doubt ??= began
    let again = e.retryable && !failsFast(p.draft, e)
    this.#doubtSubscriber(p, e)
    if (isCode(e, 'session_unknown', 'mailbox_gone', 'expired', 'clock_skew')) {
      // If the header does not help, an import may have stored it, and the session then belongs to no sender.
      if (e.code === 'session_unknown' && p.fixes !== NEW_SESSION_AFTER) p.sealed!.by.stored = false
      else this.#sealer = undefined
      again = ++p.fixes <= FIXES_MAX
    } else if (isCode(e, 'receipt_mailbox', 'receipt_undeliverable') && p.draft.receiptTo) {
      // The receipt mailbox may have been created again. If not, looking it up gives the better error.
      this.keeperOf(p.draft.receiptTo).box.outdate()
      this.box.outdate()
      this.#receiptMailboxes = undefined
      again = ++p.fixes <= FIXES_MAX
    } else {
      p.fixes = 0
    }
    if (p.draft.fanout) p.sealed = undefined // a thousand copies must not wait in memory
    if (p.doomed || !again) this.#end(p, p.doomed ?? explained(e, p.draft))
    return again && !p.doomed
  }
}

/** Says more about a refusal if an option of the message may be the reason. The reply of a node has no text. */
function explained(e: SealMQError, { due, priority }: Draft): SealMQError {
  if (e.code !== 'bad_request' || !(due || priority)) return e
  const late = 'the message would expire before it is due'
  const shorter = "Choose a shorter delay, or ask the mailbox's owner to raise its TTL"
  if (!priority) return new SealMQError(e.code, late, { hint: shorter })
  const detail = `the mailbox is set to order=strict, which allows no priorities${due ? `, or ${late}` : ''}`
  const hint = `Send the message without a priority${due ? ', or choose a shorter delay' : ''}`
  return new SealMQError(e.code, detail, { hint })
}

function predecessorFailed(cause: SealMQError): SealMQError {
  const detail = `an earlier message with the same ordering key failed with ${cause.code}`
  const hint = 'Handle the earlier failure first, then send the messages again in their order'
  return new SealMQError('predecessor_failed', detail, { hint })
}

/** Whether the name was taken again since a session began. Its earlier owner must not decide about a copy. */
const isForOtherMailbox = ({ listedId }: Draft, { known }: Sealer) => listedId?.equals(known.ref.id) === false

/** Whether the input of a step comes from a restore that this client has not noticed yet. */
const isOfLaterIncarnation = ({ step }: Draft, { known }: Sealer) => (step?.incarnation ?? 0n) > known.incarnation

const needsNewerSession = (draft: Draft, sealer: Sealer) =>
  isForOtherMailbox(draft, sealer) || isOfLaterIncarnation(draft, sealer)

const isSharedPart = (p: Pending) => option(p.sealed!.item.header.options, OPTION.header.shared) !== undefined

const failsFast = (draft: Draft, e: SealMQError) => draft.failFast && isCode(e, 'full', 'paused')

const isForgotten = (p: Pending) => p.doubt !== undefined && since(p.doubt) > REPEAT_FOR
