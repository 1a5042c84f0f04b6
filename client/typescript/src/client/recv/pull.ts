import { randomBytes } from 'node:crypto'
import { EMPTY } from '../../internal/bytes.js'
import { PULL_PARTS_MAX } from '../../internal/limits.js'
import { BATCH_MAX, CRITICAL, type Decoded, OPTION, type Option } from '../../wire/index.js'
import { CALL_OPTIONS, type CallOptions, deadlineOf, DEFAULT_TIMEOUT, retry } from '../conn/retry.js'
import { inRange, only, SealMQError } from '../error.js'
import { backoff, ignore, sleep, within } from '../wait.js'
import type { Held } from './held.js'
import { checkLeaseOptions, type Delivered, type Inbox, type Kind, LEASE_OPTIONS, type LeaseOptions } from './inbox.js'

export interface ReceiveOptions extends LeaseOptions, CallOptions {
  /** The maximum number of messages to return. Defaults to 1. */
  max?: number
  /** How long to wait for the first message, in ms. Defaults to 0. It is added to the default `timeout`. */
  wait?: number
}

const PULL_BYTES = 8 << 20
/** A program that comes back for more messages within this many ms can handle a larger lease in time. */
const QUICK_PULL = 250
/** How many ms a pull may take on a mailbox that has messages. An older one is a long poll of an empty mailbox. */
const PULL_ANSWER_TIME = 500
const IN_PARTS = { tag: OPTION.pull.parts, value: EMPTY }

const byNumber = (a: Option, b: Option) => (a.tag & ~CRITICAL) - (b.tag & ~CRITICAL)

/** Adds the messages of a frame to `parts`, unless it is no valid part of the reply to a pull. */
function addPart(inbox: Inbox, incarnation: bigint, parts: Held[][], frame: Decoded): boolean {
  if (frame.name !== 'deliver_many' || parts.length >= PULL_PARTS_MAX) return false
  const [delivery, ...others] = frame.fields.deliveries
  if (!delivery?.items.length || others.length) return false
  parts.push(inbox.take(delivery, incarnation))
  return true
}

/** `closing` ends the call. `onAbandon` then gets what waits until the messages on their way are being returned. */
export async function receive<T>(
  inbox: Inbox,
  kind: Kind<T>,
  receiver: Buffer,
  closing: AbortSignal,
  o: ReceiveOptions,
  onAbandon?: (returning: Promise<unknown>) => void,
): Promise<Delivered<T>[]> {
  only(o, ['max', 'wait', ...LEASE_OPTIONS, ...CALL_OPTIONS])
  const max = inRange('max', o.max ?? 1, 1, BATCH_MAX)
  const wait = inRange('wait', o.wait ?? 0, 0, Infinity)
  const lease_millis = checkLeaseOptions(o)
  const until = performance.now() + wait
  const deadline = deadlineOf({ signal: o.signal, timeout: o.timeout ?? DEFAULT_TIMEOUT + wait })
  const left = (end: number) => Math.max(0, Math.ceil(end - performance.now()))
  const inParts = max > 1 && performance.now() - inbox.pulledAt < QUICK_PULL

  const pull = async (attempt: Buffer) => {
    try {
      const { known, epochs } = await inbox.prepare()
      const { routes, nodes } = inbox.box.core
      const { batch_items, wait_millis } = nodes.hello.limits
      const limits = {
        max_messages: Math.min(max, batch_items),
        max_bytes: PULL_BYTES,
        wait_millis: Math.min(left(until), wait_millis),
      }
      const options = inParts ? [...kind.asks, IN_PARTS].sort(byNumber) : kind.asks
      const fields = { mailbox: known.ref, attempt, receiver, lease_millis, ...epochs, ...limits, options }
      // If the reply fails, its parts are dropped. The node has taken their messages back, or a retry gets them again.
      const parts: Held[][] = []
      const takePart = (frame: Decoded) => inParts && addPart(inbox, known.incarnation, parts, frame)
      const last = await routes.ask(known, 'pull', fields, takePart)
      return [...parts.flat(), ...inbox.take(last, known.incarnation)]
    } catch (e) {
      throw inbox.failed(e)
    }
  }

  let refused: SealMQError | undefined
  for (let round = 0; round === 0 || left(until); round++) {
    if (refused) await sleep(Math.min(backoff(round), left(until)), closing, o.signal) // it may come again at once
    const attempt = randomBytes(16)
    let last: Promise<Held[]> | undefined
    const answeredBy = performance.now() + PULL_ANSWER_TIME
    const call = { signal: o.signal, timeout: left(deadline) }
    const delivered = await retry(closing, call, 'asks', () => (last = pull(attempt))).catch((e) => {
      // A pull cannot be taken back.
      const returning = last?.then((late) => late.forEach((held) => held.release()), ignore)
      if (returning) onAbandon?.(within(returning, left(answeredBy)))
      throw e
    })
    const messages = []
    for (const held of delivered) {
      const m = await inbox.open(held, o, kind)
      if (m instanceof SealMQError) refused = m
      else if (m) messages.push({ message: m, held })
    }
    if (messages.length) {
      inbox.pulledAt = performance.now()
      return messages
    }
    // The program may end after this call, and what is not given back by then would stay leased.
    await within(Promise.allSettled(delivered.map((held) => held.decide(held.verdict!))), left(deadline), o.signal)
  }
  if (refused) throw refused
  return []
}
