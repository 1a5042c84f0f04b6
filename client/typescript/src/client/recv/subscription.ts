// A subscription that outlasts connections and leaders. It holds what its feed brings, and keeps the leases.
import { randomBytes } from 'node:crypto'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { hex } from '../../internal/bytes.js'
import { SECOND } from '../../internal/time.js'
import { CREDIT_BYTES_MAX, CREDIT_MESSAGES_MAX, type Fields } from '../../wire/index.js'
import { checkSignal } from '../conn/retry.js'
import type { Core } from '../core.js'
import { asError, closed, inRange, SealMQError, usual } from '../error.js'
import { backoff, Bell, onAbort, Shared, sleep } from '../wait.js'
import type { Credit, Feed, Sink } from './feed.js'
import { type Held, LEASES_EVERY } from './held.js'
import { checkLeaseOptions, type Delivered, type Inbox, type Kind, LEASE_OPTIONS, type LeaseOptions } from './inbox.js'
import { PatternFeed } from './pattern.js'
import type { Settler } from './settler.js'
import { Share } from './share.js'
import { MailboxFeed } from './single.js'

export interface SubscribeOptions extends LeaseOptions {
  /** Stops the subscription gracefully. Prefetched messages that the program has not seen are released. */
  signal?: AbortSignal
  /** The prefetch limit: the maximum number of unsettled messages that the client holds. Defaults to 256. */
  credit?: number
  /** The prefetch limit in sealed bytes. Defaults to 8 MiB. It can be exceeded by one message for each mail group. */
  creditBytes?: number
}
export const SUBSCRIBE_OPTIONS = ['signal', 'credit', 'creditBytes', ...LEASE_OPTIONS] as const

const KEYS_EVERY = 10 * SECOND
/** For how long messages are handed out before timers and sockets get their turn. */
const YIELD_AFTER = 2

/** One mailbox, or all that match a pattern. */
export type Subject = Inbox | { pattern: string; inboxOf(name: string): Inbox }

export class Subscription<T> implements Sink {
  readonly receiver = randomBytes(16)
  readonly lease: number
  readonly creditBytes: number
  readonly #creditMessages: number
  /** In place of the credit for messages. */
  readonly #share?: Share
  readonly #feed: Feed
  readonly #stopping = new AbortController()
  readonly #abandoned = new AbortController()
  readonly #changed = new Bell()
  /** All that is held, and those of them that the program has not seen. */
  readonly #held = new Map<bigint | string, Held>()
  readonly #queue: { held: Held; from: Inbox }[] = []
  readonly #cleanups: (() => void)[] = []
  readonly #running: Promise<void>
  #heldBytes = 0
  /** How many have left the queue, and have not come to `finish`. */
  #begun = 0
  #creditDue = false
  #yieldedAt = 0
  #error?: SealMQError

