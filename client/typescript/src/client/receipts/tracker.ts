// The list of messages that no receipt has confirmed. Its values are those of Go's ReceiptTracker.
import { EMPTY, hex, Reader, sha256, Writer } from '../../internal/bytes.js'
import { call, locate } from '../call.js'
import type { CallOptions } from '../conn/retry.js'
import type { Core } from '../core.js'
import { asError, checkFlag, only, usual } from '../error.js'
import { DirectoryStorage } from '../files/directory.js'
import type { Mailbox } from '../mailbox.js'
import { checkStorage, type Storage, type Values, withStorage } from '../storage.js'
import type { Receipt, ReceiptOutcome } from './receipt.js'

const VERSION = 1
const SHARDS = 256

export interface TrackerOptions {
  /** Makes only signed receipts confirm a message. */
  requireProof?: boolean
}

/** A message for which no acknowledgement has been reported. */
export interface Unconfirmed {
  mailbox: string
  /** The idempotency key. */
  key: string
  id: string
  /** When `expect` was first called for it. */
  since: Date
  /**
   * What the cluster has last said about the message. Without a receipt, the message may be waiting, may never have
   * been sent, or may have been acknowledged with a receipt that was lost.
   */
  outcome?: ReceiptOutcome
}

function format(list: Unconfirmed[]): Buffer {
  if (!list.length) return EMPTY
  const w = new Writer().u8(VERSION)
  for (const { id, since, mailbox, key, outcome = '' } of list)
    w.hex(id).u64(BigInt(since.getTime())).bytes(mailbox).bytes(key).bytes(outcome)
  return w.put(sha256(w.done())).done()
}

function parse(value: Buffer): Unconfirmed[] {
  if (!value.length) return []
  const r = new Reader(value.subarray(0, -32))
  if (!r.left || !sha256(r.bytes).equals(value.subarray(-32)))
    throw new Error('the data is damaged: restore it from a backup, or delete it to forget its messages')
  if (r.u8() !== VERSION) throw new Error(`format version ${value[0]} is not supported by this client`)
  const text = () => r.take(r.count(r.left)).toString()
  const list: Unconfirmed[] = []
  while (r.left) {
    const entry = { id: r.hex(16), since: new Date(Number(r.u64())), mailbox: text(), key: text() }
    const outcome = text() as ReceiptOutcome | ''
    list.push(outcome ? { ...entry, outcome } : entry)
  }
  return list
}

function checkId(what: string, id: unknown): string {
  if (typeof id === 'string' && /^[0-9a-f]{32}$/.test(id)) return id
  throw usual('bad_request', `the argument must be ${what}`)
}

/**
 * Remembers which messages have not been confirmed by a receipt, also across restarts. Call `expect` before each send,
 * pass each receipt to `note`, and check `unconfirmed` regularly. Several processes can share its directory or storage.
 *
 * Each change is one durable write of 1/256 of the list, so it suits up to about 100,000 unconfirmed messages. Mailbox
 * names and idempotency keys are stored unencrypted.
 */
export class ReceiptTracker {
  readonly #core: Core
  readonly #boxOf: (name: string) => Mailbox
  readonly #storage: Storage
  readonly #requireProof: boolean

  /** Use `Client.receiptTracker`. */
  constructor(core: Core, boxOf: (name: string) => Mailbox, place: string | Storage, options: TrackerOptions) {
    only(options, ['requireProof'])
    this.#core = core
    this.#boxOf = boxOf
    this.#storage = typeof place === 'string' && place ? new DirectoryStorage(place) : checkStorage(place as Storage)
    this.#requireProof = checkFlag('requireProof', options.requireProof)
  }

  /**
   * Records that the client is about to send a message with this `key` and with `receiptTo`. Call it before the send,
   * so that neither a crash nor a fast receipt can come in between. For a fan-out, call it for each mailbox. It is safe
   * to repeat while the message is unconfirmed.
   */
  async expect(mailbox: string, key: string, options: CallOptions = {}): Promise<void> {
    if (typeof key !== 'string' || !key) throw usual('bad_request', 'tracking a message requires an idempotency key')
    const box = this.#boxOf(mailbox)
    const ref = await call(box, options, 'asks', 'send', () => locate(box))
    const id = hex(this.#core.identity.keyed(ref.id, key, EMPTY).id)
    await this.#change(id, (found) => ({ mailbox, key, id, since: found?.since ?? new Date() }), options)
  }

  /**
   * Records a receipt. An acknowledgement removes the message from the list. Any other outcome stays with the message
   * until you call `forget`. It does not keep `proof`, so store that first.
   */
  async note(receipt: Receipt): Promise<void> {
    const id = checkId('a receipt', receipt?.id)
    const { mailbox, outcome, proof } = receipt
    await this.#change(id, (found) => {
      if (!found || (mailbox !== found.mailbox && (proof || mailbox))) return found
      if (outcome === 'acknowledged' && (proof || !this.#requireProof)) return undefined
      return outcome === 'dead' && found.outcome ? found : { ...found, outcome } // a redelivered `dead` is older
    })
  }

  /** Removes a message from the list, for example after you have delivered it in another way. */
  async forget(message: Unconfirmed): Promise<void> {
    await this.#change(checkId('an item of unconfirmed', message?.id), () => undefined)
  }

  /** Returns the messages that are not confirmed, oldest first. */
  async unconfirmed(): Promise<Unconfirmed[]> {
    const lists: Unconfirmed[][] = []
    for (let shard = 0; shard < SHARDS; shard++)
      lists.push(
        await this.#with(hex(Buffer.of(shard)), async (values, name) => parse((await values.load(name)).value)),
      )
    return lists.flat().sort((a, b) => a.since.getTime() - b.since.getTime() || (a.key < b.key ? -1 : 1))
  }

  #change(id: string, edit: (found?: Unconfirmed) => Unconfirmed | undefined, call?: CallOptions): Promise<void> {
    const change = async (values: Values, name: string) => {
      const { value, version } = await values.load(name)
      const list = parse(value)
      const at = list.findIndex((entry) => entry.id === id)
      const edited = edit(list[at])
      list.splice(at < 0 ? list.length : at, 1, ...(edited ? [edited] : []))
      const next = format(list)
      if (!next.equals(value)) await values.save(name, next, version)
    }
    return this.#with(id.slice(0, 2), change, call)
  }

  #with<T>(shard: string, attempt: (values: Values, name: string) => Promise<T>, call?: CallOptions): Promise<T> {
    const name = `receipts-${shard}`
    return withStorage(this.#storage, this.#core.life, (values) => attempt(values, name), call).catch((e) => {
      throw asError(e, 'config', `${name} of the receipt tracker`)
    })
  }
}
