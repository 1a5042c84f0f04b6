// The feed of all mailboxes that match a pattern. It has a stream for each mail group, and lends its one credit to the
// groups that have messages. A node returns what it cannot use, so no group keeps a handler from another's messages.
import { HOUR, MINUTE } from '../../internal/time.js'
import { isPattern } from '../../wire/index.js'
import type { Connection } from '../conn/connection.js'
import { about, asError, badPattern, type SealMQError, withOutcome } from '../error.js'
import { renewKeys } from '../keys/renewal.js'
import { ignore, Shared, within } from '../wait.js'
import { type Feed, type Sink, stay } from './feed.js'
import { GroupStream } from './group.js'
import type { Inbox } from './inbox.js'

const RENEW_EVERY = HOUR
const RENEW_AGAIN_AFTER = MINUTE

/** Whether a text is meant as a pattern, and not as a name. */
export const hasWildcard = (text: string): boolean => typeof text === 'string' && /[*>]/.test(text)

export function checkPattern(pattern: string): string {
  if (typeof pattern === 'string' && isPattern(pattern)) return pattern
  throw badPattern()
}

export class PatternFeed implements Feed {
  /** By group: the task that keeps a stream there. */
  readonly #following = new Map<number, Promise<void>>()
  /** The stream that got credit last is at the end. */
  readonly #streams = new Set<GroupStream>()
  readonly #renewing = new Shared<void>()
  #renewAt = 0

  constructor(
    readonly sink: Sink,
    readonly pattern: string,
    readonly inboxOf: (name: string) => Inbox,
  ) {}

  async run(): Promise<void> {
    const { core, stopping } = this.sink
    const begin = () => within(core.routes.begin(), Infinity, stopping).then(() => false)
    await stay(this.sink, begin, asError)
    this.#followAll()
    this.#renewSoon()
    while (this.#following.size) await Promise.all(this.#following.values())
  }

  offerCredit(): void {
    const { sink } = this
    const all = [...this.#streams]
    const lent = all.reduce((n, s) => n + Math.max(s.credit.messages, 0), 0)
    let { messages, bytes } = sink.room({ messages: lent, bytes: 0 })
    // Nodes do not return bytes. So one half of the limit is for them, in even shares, and the other for what is held.
    if (sink.stopping.aborted || bytes <= sink.creditBytes / 2) return
    const share = Math.ceil(sink.creditBytes / 2 / Math.max(this.#following.size, 1))
    let waiting = all.reduce((n, s) => n + s.waiting, 0)
    for (const s of all) {
      const part = s.waiting && Math.ceil((messages * s.waiting) / waiting)
      s.give({ messages: part, bytes: s.credit.bytes <= share / 2 ? share - s.credit.bytes : 0 })
      messages -= part
      waiting -= s.waiting
      if (part && this.#streams.delete(s)) this.#streams.add(s)
    }
  }

  shed(): void {
    void this.sink.giveBack()
  }

  async keepKeys(): Promise<void> {
    this.#renewSoon()
    for (const stream of [...this.#streams]) await stream.refresh()
  }

  /** Mailboxes without messages are never reported, but their keys expire too. */
  #renewSoon(): void {
    const { core, stopping } = this.sink
    const left = this.#renewAt - Date.now() // It is above RENEW_EVERY if the clock was set back.
    if ((left > 0 && left <= RENEW_EVERY) || !core.routes.groups.size) return
    const renew = async () => {
      let whole = true
      const failed = (name: string, e: SealMQError) => {
        whole &&= !e.retryable
        if (!stopping.aborted) core.emit('warning', about(name, e))
      }
      try {
        for await (const { mailbox, error } of renewKeys(core, this.pattern, stopping, (n) => this.inboxOf(n).keeper))
          if (error) failed(mailbox, error)
      } catch (e) {
        failed(this.pattern, asError(e))
      }
      this.#renewAt = Date.now() + (whole ? RENEW_EVERY : RENEW_AGAIN_AFTER)
    }
    this.#renewing.run(renew).catch(ignore)
  }

  /** A restore may change the number of groups. It ends every stream, so each new stream looks again. */
  #followAll(): void {
    for (const group of this.sink.core.routes.groups.keys()) {
      if (this.#following.has(group) || this.sink.stopping.aborted) continue
      const following = this.#follow(group).then(() => void this.#following.delete(group))
      this.#following.set(group, following)
    }
  }

  async #follow(group: number): Promise<void> {
    const { routes } = this.sink.core
    let resumes = false
    const listen = async (c: Connection, slot: number) => {
      this.#followAll()
      if (routes.groupOf(slot) !== group || this.sink.stopping.aborted) return
      const stream = new GroupStream(this, c, group, resumes)
      resumes = true
      this.#streams.add(stream)
      this.offerCredit()
      await stream.ended.finally(() => {
        this.#streams.delete(stream)
        this.offerCredit() // its credit goes to the others
      })
    }
    const attempt = async () => {
      const slot = routes.groups.get(group)
      if (slot !== undefined) await routes.at({ slot }, (c) => listen(c, slot))
      return slot !== undefined
    }
    await null // `#following` must have the group before `#followAll` runs again
    await stay(this.sink, attempt, (e) => withOutcome(asError(e), false))
  }
}
