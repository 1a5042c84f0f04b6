// What the calls about a mailbox and its stored messages have in common.
import type { MailboxRef } from '../wire/index.js'
import { CALL_OPTIONS, type CallOptions, retry } from './conn/retry.js'
import { asError, lacking, only, type SealMQError, usual } from './error.js'
import type { Mailbox } from './mailbox.js'

/** A sequence number. A string of digits is accepted because that is its form in JSON. */
export type Seq = bigint | number | string

export function checkSeq(name: string, seq: Seq): bigint {
  const valid = typeof seq === 'bigint' || Number.isSafeInteger(seq) || (typeof seq === 'string' && /^\d+$/.test(seq))
  if (valid && BigInt(seq) >= 0n && BigInt(seq) < 2n ** 64n - 1n) return BigInt(seq)
  throw usual('bad_request', `${name} must be a sequence number`)
}

/** Retries a request about a mailbox. `action` is the permission that it needs. */
export async function call<T>(
  box: Mailbox,
  options: CallOptions,
  kind: 'asks' | 'changes',
  action: string,
  attempt: () => Promise<T>,
): Promise<T> {
  only(options, CALL_OPTIONS)
  try {
    return await retry(box.core.life, options, kind, attempt)
  } catch (e) {
    throw explain(box, asError(e), action)
  }
}

/** Says what to do about a missing permission. */
export const explain = (box: Mailbox, e: SealMQError, action: string): SealMQError =>
  lacking(e, box.core.nodes.hello.principal, action, box.name)

/** Finds the id of a mailbox. It pins nobody, so nothing may be sealed on this basis. */
export async function locate(box: Mailbox): Promise<MailboxRef> {
  return { slot: box.slot, id: (await box.core.routes.ask(box, 'resolve', { name: box.name })).id }
}
