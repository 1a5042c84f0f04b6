// Renews keys when the owner uses a mailbox without receiving from it. A host that only sends leaves keys=local alone,
// because it may lack the keyring, and new keys would take the receiver's messages away.
import { parseRecord, usableUntil } from '../../envelope/index.js'
import { HOUR, SECOND } from '../../internal/time.js'
import { KEYS, OPTION, option } from '../../wire/index.js'
import { retry } from '../conn/retry.js'
import type { Core } from '../core.js'
import { asError } from '../error.js'
import type { Known } from '../mailbox.js'
import { isListedAsDue } from './extension.js'
import type { Keeper } from './keeper.js'
import { isDue } from './plan.js'
import { listRecords, mayBeDue } from './renewal.js'

/** For how long a call waits for a renewal that it does not need itself. */
const VISIT_WITHIN = 3 * SECOND

/** When `renewInPassing` last looked at each mailbox. */
const passedAt = new WeakMap<Keeper, number>()
/** The mailboxes of each client whose keys were due when it last listed them. */
const listings = new WeakMap<Core, { at: number; due: Set<string> }>()

const isRecent = (at = 0): boolean => Math.abs(Date.now() - at) < HOUR

/** Leaves most of the time until `deadline`, by `performance.now`, to the call. */
function limitVisit<T>({ box }: Keeper, deadline: number, visit: () => Promise<T>): Promise<T> {
  const timeout = Math.max(0, Math.min(VISIT_WITHIN, (deadline - performance.now()) / 4))
  return retry(box.core.life, { timeout }, 'asks', visit)
}

async function tryRenewal(keeper: Keeper, deadline: number): Promise<void> {
  await limitVisit(keeper, deadline, () => keeper.keep()).catch((e) => keeper.box.core.emit('warning', asError(e)))
}

/** Renews the keys that are due in a mailbox of the sender's own, and returns what to seal by. */
export async function renewForSend(keeper: Keeper, known: Known, deadline: number): Promise<Known> {
  const { box } = keeper
  const { record, clocks } = known
  if (!record || known.keys !== KEYS.cluster || !box.owns(known) || box.core.nodes.farApart) return known
  if (clocks.running >= usableUntil(record)) return keeper.keepNow()
  if (!isDue(known)) return known
  await tryRenewal(keeper, deadline)
  return box.latest ?? known
}

/**
 * Renews the keys that are due in a mailbox that a call only names, such as a receipt mailbox. The mailbox may be
 * missing or have another owner, which is then not pinned.
 */
export async function renewInPassing(keeper: Keeper, deadline = Infinity): Promise<void> {
  if (isRecent(passedAt.get(keeper))) return
  passedAt.set(keeper, Date.now())
  const { box } = keeper
  const askIfDue = async () => {
    const reply = await box.core.routes.ask(box, 'resolve', { name: box.name })
    if (option(reply.options, OPTION.resolve_reply.keys)?.[0] !== KEYS.cluster) return false
    const record = parseRecord(reply.record, box.name, Infinity)
    const extension = option(reply.options, OPTION.resolve_reply.extension)
    return record.owner.key.equals(box.core.identity.publicKey) && isListedAsDue(record, extension, Date.now())
  }
  const due = await limitVisit(keeper, deadline, askIfDue).catch(() => false)
  if (due) await tryRenewal(keeper, deadline)
}

/** Whether `renewReplyMailbox` has work to do. */
export function mayNeedRenewal(core: Core, replyTo: string): boolean {
  const listing = listings.get(core)
  return !listing || !isRecent(listing.at) || listing.due.has(replyTo)
}

/**
 * The name of a reply mailbox is encrypted, so the nodes hear it only if the first page of the principal's mailboxes
 * shows that its keys are due.
 */
export async function renewReplyMailbox(keeper: Keeper, deadline: number): Promise<void> {
  const { core, name } = keeper.box
  if (!isRecent(listings.get(core)?.at)) {
    const due = new Set<string>()
    listings.set(core, { at: Date.now(), due })
    const page = await limitVisit(keeper, deadline, () => listRecords(core, '')).catch(() => undefined)
    for (const item of page?.items ?? []) if (item.record_version && mayBeDue(core, item)) due.add(item.name)
  }
  const wasDue = listings.get(core)?.due.delete(name)
  if (wasDue) await renewInPassing(keeper, deadline)
}
