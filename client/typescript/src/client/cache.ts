// The mailboxes of a client, by name. Past its limits, the cache drops some at random, so that a program that visits
// too many in turn still finds most of them. It finds a dropped mailbox again for as long as anything uses that.
import type { Mailbox, Memory } from './mailbox.js'

/** Limits the idle mailboxes that a client keeps, and also the dropped ones that it remembers. */
const MAILBOXES_MAX = 32_768
/** How many entries are added between two searches for those that can be forgotten. */
const SPARE_ENTRIES = MAILBOXES_MAX / 8
/** About the memory of a mailbox that can open messages, and of each of its keys. */
const [RECEIVER_BYTES, KEY_BYTES] = [9000, 3000]

/** A set from which a random member can be taken. */
class Pool<T> {
  readonly #members: T[] = []
  readonly #places = new Map<T, number>()

  get size(): number {
    return this.#members.length
  }

  has(member: T): boolean {
    return this.#places.has(member)
  }

  add(member: T): void {
    if (!this.has(member)) this.#places.set(member, this.#members.push(member) - 1)
  }

  delete(member: T): void {
    const place = this.#places.get(member)
    if (place === undefined) return
    const last = this.#members.pop() as T
    if (last !== member) {
      this.#members[place] = last
      this.#places.set(last, place)
    }
    this.#places.delete(member)
  }

  pickMember(): T {
    return this.#members[Math.floor(Math.random() * this.size)]
  }
}

/** `Ends` is what belongs to a mailbox. It lasts for as long as the mailbox does. */
export class MailboxCache<Ends> {
  /** Limits the keys and key records of the idle mailboxes. */
  static maxBytes = 64 << 20

  readonly #entries = new Map<string, { box: WeakRef<Mailbox>; memory: Memory }>()
  readonly #ends = new WeakMap<Mailbox, Ends>()
  readonly #weights = new WeakMap<Mailbox, number>()
  readonly #kept = new Pool<Mailbox>()
  /** The kept mailboxes that have keys. */
  readonly #heavy = new Pool<Mailbox>()
  #bytes = 0
  #forgetAt = 0

  constructor(readonly create: (name: string, memory: Memory) => [Mailbox, Ends]) {}

  findEnds(name: string): Ends {
    const entry = this.#entries.get(name)
    const box = entry?.box.deref() ?? this.#addMailbox(name, entry?.memory ?? {})
    if (!this.#kept.has(box)) this.#keepMailbox(box)
    return this.#ends.get(box) as Ends
  }

  /** Notes how many private keys a mailbox has in memory. */
  weighMailbox(box: Mailbox, keys: number): void {
    const bytes = RECEIVER_BYTES + keys * KEY_BYTES
    if (this.#weights.get(box) === bytes) return
    this.#dropMailbox(box)
    this.#weights.set(box, bytes)
    this.#keepMailbox(box)
  }

  #addMailbox(name: string, memory: Memory): Mailbox {
    const [box, ends] = this.create(name, memory)
    this.#ends.set(box, ends)
    this.#entries.set(name, { box: new WeakRef(box), memory })
    if (this.#entries.size >= this.#forgetAt) this.#forgetUnused()
    return box
  }

  #keepMailbox(box: Mailbox): void {
    const bytes = this.#weights.get(box) ?? 0
    while (this.#heavy.size && this.#bytes + bytes > MailboxCache.maxBytes) this.#dropMailbox(this.#heavy.pickMember())
    if (this.#kept.size >= MAILBOXES_MAX) this.#dropMailbox(this.#kept.pickMember())
    this.#kept.add(box)
    if (bytes) this.#heavy.add(box)
    this.#bytes += bytes
  }

  #dropMailbox(box: Mailbox): void {
    if (this.#heavy.has(box)) this.#bytes -= this.#weights.get(box) ?? 0
    this.#heavy.delete(box)
    this.#kept.delete(box)
  }

  #forgetUnused(): void {
    for (const [name, { box }] of this.#entries) {
      if (this.#entries.size <= MAILBOXES_MAX) break
      if (!box.deref()) this.#entries.delete(name)
    }
    this.#forgetAt = Math.max(this.#entries.size, MAILBOXES_MAX) + SPARE_ENTRIES
  }
}
