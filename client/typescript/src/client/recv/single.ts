// The feed of one mailbox. It has one stream at a time, at the leader of the mailbox's group.
import { randomBytes } from 'node:crypto'
import { Writer } from '../../internal/bytes.js'
import { type Decoded, type MailboxRef, OPTION } from '../../wire/index.js'
import type { Connection } from '../conn/connection.js'
import { type SealMQError, unreachable } from '../error.js'
import { onAbort, within } from '../wait.js'
import { awaitsFile, bytesOf, type Credit, type Feed, type Sink, stay } from './feed.js'
import type { Inbox } from './inbox.js'

/** The subscription on one connection, with the credit that the node has left. */
interface Stream extends Credit {
  connection: Connection
  id: number
  /** It is being ended so that what waits can go back. */
  yielding?: boolean
}

export class MailboxFeed implements Feed {
  #stream?: Stream
  #epochs = { epoch_low: 0, epoch_high: 0 }

  constructor(
    readonly sink: Sink,
    readonly inbox: Inbox,
  ) {}

  run(): Promise<void> {
    const { sink, inbox } = this
    onAbort(sink.stopping, () => this.#stream?.connection.tell('unsubscribe', this.#stream.id, {}))
    const attempt = async () => {
      const ready = await within(inbox.prepare(), Infinity, sink.stopping)
      if (!ready) return false
      this.#epochs = ready.epochs
      await sink.core.routes.at(ready.known, (c) => this.#listen(c, ready.known.ref))
      // The next stream must wait for this, or it would get messages that come after these.
      await within(sink.giveBack(), Infinity, sink.stopping)
      return true
    }
    return stay(sink, attempt, (e) => inbox.failed(e))
  }

  /** Gives credit when that is worth a frame: when the node has no more left than it would get. */
  offerCredit(): void {
    const s = this.#stream
    if (!s) return
    const room = this.sink.room(s)
    if (room.messages >= Math.max(s.messages, 1) || room.bytes >= Math.max(s.bytes, 1)) this.#giveCredit(s)
  }

  shed(): void {
    const s = this.#stream
    if (!s || s.yielding) return
    s.yielding = true
    s.connection.tell('unsubscribe', s.id, {}) // nothing else takes credit away from a node
  }

  /** It also tells the node of new epochs. */
  async keepKeys(): Promise<void> {
    if (!this.#stream) return
    try {
      const before = this.#epochs
      this.#epochs = (await this.inbox.prepare()).epochs
      const same = before.epoch_low === this.#epochs.epoch_low && before.epoch_high === this.#epochs.epoch_high
      if (!same && this.#stream) this.#giveCredit(this.#stream)
    } catch (thrown) {
      const e = this.inbox.failed(thrown)
      const lasts = e.code === 'key_changed' || (e.code === 'no_key' && !e.retryable)
      if (lasts && !awaitsFile(this.sink.core, e)) this.sink.stop(e)
      else this.sink.core.emit('warning', e)
    }
  }

  /** Resolves if this side has ended the stream, and else rejects with the reason. */
  #listen(connection: Connection, mailbox: MailboxRef): Promise<void> {
    const { sink } = this
    return new Promise((resolve, reject) => {
      if (sink.stopping.aborted) return resolve()
      const stream: Stream = { connection, id: 0, ...sink.room({ messages: 0, bytes: 0 }) }
      const fields = {
        mailbox,
        attempt: randomBytes(16),
        receiver: sink.receiver,
        ...this.#epochs,
        lease_millis: sink.lease,
        credit_messages: stream.messages,
        credit_bytes: stream.bytes,
        options: [{ tag: OPTION.subscribe.workers, value: new Writer().count(sink.workers).done() }, ...sink.kind.asks],
      }
      const hear = (m: Decoded) => {
        if (m.name !== 'deliver') return
        stream.messages -= m.fields.items.length
        stream.bytes -= bytesOf(m.fields)
        sink.take(this.inbox, m.fields, connection.hello.incarnation)
      }
      const ended = (e: SealMQError) => {
        this.#stream = undefined
        if (sink.stopping.aborted || (stream.yielding && e.code === 'ok')) resolve()
        else reject(e.code === 'ok' ? unreachable('the node closed the subscription') : e)
      }
      stream.id = connection.subscribe('subscribe', fields, hear, ended)
      this.#stream = stream
    })
  }

  #giveCredit(s: Stream): void {
    if (this.sink.stopping.aborted) return
    const room = this.sink.room(s)
    s.messages += room.messages
    s.bytes += room.bytes
    s.connection.tell('credit', s.id, { ...room, ...this.#epochs })
  }
}
