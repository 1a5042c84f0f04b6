// Renews the keys of all of a principal's mailboxes that match a pattern. One that is not due costs no request.
import { setImmediate as nextTurn } from 'node:timers/promises'
import { parseRecord, VALIDITY_MAX } from '../../envelope/index.js'
import { SECOND } from '../../internal/time.js'
import { type Fields, matches, OPTION, option } from '../../wire/index.js'
import { retry } from '../conn/retry.js'
import type { Core } from '../core.js'
import { about, asError, isCode } from '../error.js'
import { sleep } from '../wait.js'
import { restsOnExtension } from './extension.js'
import type { Keeper } from './keeper.js'
import { firstVersion } from './plan.js'

const PAGE = 256
/** Whoever has just created a mailbox gets this long to publish its first keys, with the policy that it wants. */
const KEYLESS_GRACE = 2 * SECOND

type Item = Fields<'key_lookup_reply'>['items'][number]

/** The record only says where to look. The keeper asks for it again, and checks it. */
function mayBeDue({ nodes, identity }: Core, item: Item): boolean {
  const now = Date.now()
  try {
    const record = parseRecord(item.record, item.name)
    const { notAfter, epochs, version, owner } = record
    const extension = option(item.options, OPTION.key_lookup_item.extension)
    const aging = extension
      ? !restsOnExtension(record, extension, now)
      : notAfter - now < VALIDITY_MAX / 2 || !epochs.some((e) => e.notBefore > now)
    return aging || version < firstVersion(nodes.hello, now) || !owner.key.equals(identity.publicKey)
  } catch {
    return true
  }
}

async function* ownMailboxes(core: Core, pattern: string, stop: AbortSignal): AsyncGenerator<Item> {
  const prefix = pattern.slice(0, pattern.search(/[*>]/))
  const { principal } = core.nodes.hello
  for (let after = prefix; ; ) {
    const lookup = { by: 1, principal, identity_key: Buffer.alloc(32), group: 0, after, limit: PAGE }
    const { items, next } = await retry(stop, {}, 'asks', () => core.routes.ask({ slot: 0 }, 'key_lookup', lookup))
    yield* items.filter((item) => matches(pattern, item.name))
    if (next <= after || !next.startsWith(prefix)) return
    after = next
  }
}

/** Reports failures as warnings, and returns false if it is worth trying again soon. */
export async function renewKeys(
  core: Core,
  pattern: string,
  stop: AbortSignal,
  keeperOf: (name: string) => Keeper,
): Promise<boolean> {
  let whole = true
  const failed = (name: string, thrown: unknown) => {
    whole &&= !asError(thrown).retryable
    if (!stop.aborted && !isCode(thrown, 'not_found')) core.emit('warning', about(name, asError(thrown)))
  }
  const renew = (name: string) =>
    retry(stop, {}, 'changes', () => keeperOf(name).keepNow()).catch((e) => failed(name, e))
  const keyless: string[] = []
  try {
    for await (const item of ownMailboxes(core, pattern, stop)) {
      await nextTurn()
      if (!item.record_version) keyless.push(item.name)
      else if (mayBeDue(core, item)) await renew(item.name)
    }
  } catch (e) {
    failed(pattern, e)
  }
  if (keyless.length) await sleep(KEYLESS_GRACE, stop)
  for (const name of keyless) await renew(name)
  return whole
}
