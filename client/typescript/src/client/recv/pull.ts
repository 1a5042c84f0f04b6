import { randomBytes } from 'node:crypto'
import { BATCH_MAX } from '../../wire/index.js'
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

/** `closing` ends the call. */
export async function receive<T>(
  inbox: Inbox,
  kind: Kind<T>,
  receiver: Buffer,
  closing: AbortSignal,
  o: ReceiveOptions,
): Promise<Delivered<T>[]> {
  only(o, ['max', 'wait', ...LEASE_OPTIONS, ...CALL_OPTIONS])
  const max = inRange('max', o.max ?? 1, 1, BATCH_MAX)
  const wait = inRange('wait', o.wait ?? 0, 0, Infinity)
  const lease_millis = checkLeaseOptions(o)
  const until = performance.now() + wait
  const deadline = deadlineOf({ signal: o.signal, timeout: o.timeout ?? DEFAULT_TIMEOUT + wait })
  const left = (end: number) => Math.max(0, Math.ceil(end - performance.now()))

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
      const fields = { mailbox: known.ref, attempt, receiver, lease_millis, ...epochs, ...limits, options: kind.asks }
      return inbox.take(await routes.ask(known, 'pull', fields))
    } catch (e) {
      throw inbox.failed(e)
    }
  }

  let refused: SealMQError | undefined
  for (let round = 0; round === 0 || left(until); round++) {
    if (refused) await sleep(Math.min(backoff(round), left(until)), closing, o.signal) // it may come again at once
    const attempt = randomBytes(16)
    let last: Promise<Held[]> | undefined
    const call = { signal: o.signal, timeout: left(deadline) }
    const delivered = await retry(closing, call, 'asks', () => (last = pull(attempt))).catch((e) => {
      last?.then((late) => late.forEach((held) => held.release()), ignore) // a pull cannot be taken back
      throw e
    })
    const messages = []
    for (const held of delivered) {
      const m = await inbox.open(held, o, kind)
      if (m instanceof SealMQError) refused = m
      else if (m) messages.push({ message: m, held })
    }
    if (messages.length) return messages
    // The program may end after this call, and what is not given back by then would stay leased.
    await within(Promise.allSettled(delivered.map((held) => held.decide(held.verdict!))), left(deadline), o.signal)
  }
  if (refused) throw refused
  return []
}
