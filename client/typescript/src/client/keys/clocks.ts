// What the clocks showed at one moment. Any of them may be wrong, and the nodes may lie.
import { CLOCK_SKEW, type KeyRecord, signedAt } from '../../envelope/index.js'
import { Reader } from '../../internal/bytes.js'
import { CLOCKS_AGREE_WITHIN } from '../../internal/limits.js'
import { MINUTE } from '../../internal/time.js'
import type { Core } from '../core.js'
import { SealMQError } from '../error.js'

export class Clocks {
  constructor(
    readonly local: number,
    readonly cluster = local,
    /** Earlier than `cluster` during a clock hold. */
    readonly confirmed = cluster,
  ) {}

  /** Compares the local clock with the time in a reply that has just arrived. */
  static read(time: bigint, heldOption?: Buffer): Clocks {
    if (!time) return new Clocks(Date.now())
    const held = heldOption ? new Reader(heldOption).varint() : 0n
    return new Clocks(Date.now(), Number(time), Number(held < time ? time - held : time))
  }

  get difference(): number {
    return Math.max(Math.abs(this.local - this.confirmed), Math.abs(this.local - this.cluster))
  }

  /** Whether the local clock and the cluster show the same time, and that time is confirmed. */
  get agree(): boolean {
    return this.difference <= CLOCKS_AGREE_WITHIN
  }

  /** The time that has come by all clocks. */
  get earliest(): number {
    return this.#notAfter(this.confirmed)
  }

  /** Like `earliest`, but it believes the jump that has caused a clock hold, as senders do. */
  get running(): number {
    return this.#notAfter(this.cluster)
  }

  #notAfter(other: number): number {
    return this.local - other > CLOCKS_AGREE_WITHIN ? other : this.local
  }

  /** The latest time that it may be. The nodes' word counts for no more than `lead`. */
  latest(lead: number): number {
    return this.cluster - this.local > CLOCKS_AGREE_WITHIN ? Math.min(this.cluster, this.local + lead) : this.local
  }

  /** Whether a key record is from the future by both the local clock and the nodes'. */
  misdates(record: KeyRecord): boolean {
    return signedAt(record) - this.local > CLOCK_SKEW && signedAt(record) - this.cluster > CLOCKS_AGREE_WITHIN
  }

  /** Whether a key record is from the future only by the local clock. */
  lagsBehind(record: KeyRecord): boolean {
    return signedAt(record) - this.local > CLOCK_SKEW && !this.misdates(record)
  }
}

/** When each client has last warned, because it may own very many mailboxes. */
const warnedAt = new WeakMap<Core, number>()

/** Says what an owner does differently unless the clocks agree, at most once a minute. */
export function warnOfClocks(core: Core, clocks: Clocks): void {
  if (clocks.agree || performance.now() - (warnedAt.get(core) ?? -Infinity) < MINUTE) return
  warnedAt.set(core, performance.now())
  const detail =
    `the local clock and the cluster's confirmed time differ by ${Math.round(clocks.difference / MINUTE)} minutes, ` +
    'so keys are dated by the earlier one and old keys are kept longer'
  const hint =
    Math.abs(clocks.local - clocks.cluster) <= CLOCKS_AGREE_WITHIN
      ? 'The cluster is in a clock hold, which is normal for some minutes after an outage'
      : 'Correct the clock that is wrong'
  core.emit('warning', new SealMQError('clock_skew', detail, { hint }))
}
