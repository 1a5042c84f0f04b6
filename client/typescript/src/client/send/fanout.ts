// One message for many mailboxes. The outbox of each mailbox seals and retries its part like any other message. The
// parts that go with the shared body meet here, and travel in one request for each group.
import { type SharedBody, share } from '../../envelope/index.js'
import type { Fields, Input } from '../../wire/index.js'
import type { Connection } from '../conn/connection.js'
import { asError, SealMQError, usual } from '../error.js'
import { Bell } from '../wait.js'
import { type Draft, type FanoutPart, once, type Sent } from './draft.js'

export const MAILBOXES_MAX = 1000
/** So many copies are under way at most, and no more than have `COPY_BYTES` together. */
const COPIES_MAX = 128
const COPY_BYTES = 4 << 20
/** The parts that are ready leave when no further one has come for this many ms. */
const GATHER_FOR = 250
/** More than a part takes in a request besides its sealed bytes, its session header and its options. */
const PART_ROOM = 512
/** An error quotes so much of a name, which may be an invalid one. */
const NAME_SHOWN = 255

/** The result of a fan-out for one mailbox. It has either `sent` or `error`. */
export interface FanoutResult {
  mailbox: string
  sent?: Sent
  error?: SealMQError
  /** Whether the mailbox was sent the shared body, and not a copy of its own. */
  shared: boolean
}

/**
 * The error of a fan-out that has failed for at least one mailbox. It has the code and the hint of the first failure,
 * and names its mailbox. Its outcome is `definite` only if the message is certainly in none of the mailboxes.
 */
export class FanoutError extends SealMQError {
  constructor(
    /** One result for each name, in the order of the names. */
    readonly results: FanoutResult[],
    first: SealMQError,
  ) {
    const failed = results.filter((r) => r.error)
    const outcome = results.every((r) => r.error?.outcome === 'definite') ? 'definite' : 'unknown'
    const summary = `${failed.length} of ${results.length} mailboxes failed`
    const name = JSON.stringify(String(failed[0]?.mailbox).slice(0, NAME_SHOWN))
    const detail = [`${summary}; first error, for ${name}`, first.detail].filter(Boolean).join(': ')
    super(first.code, detail, { ...first, cause: first.cause, outcome })
  }
}

interface Part {
  send: Fields<'send'>
  resolve(reply: Fields<'send_reply'>): void
  reject(e: unknown): void
}

export class Fanout {
  readonly #body: () => SharedBody
  /** The mailboxes that have not yet had their first attempt. */
  readonly #expected: Set<string>
  readonly #copyDone = new Bell()
  #copyRoom: number
  #ready = new Map<Connection, Map<number, Part[]>>()
  #timer?: NodeJS.Timeout

  constructor(
    readonly mailboxes: readonly string[],
    readonly draft: Draft,
  ) {
    if (!Array.isArray(mailboxes)) throw usual('bad_request', 'the mailboxes must be an array of names')
    if (mailboxes.length > MAILBOXES_MAX) {
      const detail = `a fan-out is limited to ${MAILBOXES_MAX} mailboxes, but got ${mailboxes.length}`
      throw new SealMQError('too_large', detail, { hint: 'Split the list, and send to each part separately' })
    }
    this.#expected = new Set(mailboxes)
    this.#body = once(() => share(draft.compressed?.() ?? draft.content))
    this.#copyRoom = Math.min(COPIES_MAX, Math.ceil(COPY_BYTES / (1 + draft.content.body.length)))
  }

  async run(send: (mailbox: string, draft: Draft) => Promise<Sent>): Promise<FanoutResult[]> {
    const results = await this.results(send)
    const error = results.find((r) => r.error)?.error
    if (error) throw new FanoutError(results, error)
    return results
  }

  /** Like `run`, but failures are only reported in the results. */
  results(send: (mailbox: string, draft: Draft) => Promise<Sent>): Promise<FanoutResult[]> {
    const sending = new Map([...this.#expected].map((name) => [name, this.#sendTo(name, send)]))
    return Promise.all([...this.mailboxes].map((name) => sending.get(name) as Promise<FanoutResult>))
  }

  async #sendTo(mailbox: string, send: (mailbox: string, draft: Draft) => Promise<Sent>): Promise<FanoutResult> {
    let shared = false
    const fanout: FanoutPart = {
      body: this.#body,
      sendShared: (c, group, fields) => {
        shared = true
        const reply = this.#gather(c, group, fields)
        this.#arrived(mailbox)
        return reply
      },
      sendCopy: (task) => {
        shared = false
        this.#arrived(mailbox)
        return this.#withRoom(task)
      },
      fallBehind: () => {
        if (this.#expected.has(mailbox)) this.#arrived(mailbox)
      },
    }
    try {
      // Each mailbox has its own draft. A spread that adds a property is much slower, and this runs for every copy.
      return { mailbox, sent: await send(mailbox, Object.assign({ fanout }, this.draft)), shared }
    } catch (e) {
      return { mailbox, error: asError(e), shared }
    } finally {
      this.#arrived(mailbox)
    }
  }

  async #withRoom<T>(task: () => Promise<T>): Promise<T> {
    while (this.#copyRoom === 0) await this.#copyDone.next()
    this.#copyRoom--
    try {
      return await task()
    } finally {
      this.#copyRoom++
      this.#copyDone.ring()
    }
  }

  #gather(c: Connection, group: number, send: Input<'send'>): Promise<Fields<'send_reply'>> {
    const groups = this.#ready.get(c) ?? new Map<number, Part[]>()
    const parts = groups.get(group) ?? []
    this.#ready.set(c, groups.set(group, parts))
    return new Promise((resolve, reject) => {
      parts.push({ send: { ...send, options: send.options ?? [] }, resolve, reject })
    })
  }

  #arrived(mailbox: string): void {
    this.#expected.delete(mailbox)
    clearTimeout(this.#timer)
    if (this.#ready.size) this.#timer = setTimeout(() => this.#flush(), this.#expected.size ? GATHER_FOR : 0)
  }

  #flush(): void {
    for (const [c, groups] of this.#ready) {
      const room = c.hello.limits.frame_bytes - this.#body().sealed.length - PART_ROOM
      for (const parts of groups.values()) {
        while (parts.length) void this.#request(c, parts.splice(0, fitting(parts, room)))
      }
    }
    this.#ready = new Map()
  }

  async #request(c: Connection, parts: Part[]): Promise<void> {
    try {
      const sends = parts.map((part) => part.send)
      const { results, time_minutes } = await c.request('fanout', { shared: this.#body().sealed, sends })
      if (results.length !== parts.length)
        throw new SealMQError('internal', 'the node returned the wrong number of results', { outcome: 'unknown' })
      results.forEach(({ retry_after_millis, ...run }, i) => {
        parts[i].resolve({ runs: [{ count: 1, ...run }], retry_after_millis, time_minutes, options: [] })
      })
    } catch (e) {
      for (const part of parts) part.reject(e)
    }
  }
}

/** How many of the first parts fit into so many bytes. It is at least one. */
function fitting(parts: Part[], room: number): number {
  let bytes = 0
  const over = parts.findIndex(({ send: { sessions, items, options } }) => {
    bytes += PART_ROOM + sessions[0].init.length + items[0].sealed.length + (options[0]?.value.length ?? 0)
    return bytes > room
  })
  return over < 0 ? parts.length : Math.max(over, 1)
}
