import { SECOND } from '../../internal/time.js'
import { Aborted, asError, closed, inRange, SealMQError, usual } from '../error.js'
import { Bell, ignore, sleep, within } from '../wait.js'
import type { Held } from './held.js'
import type { Delivered } from './inbox.js'
import { EXIT_ALLOWANCE, stillRunning, type TimeLimit } from './limit.js'
import type { Message } from './message.js'
import { inOwnSentryScope } from './sentry.js'
import type { SubscribeOptions, Subscription } from './subscription.js'
import type { TraceHandler } from './traced.js'

/**
 * Handles one message. Unless the handler settles the message itself, returning acknowledges it and throwing rejects
 * it. When `message.signal` is aborted, throw to give up. That counts as a failure only after `timeLimit`.
 */
export type Handler = (message: Message) => unknown

export type Settleable = Pick<Message, 'ack' | 'reject'>

export interface WorkOptions extends SubscribeOptions {
  /** The number of concurrent handlers. Defaults to 1, which handles messages in the order of delivery. */
  concurrency?: number
  /**
   * How long a handler may take, in ms, up to 24 days. By default, and with 0 or `Infinity`, there is no limit. At the
   * limit, `message.signal` is aborted. Returning still acknowledges the message. Throwing is a failure, whose last
   * error names the limit. If the handler still runs after `grace`, or after a second if that is longer, `work`
   * stops and fails with `timeout`. The process should then exit at once. The message fails only after the other
   * handlers have finished, and is not retried for five seconds.
   */
  timeLimit?: number
  /**
   * Starts a graceful shutdown. No new handler starts, prefetched messages are released, and running handlers have
   * `grace` ms to finish.
   */
  signal?: AbortSignal
  /**
   * A fixed prefetch limit: the maximum number of unsettled messages that the client holds. By default, prefetch is
   * adaptive: one message for each handler if the handlers are slow, and about 100 ms of work if they are fast.
   */
  credit?: number
  /**
   * The prefetch limit in sealed bytes. With `credit`, it defaults to 8 MiB. Otherwise it defaults to 32 MiB or 1 MiB
   * for each handler, whichever is larger.
   */
  creditBytes?: number
  /**
   * The grace period: how long running handlers continue after a shutdown starts, in ms. Then `message.signal` is
   * aborted, and the message of a handler that throws is released. Defaults to 20,000, or to four fifths of
   * `stopWithin` if that is set. It may be `Infinity`.
   */
  grace?: number
  /**
   * The maximum duration of a shutdown in ms. If a handler hangs or no node responds, `work` fails with `timeout` after
   * this time. The messages of handlers that are still running are released up to 2 s earlier. Defaults to `grace` plus
   * 5,000.
   */
  stopWithin?: number
}

/** Together they stay below the 30 s after which Kubernetes kills a process. */
const [GRACE, AFTER_GRACE] = [20 * SECOND, 5 * SECOND]
/** The part of a stop that is kept for giving back the messages of handlers that hang. */
const LAST_VERDICTS = 2 * SECOND
/** As good as `Infinity`, and it can be added to. */
const FOR_EVER = 2 ** 50

/** How long the three parts of a stop last at most. */
export interface StopTimes {
  grace: number
  givingUp: number
  verdicts: number
}

export function stopTimes(o: WorkOptions): StopTimes {
  const bound = inRange('stopWithin', o.stopWithin, 1, Infinity)
  const grace = Math.min(inRange('grace', o.grace, 0, Infinity) ?? (bound ? bound * 0.8 : GRACE), FOR_EVER)
  const rest = bound ? bound - grace : AFTER_GRACE
  if (rest <= 0) throw usual('bad_request', 'the option stopWithin must be longer than grace')
  const verdicts = Math.min(rest / 2, LAST_VERDICTS)
  return { grace, givingUp: rest - verdicts, verdicts }
}

/** A handler that has asked for a nack gets one of that kind, even if its call was refused. */
function sendIntended(held: Held): void {
  if (held.intended && !held.verdict) held.decide(held.intended).catch(ignore)
}

