// The part of a pattern's feed that one connection has for one mail group.
import { hex } from '../../internal/bytes.js'
import { SECOND } from '../../internal/time.js'
import { type Decoded, type Fields, type MailboxRef, matches, NACK } from '../../wire/index.js'
import type { Connection } from '../conn/connection.js'
import { about, asError, isCode, SealMQError, unreachable, usual } from '../error.js'
import { onAbort, sleep, within } from '../wait.js'
import { bytesOf, type Credit, type Sink } from './feed.js'
import type { Inbox } from './inbox.js'
import { type Lease, nack } from './settler.js'

/** How many mailboxes have their keys fetched at once. */
const JOINERS_MAX = 16
/** A mailbox that cannot be read is tried again after a pause that doubles. */
const [PAUSE_FIRST, PAUSE_MOST] = [SECOND, 10 * SECOND]

/** What a stream needs of its feed. */
export interface Pattern {
  readonly sink: Sink
  readonly pattern: string
  inboxOf(name: string): Inbox
  offerCredit(): void
}

/** A message that is leased to this receiver, but that the subscription does not have. */
interface Stray {
  mailbox: MailboxRef
  lease: Buffer
  seq: bigint
}

/** A mailbox that the node has found. */
interface Member {
  id: Buffer
  name: string
  /** The epochs that the node was told last, once it has joined. It keeps no inbox, so the client can drop that. */
  joined?: string
  /** It is about to join, perhaps after a pause. */
  busy: boolean
  /** The node has messages of other epochs than it was told. */
  lacks: boolean
  pause: number
}

export class GroupStream {
  /** What the node has left. */
  readonly credit: Credit = { messages: 0, bytes: 0 }
  /** How many mailboxes have messages for more credit. */
  waiting = 0
  /** Resolves if the subscription has stopped, and else rejects with the reason of the end. */
  readonly ended: Promise<void>
  readonly #over = new AbortController()
  /** By the id of the mailbox. */
  readonly #members = new Map<string, Member>()
  readonly #strays = new Map<string, Stray[]>()
  readonly #joining: Member[] = []
  #joiners = 0
  #id = 0

