// The newest key record that a client has accepted for a mailbox. It never goes back, whatever nodes say: older keys
// may have been stolen since.
import { chooseEpoch, CLOCK_SKEW, type KeyRecord, VALIDITY_MAX } from '../../envelope/index.js'
import { hex } from '../../internal/bytes.js'
import { MINUTE, minutes } from '../../internal/time.js'
import { SealMQError, unreachable } from '../error.js'

export interface Newest {
  cluster: string
  owner: string
  key: string
  mailbox: string
  hash: string
  version: bigint
  notAfter: number
  policy: number
  epochs: { id: string; notBefore: number }[]
  /** That of the last node that had it. One that is only recalled from the pins has none. */
  incarnation?: bigint
}

const isFromFuture = (r: { notAfter: number }): boolean => r.notAfter - Date.now() > VALIDITY_MAX + CLOCK_SKEW

/** A record from the future is remembered as signed now, so that its successors are later. */
export const newestOf = (r: KeyRecord, cluster: string): Newest => ({
  cluster,
  owner: r.owner.name,
  key: hex(r.owner.key),
  mailbox: hex(r.mailboxId),
  hash: hex(r.hash),
  version: r.version,
  notAfter: isFromFuture(r) ? minutes(Date.now()) * MINUTE + VALIDITY_MAX : r.notAfter,
  policy: r.policy,
  epochs: r.epochs.map(({ id, notBefore }) => ({ id, notBefore })),
})

export const sameOwner = (n: Newest, r?: KeyRecord): boolean => r?.owner.name === n.owner && hex(r.owner.key) === n.key

/** Whether a record is the newest one, or a later one. A date in the future says nothing about that. */
export function admits(n: Newest, next: KeyRecord): boolean {
  if (!sameOwner(n, next)) return next.version > n.version // the pins decide about a new identity
  // The owner may have signed it later, for a cluster that has lost some versions.
  if (next.notAfter > n.notAfter + CLOCK_SKEW && !isFromFuture(next)) return true
  if (hex(next.mailboxId) !== n.mailbox || next.version > n.version + 1n)
    return next.notAfter >= n.notAfter - CLOCK_SKEW || (hex(next.mailboxId) === n.mailbox && isFromFuture(n))
  return hex(next.hash) === n.hash || (next.version === n.version + 1n && hex(next.previous) === n.hash)
}

/**
 * Compares what a node shows with the newest record. Something older is an error, unless the cluster may have been
 * restored, or the mailbox imported, since it had the newer one: then it is only behind.
 */
export function compare(
  n: Newest,
  mailbox: string,
  record: KeyRecord | undefined,
  incarnation: bigint,
): 'follows' | 'behind' | SealMQError {
  if ((n.mailbox !== mailbox && !sameOwner(n, record)) || (record && admits(n, record))) return 'follows'
  if (n.incarnation === undefined || incarnation > n.incarnation || n.mailbox !== mailbox) return 'behind'
  if (!record || sameOwner(n, record))
    return unreachable('the node returned an older key record than the client has already seen')
  return new SealMQError('bad_seal', "the mailbox's key record was refused: another identity signed it")
}

/** Whether an older record has messages sealed just as the newest one does at the moment. */
export function agrees(n: Newest, older: KeyRecord | undefined, now: number): boolean {
  const current = n.epochs.findLast((e) => e.notBefore <= now) ?? n.epochs[0]
  return sameOwner(n, older) && older?.policy === n.policy && chooseEpoch(older, now)?.id === current.id
}

export function noKey(owner: string, detail: string, retryable = false): SealMQError {
  const hint = `Ask ${owner || 'the owner'} to run a receiver on the mailbox, which creates and publishes new keys`
  return new SealMQError('no_key', detail, { hint, retryable })
}

export const awaitsOwner = (n: Newest): SealMQError =>
  noKey(n.owner, "the mailbox's keys are older than before: the cluster was restored, or a node is compromised", true)
