// Warns an owner of a mailbox that senders will refuse or skip.
import { SealMQError } from '../error.js'
import type { Mailbox } from '../mailbox.js'
import { warnRarely } from '../warnings.js'
import { Unsigned } from './directory.js'

/** It never fails, because the mailbox is usable whatever it finds. */
export async function warnIfUntitled({ core, name }: Mailbox): Promise<void> {
  const refusal = await core.directory.judgeOwner(core.self, name).catch((e: unknown) => e)
  if (!(refusal instanceof Unsigned)) return
  const detail = `senders refuse the mailbox ${name}, and topics skip it: ${refusal.detail}`
  warnRarely(core, `untitled ${name}`, () => new SealMQError(refusal.code, detail, { hint: refusal.hint }))
}
