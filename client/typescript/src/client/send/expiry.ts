import { DAY } from '../../internal/time.js'
import { about, SealMQError } from '../error.js'
import { formatSpan, warnRarely } from '../warnings.js'
import type { Draft } from './draft.js'
import type { Sealer } from './sealer.js'

/** Warns if a message that was stored expires sooner than its sender is likely to expect. */
export function warnOfEarlyExpiry({ box, known }: Sealer, { ttl: asked = 0, delay, upload }: Draft): void {
  if ((!asked && delay <= 0) || upload?.link.piece) return
  const warn = (detail: string, hint: string) =>
    warnRarely(box.core, `${box.name} ${hint}`, () => about(box.name, new SealMQError('expired', detail, { hint })))
  const ttl = Math.min(known.ttl, known.shortTtl || Infinity, asked || Infinity)
  if (asked > ttl) {
    warn(
      `the message expires after the mailbox's TTL of ${formatSpan(ttl)}, not after the requested ${formatSpan(asked)}`,
      'Ask the mailbox owner to set a longer TTL',
    )
  }
  if (ttl - delay < Math.min(DAY, ttl / 4)) {
    warn(
      `the message expires ${formatSpan(ttl - delay)} after it is due, because its TTL counts from the send`,
      'If receivers may need longer, choose a shorter delay or a longer TTL',
    )
  }
}