  /**
   * `workers` is how many messages the program handles at once. With `fair`, it takes a share at the pace of the calls
   * of `finish`. Call `end` when it takes no more.
   */
  constructor(
    readonly core: Core,
    readonly settler: Settler,
    subject: Subject,
    readonly kind: Kind<T>,
    readonly options: SubscribeOptions,
    readonly workers: number,
    fair: boolean,
  ) {
    const mebibytes = fair ? Math.min(Math.max(32, workers), CREDIT_BYTES_MAX >> 20) : 8
    this.#creditMessages = inRange('credit', options.credit ?? 256, 1, CREDIT_MESSAGES_MAX)
    this.creditBytes = inRange('creditBytes', options.creditBytes ?? mebibytes << 20, 1, CREDIT_BYTES_MAX)
    this.#feed =
      'pattern' in subject ? new PatternFeed(this, subject.pattern, subject.inboxOf) : new MailboxFeed(this, subject)
    this.lease = checkLeaseOptions(options)
    checkSignal(options.signal)
    this.#cleanups.push(
      onAbort(options.signal, () => this.stop()),
      onAbort(core.life, () => this.abandon(closed())),
    )
    if (fair) this.#pace((this.#share = new Share(workers)))
    const looking = new Shared<void>()
    const timers = [
      setInterval(() => this.#keepLeases(), LEASES_EVERY),
      setInterval(() => looking.run(() => this.#feed.keepKeys()), KEYS_EVERY),
    ]
    this.#cleanups.push(() => timers.forEach(clearInterval))
    if (options.signal?.aborted) this.stop()
    // Not before the end of the streams, which would bring the messages again.
    this.#running = this.#feed.run().then(() => void this.giveBack())
  }

  get #stopped(): boolean {
    return this.#stopping.signal.aborted
  }

  get stopping(): AbortSignal {
    return this.#stopping.signal
  }
  get abandoned(): AbortSignal {
    return this.#abandoned.signal
  }
  /** Why it has stopped by itself. */
  get error(): SealMQError | undefined {
    return this.#error
  }

  /** The next message, or none once it has been stopped. One call at a time. */
  async next(): Promise<Delivered<T> | undefined> {
    for (let refusals = 0; ;) {
      if (performance.now() - this.#yieldedAt > YIELD_AFTER) {
        await nextTurn()
        this.#yieldedAt = performance.now()
      }
      while (!this.#stopped && !this.#queue.length) await this.#changed.next()
      if (this.#error) throw this.#error
      if (this.#stopped) return undefined
      // It stays in the queue until it is open, so that it goes back with the others if they do meanwhile.
      const { held, from } = this.#queue[0]
      // Only the nodes know whether a lease that looks over still holds.
      if (!held.lost && performance.now() >= held.ends) {
        const failure = await held.extend(this.lease).then(() => undefined, asError)
        if (failure?.retryable) continue // The lease outlasts an outage.
        if (failure) held.lose(failure)
      }
      const message = held.lost ? undefined : await from.open(held, this.options, this.kind)
      if (this.#stopped || this.#queue[0]?.held !== held) continue
      this.#queue.shift()
      this.#begun++
      if (message && !(message instanceof SealMQError)) return { message, held }
      this.finish(held)
      if (message && !this.#queue.length) await sleep(backoff(refusals++), this.stopping) // it may come again at once
    }
  }

  /** Makes room in a fair share for the next message. */
  finish(held: Held): void {
    this.#begun--
    this.#share?.finish(held.answer)
    this.#creditSoon()
  }

  /** Takes no more messages. Leases of those that the program has are still kept. */
  stop(error?: SealMQError): void {
    if (this.#stopped) return
    this.#error = error
    this.#stopping.abort()
    this.#changed.ring()
  }

  /** Stops, and waits until nothing is held any more. */
  async drain(): Promise<void> {
    this.stop()
    await this.#running
    await this.#changed.until(() => !this.#held.size)
  }

  /** Like `drain`, but leaves messages that the program has not decided about to their leases. */
  async end(): Promise<void> {
    this.stop()
    await this.#running
    for (const held of this.#held.values()) if (!held.verdict) this.#drop(held)
    await this.drain()
    for (const cleanup of this.#cleanups) cleanup()
  }

  /** Ends it at once, with the verdicts that are on their way. Returns how many messages are left to their leases. */
  abandon(why: SealMQError): number {
    const left = this.#held.size
    this.stop()
    this.#abandoned.abort()
    for (const held of this.#held.values()) held.lose(why)
    for (const cleanup of this.#cleanups) cleanup()
    return left
  }

  async giveBack(): Promise<void> {
    const released = this.#queue.splice(0).map(({ held }) => held.release())
    this.#share?.reset()
    await Promise.all(released)
  }

  /** Ends each period of a share, and looks for messages that are stuck behind slow ones. */
  #pace(share: Share): void {
    let timer: NodeJS.Timeout
    const endPeriod = () => {
      share.endPeriod()
      const oldest = this.#queue[0]?.held
      if (oldest && share.isStuck(performance.now() - oldest.came)) this.#feed.shed()
      timer = setTimeout(endPeriod, share.period)
    }
    endPeriod()
    onAbort(this.stopping, () => clearTimeout(timer))
  }

  /** The id of the mailbox is left out if there is only one name: then it changes only if that is created again. */
  #keyOf(mailboxId: Buffer, seq: bigint): bigint | string {
    return this.#feed instanceof PatternFeed ? `${hex(mailboxId)} ${seq}` : seq
  }

  holds(mailboxId: Buffer, seq: bigint, lease: Buffer): boolean {
    return this.#held.get(this.#keyOf(mailboxId, seq))?.lease.id.equals(lease) ?? false
  }

  take(from: Inbox, d: Fields<'deliver'>, incarnation: bigint): void {
    for (const held of from.take(d, incarnation, this.abandoned)) {
      const key = this.#keyOf(d.mailbox.id, held.item.seq)
      const before = this.#held.get(key)
      if (before && !before.isMessageOf(held)) {
        before.lose(usual('mailbox_gone', 'the mailbox was deleted and created again'))
      } else if (before?.isBackIn(held)) {
        this.#drop(before)
      } else if (before) {
        before.takeLease(held) // a new stream first brings what the receiver still holds
        continue
      }
      held.onDone = this.#drop
      held.repeatsUntil = this.stopping
      this.#held.set(key, held)
      this.#heldBytes += held.item.sealed.length
      this.#queue.push({ held, from })
    }
    this.#creditSoon()
    this.#changed.ring()
  }

  readonly #drop = (held: Held): void => {
    const key = this.#keyOf(held.lease.mailbox.id, held.item.seq)
    if (this.#held.get(key) !== held) return
    this.#held.delete(key)
    this.#heldBytes -= held.item.sealed.length
    this.#creditSoon()
    if (!this.#held.size) this.#changed.ring()
  }

  room({ messages, bytes }: Credit): Credit {
    const free = this.#share
      ? this.#share.size - this.#queue.length - this.#begun
      : this.#creditMessages - this.#held.size
    return {
      messages: Math.max(0, free - Math.max(messages, 0)),
      bytes: Math.min(Math.max(0, this.creditBytes - this.#heldBytes - bytes), CREDIT_BYTES_MAX),
    }
  }

  #creditSoon(): void {
    if (this.#creditDue) return
    this.#creditDue = true
    setImmediate(() => {
      this.#creditDue = false
      this.#feed.offerCredit()
    })
  }

  /** Extends every lease of which less than two thirds are left. */
  #keepLeases(): void {
    const now = performance.now()
    for (const held of this.#held.values()) {
      if (!held.needsExtension(this.lease, now)) continue
      held.extend(this.lease).catch((e) => {
        if (held.lost && !this.abandoned.aborted) this.core.emit('warning', asError(e))
      })
    }
  }
}
