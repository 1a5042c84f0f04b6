// Deletes the messages of a mailbox, and keeps the mailbox.
import { EMPTY } from '../internal/bytes.js'
import { call, locate } from './call.js'
import { CALL_OPTIONS, type CallOptions } from './conn/retry.js'
import { amended, asError, only, withOutcome } from './error.js'
import { withJSON } from './json.js'
import type { Mailbox } from './mailbox.js'
import { type MessageState, STATES, stateBits } from './recv/stored.js'

/** `timeout` applies to each request. */
export interface PurgeOptions extends CallOptions {
  /** Deletes only messages in these states. By default, it deletes all messages, including retained ones. */
  states?: MessageState[]
}

export async function purge(box: Mailbox, o: PurgeOptions): Promise<{ removed: bigint }> {
  only(o, ['states', ...CALL_OPTIONS])
  const { states: selected = [], ...options } = o
  const states = stateBits(selected) || stateBits([...STATES])
  // Deleting a ready message can make the next one of its ordering key ready, which a retry would delete too.
  const repeatable = !selected.includes('ready') || selected.includes('waiting')
  const mailbox = await call(box, options, 'asks', 'manage', () => locate(box))
  const ask = (before: bigint, cursor: Buffer) =>
    box.core.routes.ask(box, 'mailbox_purge', { mailbox, states, before, cursor })
  const { before } = await call(box, options, 'asks', 'manage', () => ask(0n, EMPTY))
  let [removed, cursor] = [0n, EMPTY]
  const next = () =>
    ask(before, cursor).catch((thrown) => {
      const e = asError(thrown)
      const hint = 'Some messages may have been deleted. Count the rest, and purge again'
      throw repeatable || e.outcome === 'definite' ? e : amended(e, { retryable: false, hint })
    })
  do {
    const reply = await call(box, options, 'changes', 'manage', next).catch((e) => {
      throw cursor.length ? withOutcome(asError(e), true) : e
    })
    removed += reply.removed
    cursor = reply.cursor
  } while (cursor.length)
  return withJSON({ removed })
}