  constructor(
    readonly feed: Pattern,
    readonly connection: Connection,
    group: number,
    resumes: boolean,
  ) {
    const { receiver, lease, workers, stopping, kind } = feed.sink
    const fields = { group, pattern: feed.pattern, receiver, resumes, lease_millis: lease, workers, options: kind.asks }
    const unwatch = onAbort(stopping, () => {
      this.#over.abort()
      connection.tell('unsubscribe', this.#id, {})
    })
    this.ended = new Promise<void>((resolve, reject) => {
      const end = (e: SealMQError) => {
        this.#over.abort()
        if (stopping.aborted) resolve()
        else reject(e.code === 'ok' ? unreachable('the node closed the subscription') : e)
      }
      this.#id = connection.subscribe('pattern_subscribe', fields, (m) => this.#hear(m), end)
    }).finally(unwatch)
  }

  give({ messages, bytes }: Credit): void {
    this.credit.messages += messages
    this.credit.bytes += bytes
    if (messages || bytes) this.#tell({ messages, bytes })
  }

  /** Has the mailboxes that have joined read by their present key records, settings and keys. */
  async refresh(): Promise<void> {
    for (const member of [...this.#members.values()]) {
      if (!this.#has(member) || member.busy || !member.joined) continue
      const inbox = this.feed.inboxOf(member.name)
      await inbox.prepare().catch(() => this.#queue(member))
    }
  }

  #tell(news: Partial<Fields<'pattern_credit'>>): void {
    if (this.#over.signal.aborted) return
    this.connection.tell('pattern_credit', this.#id, { messages: 0, bytes: 0, keep: 0, probe: 0, joins: [], ...news })
  }

  #has(member: Member): boolean {
    return !this.#over.signal.aborted && this.#members.get(hex(member.id)) === member
  }

  #hear(m: Decoded): void {
    if (m.name === 'pattern_matches') this.#matched(m.fields)
    if (m.name !== 'deliver_many') return
    for (const d of m.fields.deliveries) {
      this.credit.messages -= d.items.length
      this.credit.bytes -= bytesOf(d)
      const member = this.#members.get(hex(d.mailbox.id))
      // A mailbox may leave and be found again while its join is on the way.
      if (member?.joined) this.feed.sink.take(this.feed.inboxOf(member.name), d, this.connection.hello.incarnation)
      else void this.#release(d.items.map(({ seq }) => ({ mailbox: d.mailbox, lease: d.lease, seq })))
    }
    this.credit.messages -= m.fields.returned
    this.waiting = m.fields.waiting
    this.feed.offerCredit()
  }

  #matched({ left, held, found }: Fields<'pattern_matches'>): void {
    for (const id of left) {
      this.#members.delete(hex(id))
      this.#strays.delete(hex(id))
    }
    for (const { mailbox, lease, seqs } of held) {
      const all = seqs.flatMap(({ first, count }) => Array.from({ length: count }, (_, i) => first + BigInt(i)))
      const strays = all.filter((seq) => !this.feed.sink.holds(mailbox.id, seq, lease))
      const before = this.#strays.get(hex(mailbox.id)) ?? []
      this.#strays.set(hex(mailbox.id), [...before, ...strays.map((seq) => ({ mailbox, lease, seq }))])
    }
    for (const { id, name } of found) {
      if (!matches(this.feed.pattern, name))
        throw new SealMQError('internal', 'the node reported a mailbox that does not match the pattern')
      const member = this.#members.get(hex(id)) ?? { id: Buffer.from(id), name, busy: false, lacks: false, pause: 0 }
      this.#members.set(hex(id), member)
      member.lacks = member.joined !== undefined
      this.#queue(member)
    }
  }

  #queue(member: Member): void {
    if (member.busy) return
    member.busy = true
    this.#joining.push(member)
    if (this.#joiners < JOINERS_MAX) void this.#joinAll()
  }

  async #joinAll(): Promise<void> {
    this.#joiners++
    for (let member = this.#joining.shift(); member; member = this.#joining.shift()) {
      const joining = member
      if (this.#has(joining)) await this.#join(joining).catch((e) => this.#failed(joining, asError(e)))
    }
    this.#joiners--
  }

  /** Gets the keys of a mailbox, and tells the node of them. */
  async #join(member: Member): Promise<void> {
    const strays = this.#strays.get(hex(member.id)) ?? []
    this.#strays.delete(hex(member.id))
    await within(this.#release(strays), Infinity, this.#over.signal) // first, so that they come before later messages
    const inbox = this.feed.inboxOf(member.name)
    if (member.lacks || member.pause || inbox.opener.known?.ref.id.equals(member.id) === false) inbox.keeper.forget()
    const { known, epochs } = await inbox.prepare().catch((e) => Promise.reject(inbox.failed(e)))
    if (!this.#has(member)) return
    if (!known.ref.id.equals(member.id)) throw usual('not_found', 'the mailbox was deleted')
    const joined = `${epochs.epoch_low} ${epochs.epoch_high}`
    if (joined !== member.joined) member.pause = 0
    else if (member.lacks) {
      member.lacks = false // after the pause it joins again, for the messages that it can open
      throw new SealMQError('no_key', 'the mailbox has messages sealed to a key that is not in the key store')
    }
    Object.assign(member, { joined, busy: false, lacks: false })
    this.#tell({ joins: [{ id: member.id, ...epochs }] })
  }

  #failed(member: Member, e: SealMQError): void {
    if (!this.#has(member)) return
    if (!member.pause && !isCode(e, 'not_found', 'closed')) this.feed.sink.core.emit('warning', about(member.name, e))
    member.pause = Math.min(Math.max(2 * member.pause, PAUSE_FIRST), PAUSE_MOST)
    void sleep(member.pause, this.#over.signal).then(() => {
      member.busy = false
      if (this.#has(member)) this.#queue(member)
    })
  }

  /** If this fails, the leases end by themselves. */
  #release(strays: Stray[]): Promise<unknown> {
    const { incarnation } = this.connection.hello
    const leases = new Map(strays.map(({ mailbox, lease }) => [lease, { name: '', mailbox, id: lease, incarnation }]))
    const { settler } = this.feed.sink
    return Promise.allSettled(
      strays.map((s) => settler.settle(leases.get(s.lease) as Lease, s.seq, nack(NACK.release))),
    )
  }
}
