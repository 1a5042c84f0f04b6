// A cursor is a replay position that names its mailbox, such as 1200@0123456789abcdef. All clients share this form.
import { hex, sha256 } from '../../internal/bytes.js'
import { checkSeq, type Seq } from '../call.js'
import { SealMQError } from '../error.js'

/** Parses a cursor, or a bare sequence number, which has no tag. */
export function parseCursor(from: Seq): { seq: bigint; tag?: string } {
  const parts = typeof from === 'string' ? /^(\d+)@([0-9a-f]{16})$/.exec(from) : null
  return { seq: checkSeq('the option from', parts?.[1] ?? from), tag: parts?.[2] }
}

/** Identifies a mailbox's sequence numbers. The id is not enough, because an import keeps it. */
export const cursorTagOf = (id: Buffer, created: Buffer): string =>
  hex(sha256(Buffer.concat([id, created])).subarray(0, 8))

export function foreignCursor(): SealMQError {
  const hint =
    'If this mailbox was created again or imported, its messages have new numbers. Replay it from the start, and ' +
    'skip the message ids that you have seen'
  return new SealMQError('precondition_failed', 'the cursor belongs to another mailbox', { hint })
}
