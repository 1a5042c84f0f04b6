// A subscription holds messages and hands them to the program. Its feed brings them from the nodes.
import { SECOND } from '../../internal/time.js'
import type { Fields } from '../../wire/index.js'
import type { Core } from '../core.js'
import { OUTDATED_CREDENTIALS, type SealMQError } from '../error.js'
import { backoff, sleep } from '../wait.js'
import type { Inbox, Kind } from './inbox.js'
import type { Settler } from './settler.js'

export interface Credit {
  messages: number
  bytes: number
}

export interface Feed {
  /** Brings messages until the subscription stops. It resolves when no more can come. */
  run(): Promise<void>
  /** Gives the nodes credit, if the subscription has room for that. */
  offerCredit(): void
  /** Gives back the messages that wait for the program, because they are stuck behind slow ones. */
  shed(): void
  /** Renews keys when they are due. It is called from time to time, and never fails. */
  keepKeys(): Promise<void>
}

/** What a feed needs of its subscription. */
export interface Sink {
  readonly core: Core
  readonly settler: Settler
  readonly kind: Kind<unknown>
  readonly receiver: Buffer
  /** The lease to ask for, or 0. */
  readonly lease: number
  readonly workers: number
  readonly creditBytes: number
  readonly stopping: AbortSignal
  /** How much more credit the nodes may get if they have so much left. */
  room(left: Credit): Credit
  take(from: Inbox, d: Fields<'deliver'>, incarnation: bigint): void
  holds(mailboxId: Buffer, seq: bigint, lease: Buffer): boolean
  /** Releases the messages that the program has not seen. */
  giveBack(): Promise<unknown>
  stop(error: SealMQError): void
}

/** After so many failed attempts in a row, about 10 s, the program hears of them. */
const WARN_AFTER = 30
/** An attempt that has lasted this long has worked. */
const WORKED_AFTER = 10 * SECOND

/** Whether an error ends when the credentials file is replaced. */
export const awaitsFile = (core: Core, e: SealMQError): boolean => !!core.reload && e.detail === OUTDATED_CREDENTIALS

/** Repeats `attempt` until it returns false or the subscription stops. An error that is not retryable stops it. */
export async function stay(
  sink: Sink,
  attempt: () => Promise<boolean>,
  explain: (thrown: unknown) => SealMQError,
): Promise<void> {
  for (let failures = 0; !sink.stopping.aborted;) {
    const began = performance.now()
    try {
      if (!(await attempt())) return
    } catch (thrown) {
      const e = explain(thrown)
      if (!e.retryable && !awaitsFile(sink.core, e)) sink.stop(e)
      if (performance.now() - began > WORKED_AFTER) failures = 0
      if (++failures % WARN_AFTER === 0) sink.core.emit('warning', e)
      await sleep(backoff(failures, e.retryAfter), sink.stopping)
    }
  }
}

export const bytesOf = (d: Fields<'deliver'>): number => d.items.reduce((n, item) => n + item.sealed.length, 0)
