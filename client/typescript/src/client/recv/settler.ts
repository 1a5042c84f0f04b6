// Sends verdicts. Those that are given in one turn of the event loop and say the same share a frame.
import type { SendSession } from '../../envelope/index.js'
import { EMPTY, hex } from '../../internal/bytes.js'
import { CODES, type Fields, type MailboxRef, OPTION, type Option, option, rangesOf } from '../../wire/index.js'
import { retry } from '../conn/retry.js'
import type { Core } from '../core.js'
import { asError, fromCode, SealMQError, withOutcome } from '../error.js'
import { withJSON } from '../json.js'
import { Bell } from '../wait.js'

/** The right to the messages of one delivery. */
export interface Lease {
  name: string
  mailbox: MailboxRef
  id: Buffer
  /** The incarnation of the node that has given it. */
  incarnation: bigint
  /** Aborted when nobody waits for the answers to its verdicts any more. */
  signal?: AbortSignal
}

export type Verdict =
  | { kind: 'ack' }
  | { kind: 'nack'; code: number; app_code: number; delay_millis: number; options: Option[]; detail?: Buffer }
  | { kind: 'extend'; lease_millis: number }

export const ACK: Verdict = { kind: 'ack' }
export const nack = (code: number, delay_millis = 0, app_code = 0, final = false): Verdict => ({
  kind: 'nack',
  code,
  app_code,
  delay_millis,
  options: final ? [{ tag: OPTION.nack.final, value: EMPTY }] : [],
})

/** A signed receipt as an ack carries it. `body` is its clear header and its sealed bytes. */
export interface SealedReceipt {
  target: MailboxRef
  session: SendSession
  /** Of the identity that has opened the session. */
  lineage?: Buffer
  body: Buffer
}

/** This keeps a frame with the longest receipts well below the maximum size. */
const RECEIPTS_PER_FRAME = 64

interface Call {
  seq: bigint
  receipt?: SealedReceipt
  resolve(left: number): void
  reject(e: SealMQError): void
}

export class Settler {
  #open = new Map<Lease, Map<string, { verdict: Verdict; calls: Call[] }>>()
  #unanswered = 0
  readonly #answered = new Bell()

  constructor(readonly core: Core) {}

  /** Resolves with what is left of the lease after an extension. */
  settle(lease: Lease, seq: bigint, verdict: Verdict, receipt?: SealedReceipt): Promise<number> {
    if (!this.#open.size) setImmediate(() => this.#sendAll())
    const frames = this.#open.get(lease) ?? this.#open.set(lease, new Map()).get(lease)!
    const key = receipt ? hex(receipt.session.id) : verdict === ACK ? '' : JSON.stringify(verdict)
    const { calls } = frames.get(key) ?? frames.set(key, { verdict, calls: [] }).get(key)!
    this.#unanswered++
    return new Promise((resolve, reject) => calls.push({ seq, receipt, resolve, reject }))
  }

  /** Waits until every verdict has its answer. */
  flush(): Promise<void> {
    return this.#answered.until(() => this.#unanswered === 0)
  }

  #sendAll(): void {
    for (const [lease, frames] of this.#open) {
      for (const { verdict, calls } of frames.values()) {
        const most = calls[0].receipt ? RECEIPTS_PER_FRAME : calls.length
        while (calls.length) void this.#send(lease, verdict, calls.splice(0, most))
      }
    }
    this.#open = new Map()
  }

  #receiptsOf({ target, session, lineage }: SealedReceipt, calls: Call[], seqs: bigint[]) {
    const items = seqs.map((seq) => ({ seq, body: calls.find((call) => call.seq === seq)!.receipt!.body }))
    return { target, init: session.init, items, options: lineage && [{ tag: OPTION.send.lineage, value: lineage }] }
  }

  /** Verdicts may be repeated: a message stays acked under the lease that has acked it. */
  async #send({ name, mailbox, id, signal }: Lease, verdict: Verdict, calls: Call[]): Promise<void> {
    const given = calls.map((call) => call.seq)
    const ascends = given.every((seq, i) => i === 0 || given[i - 1] < seq)
    const seqs = ascends ? given : [...new Set(given)].sort((a, b) => (a < b ? -1 : 1))
    const fields = { mailbox, lease: id, seqs: rangesOf(seqs), detail: EMPTY, ...verdict }
    let unknown = false
    let receipts = calls[0].receipt && this.#receiptsOf(calls[0].receipt, calls, seqs)
    const attempt = async (): Promise<Fields<'lease_reply'>> => {
      try {
        const { routes } = this.core
        const reply = await (receipts
          ? routes.ask(mailbox, 'ack_receipts', { mailbox, lease: id, ...receipts })
          : routes.ask(mailbox, verdict.kind, fields))
        const again = reply.runs.find((run) => CODES[run.code]?.[2])
        if (again) throw fromCode(again.code)
        return reply
      } catch (e) {
        unknown ||= asError(e).outcome === 'unknown'
        if (!receipts || asError(e).retryable) throw e
        receipts = undefined // whatever is wrong with the receipts must not prevent the acks
        return attempt()
      }
    }
    try {
      const reply = await retry(this.core.life, { signal }, 'changes', attempt)
      const codes = reply.runs.flatMap((run) => Array<number>(run.count).fill(run.code))
      if (codes.length !== seqs.length)
        throw new SealMQError('internal', 'the node returned the wrong number of results', { outcome: 'unknown' })
      const dead = option(reply.options, OPTION.lease_reply.dead)
      seqs.forEach((seq, i) => {
        if (dead && dead[i >> 3] & (1 << (i % 8))) this.core.emit('dead', withJSON({ mailbox: name, seq }))
      })
      const failed = new Map<bigint, SealMQError>()
      codes.forEach((code, i) => code && failed.set(seqs[i], fromCode(code)))
      for (const call of calls) {
        const e = failed.size ? failed.get(call.seq) : undefined
        if (e) call.reject(unknown ? withOutcome(e, true) : e)
        else call.resolve(reply.lease_millis)
      }
    } catch (e) {
      for (const call of calls) call.reject(asError(e))
    }
    this.#unanswered -= calls.length
    this.#answered.ring()
  }
}
