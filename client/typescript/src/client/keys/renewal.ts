// Renews the keys of all of a principal's mailboxes that match a pattern. One that is not due costs no request.
import { setImmediate as nextTurn } from 'node:timers/promises'
import { parseRecord } from '../../envelope/index.js'
import { SECOND } from '../../internal/time.js'
import { type Fields, isName, matches, OPTION, option } from '../../wire/index.js'
import { type CallOptions, retry } from '../conn/retry.js'
import type { Core } from '../core.js'
import { asError, isCode, type SealMQError } from '../error.js'
import { sleep } from '../wait.js'
import { isListedAsDue } from './extension.js'
import type { Keeper } from './keeper.js'
import { firstVersion } from './plan.js'

const PAGE = 256
/** Whoever has just created a mailbox gets this long to publish its first keys, with the policy that it wants. */
const KEYLESS_GRACE = 2 * SECOND

type Item = Fields<'key_lookup_reply'>['items'][number]

/** The record only says where to look. The keeper asks for it again, and checks it. */
export function mayBeDue({ nodes, identity }: Core, item: Item): boolean {
  const now = Date.now()
  try {
    const record = parseRecord(item.record, item.name)
    const { version, owner } = record
    const aging = isListedAsDue(record, option(item.options, OPTION.key_lookup_item.extension), now)
    return aging || version < firstVersion(nodes.hello, now) || !owner.key.equals(identity.publicKey)
  } catch {
    return true
  }
}

/** Returns a page of the principal's mailboxes with their key records. */
export function listRecords({ nodes, routes }: Core, after: string): Promise<Fields<'key_lookup_reply'>> {
  const { principal } = nodes.hello
  const lookup = { by: 1, principal, identity_key: Buffer.alloc(32), group: 0, after, limit: PAGE }
  return routes.ask({ slot: 0 }, 'key_lookup', lookup)
}

async function* ownMailboxes(core: Core, pattern: string, stop: AbortSignal, call: CallOptions): AsyncGenerator<Item> {
  const prefix = pattern.split(/[*>]/)[0]
  for (let after = isName(prefix) ? prefix.slice(0, -1) : prefix; ;) {
    const { items, next } = await retry(stop, call, 'asks', () => listRecords(core, after))
    yield* items.filter((item) => matches(pattern, item.name))
    if (next <= after || (next > prefix && !next.startsWith(prefix))) return
    after = next
  }
}

/** The result of `renewKeys` for one mailbox, whether its keys were due or not. */
export interface Renewal {
  mailbox: string
  error?: SealMQError
}

/** Yields a result for each mailbox. It throws if the mailboxes cannot be listed. */
export async function* renewKeys(
  core: Core,
  pattern: string,
  stop: AbortSignal,
  keeperOf: (name: string) => Keeper,
  call: CallOptions = {},
): AsyncGenerator<Renewal, void, undefined> {
  async function* renew(mailbox: string): AsyncGenerator<Renewal> {
    try {
      await retry(stop, call, 'changes', () => keeperOf(mailbox).renew())
      yield { mailbox }
    } catch (e) {
      if (stop.aborted || call.signal?.aborted) throw e
      if (!isCode(e, 'not_found')) yield { mailbox, error: asError(e) }
    }
  }
  const keyless: string[] = []
  for await (const item of ownMailboxes(core, pattern, stop, call)) {
    await nextTurn()
    if (!item.record_version) keyless.push(item.name)
    else if (mayBeDue(core, item)) yield* renew(item.name)
    else yield { mailbox: item.name }
  }
  if (keyless.length) await sleep(KEYLESS_GRACE, stop, call.signal)
  for (const name of keyless) yield* renew(name)
}
