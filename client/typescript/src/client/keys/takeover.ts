// Senders that know the new key refuse the mailboxes that an interrupted switch has left with the former one. So a
// client that has switched to its prepared key transfers them. It leaves that to the command for as long as the command
// makes progress.
import { randomInt } from 'node:crypto'
import { setTimeout as pause } from 'node:timers/promises'
import { hex } from '../../internal/bytes.js'
import { MINUTE, SECOND } from '../../internal/time.js'
import { KEYS } from '../../wire/index.js'
import { retry } from '../conn/retry.js'
import type { Core } from '../core.js'
import { asError, isCode, SealMQError } from '../error.js'
import { Mailbox } from '../mailbox.js'
import { BY_IDENTITY_KEY } from '../succession.js'
import { ignore } from '../wait.js'
import { Keeper } from './keeper.js'

/** For how long the first mailboxes with the former key must stay the same. */
const STALLED_AFTER = 3 * SECOND
/** The pause after a mailbox could not be transferred. */
const RETRY_AFTER = 5 * MINUTE
const WATCHED = 16
const PAGE = 256
const AT_ONCE = 16

/** Resolves when no mailbox has the key that has given way, or when the client gets yet another key or ends. */
export async function finishSwitch(core: Core, former: Buffer): Promise<void> {
  const { self, life } = core
  let before: string | undefined
  for (let wait = STALLED_AFTER; ;) {
    await pause(wait, undefined, { ref: false, signal: life }).catch(ignore)
    if (life.aborted || core.self !== self) return
    const first = (await listMailboxes(core, former, '', WATCHED).catch(() => undefined))?.names.join()
    if (first === '') return
    wait = STALLED_AFTER
    if (first !== undefined && first === before) {
      const cause = await transferMailboxes(core, former).catch((e) => asError(e))
      if (!cause || life.aborted) return
      const hint = 'Repeat the switch, which replaces that key: sealmq --context FILE id rekey --switch --yes'
      core.emit('warning', new SealMQError(cause.code, 'a mailbox still has the former identity key', { cause, hint }))
      wait = RETRY_AFTER
    }
    before = first
  }
}

async function listMailboxes({ life, routes }: Core, key: Buffer, after: string, limit: number) {
  const lookup = { by: BY_IDENTITY_KEY, principal: '', identity_key: key, group: 0, after, limit }
  const { items, next } = await retry(life, {}, 'asks', () => routes.ask({ slot: 0 }, 'key_lookup', lookup))
  return { names: items.map((item) => item.name), next }
}

/** Takes over the mailboxes that have a key, and returns the first failure. */
async function transferMailboxes(core: Core, former: Buffer): Promise<SealMQError | undefined> {
  let failure: SealMQError | undefined
  for (let after = ''; ;) {
    const { names, next } = await listMailboxes(core, former, after, PAGE)
    const work = async () => {
      while (names.length && !core.life.aborted) {
        const [name] = names.splice(randomInt(names.length), 1) // The replicas of a service thus share the work.
        try {
          await retry(core.life, {}, 'changes', () => transferMailbox(new Mailbox(core, name), former))
        } catch (e) {
          if (!isCode(e, 'not_found', 'mailbox_gone')) failure ??= asError(e)
        }
      }
    }
    await Promise.all(Array.from({ length: AT_ONCE }, work))
    if (next <= after) return failure
    after = next
  }
}

/** It leaves keys=local to the hosts that receive, because this one may lack the keys. */
async function transferMailbox(box: Mailbox, former: Buffer): Promise<void> {
  const known = await box.resolve()
  if (known.signer?.key === hex(former) && known.keys === KEYS.cluster) await new Keeper(box).keepNow()
}