/** Runs handlers until the subscription is stopped, and ends it. `onFailed` hears of each handler that fails. */
export async function work<T extends Settleable>(
  subscription: Subscription<T>,
  handler: (message: T) => unknown,
  times: StopTimes,
  limit: TimeLimit | undefined,
  onFailed: (error: unknown, message: T) => void,
  trace?: TraceHandler<T>,
): Promise<void> {
  const { emit, life } = subscription.core
  const { stopping, abandoned, options } = subscription
  const warn = (e: unknown) => abandoned.aborted || emit('warning', asError(e))
  const finished = new Bell()
  const running = new Map<Held, T>()

  // Handlers do not always pass on the reason of their signal, and some watch that of the whole call.
  const gaveUp = (held: Held, e: unknown) =>
    !limit?.isOverdue(held) &&
    (held.signal.aborted ||
      (stopping.aborted && ((e as Error)?.name === 'AbortError' || (e !== undefined && e === options.signal?.reason))))

  const fail = (held: Held, message: T, thrown: unknown) => {
    const cause = limit?.isOverdue(held) ? limit.explain(thrown === held.signal.reason ? undefined : thrown) : thrown
    onFailed(cause, message)
    if (!held.lost) sendIntended(held)
    if (!held.verdict && !held.lost) message.reject({ cause }).catch(ignore)
  }

  // The next handler does not wait for the answer to a verdict.
  const handle = async ({ message, held }: Delivered<T>) => {
    running.set(held, message)
    const call = limit ? () => limit.call(held, () => handler(message), abandoned) : handler
    try {
      await (trace ? trace(message, held, call, gaveUp) : call(message))
      sendIntended(held)
      if (!held.verdict) void message.ack()
    } catch (e) {
      if (limit?.error) subscription.stop(limit.error)
      // The handler goes on until the process exits, so its message keeps its lease until the others have finished.
      if (limit?.stuck.has(held)) return finished.ring()
      if (!gaveUp(held, e)) {
        fail(held, message, e)
      } else if (!held.lost) {
        sendIntended(held)
        if (!held.verdict) held.giveUp()
      }
    }
    held.answer?.catch(warn)
    running.delete(held)
    subscription.finish(held)
    finished.ring()
  }

  const take = async () => {
    for (let next; (next = await subscription.next());) {
      if (stopping.aborted) return next.held.release()
      const delivered = next
      void inOwnSentryScope(() => handle(delivered))
      while (running.size >= subscription.workers) await finished.next()
    }
  }

  // The stop does not wait for `take`, which may wait for a node or a handler.
  take().catch((e) => subscription.stop(asError(e)))
  await sleep(Infinity, stopping)

  const deadline = performance.now() + times.grace + times.givingUp + times.verdicts
  const idle = finished.until(() => running.size === (limit?.stuck.size ?? 0))
  await within(idle, times.grace, life)
  const why = life.aborted
    ? closed()
    : new SealMQError('timeout', 'the grace period is over', { cause: new Aborted(stopping) })
  for (const held of running.keys()) held.interrupt(why)
  await within(idle, times.givingUp, life)
  const hanging = running.size
  for (const [held, message] of running) {
    held.minBackoff = EXIT_ALLOWANCE
    // Otherwise a job that hangs would outlast every restart.
    if (limit?.isOverdue(held)) fail(held, message, stillRunning())
    else held.giveUp()
  }
  // Verdicts get their time even if a handler has blocked the event loop until the deadline.
  await within(subscription.end(), Math.max(deadline - performance.now(), times.verdicts), life)
  const unsettled = subscription.abandon(why)

  if (subscription.error) throw subscription.error
  if (limit?.error) throw limit.error
  if (unsettled) {
    const hint = 'Unsettled messages are redelivered when their leases expire'
    const detail = 'stopped before the cluster confirmed the last acks and nacks'
    throw new SealMQError('timeout', detail, { outcome: 'unknown', hint })
  }
  if (hanging && life.aborted) throw closed()
  if (hanging) {
    const hint = 'Make handlers throw when message.signal is aborted'
    const detail = `stopped while handlers were still running (${hanging}), and returned their messages`
    throw new SealMQError('timeout', detail, { hint })
  }
}
