import { asError } from '../error.js'
import { Bell } from '../wait.js'
import type { Message } from './message.js'
import type { SubscribeOptions, Subscription } from './subscription.js'

/** Returning acknowledges the message and throwing rejects it, unless the handler has given a verdict itself. */
export type Handler = (message: Message) => unknown

export interface WorkOptions extends SubscribeOptions {
  /** How many messages are handled at once: 1 unless set, which keeps their order. */
  concurrency?: number
}

/** Runs handlers until the subscription is stopped, and waits for the last of them. */
export async function work(subscription: Subscription, handler: Handler): Promise<void> {
  const { emit } = subscription.inbox.box.core
  const warn = (e: unknown) => emit('warning', asError(e))
  const finished = new Bell()
  let running = 0

  // The next handler does not wait for the answer to a verdict.
  const handle = async (m: Message) => {
    running++
    try {
      await handler(m)
      m.ack().catch(warn)
    } catch (e) {
      emit('failed', e, m)
      m.reject().catch(warn)
    }
    running--
    finished.ring()
  }

  try {
    for (let m; (m = await subscription.next());) {
      void handle(m)
      while (running >= subscription.workers) await finished.next()
    }
  } finally {
    await finished.until(() => running === 0)
    await subscription.end()
  }
}
