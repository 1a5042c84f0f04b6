// Gives the waiting messages of a mailbox its present TTL.
import { call, locate } from './call.js'
import { CALL_OPTIONS, type CallOptions } from './conn/retry.js'
import { asError, only, SealMQError, withOutcome } from './error.js'
import { withJSON } from './json.js'
import type { Mailbox } from './mailbox.js'

/** `timeout` applies to each request. */
export interface ProlongOptions extends CallOptions {
  /** Changes no message, so the result says how many have kept the expiry time of a shorter TTL. */
  countOnly?: boolean
}

export interface ProlongResult {
  /** How many messages have got a later expiry time. */
  prolonged: bigint
  /** How many waiting messages still expire before the mailbox's TTL has passed. */
  expireEarlier: bigint
}

export async function prolong(box: Mailbox, o: ProlongOptions): Promise<ProlongResult> {
  only(o, ['countOnly', ...CALL_OPTIONS])
  const { countOnly = false, ...options } = o
  if (typeof countOnly !== 'boolean') throw new SealMQError('bad_request', 'countOnly must be true or false')
  const mailbox = await call(box, options, 'asks', 'manage', () => locate(box))
  const result = { prolonged: 0n, expireEarlier: 0n }
  for (let from = 0n; ;) {
    const ask = () => box.core.routes.ask(box, 'mailbox_prolong', { mailbox, count_only: countOnly, from })
    const reply = await call(box, options, countOnly ? 'asks' : 'changes', 'manage', ask).catch((e) => {
      throw result.prolonged ? withOutcome(asError(e), true) : e
    })
    result.prolonged += reply.prolonged
    result.expireEarlier += reply.earlier
    if (reply.next <= from) return withJSON(result)
    from = reply.next
  }
}
