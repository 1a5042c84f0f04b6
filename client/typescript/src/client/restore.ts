import { Reader } from '../internal/bytes.js'
import { type Fields, OPTION, option, restoredAt } from '../wire/index.js'
import { withJSON } from './json.js'

/** A restore of the cluster from a backup. The nodes report it, and the client cannot verify it. */
export interface Restore {
  /** The incarnation that the restore has begun; see `Client.incarnation`. */
  incarnation: bigint
  at: Date
  /**
   * Messages that were stored after this time may be lost. It is missing, like the fields below, if the backup was
   * created below feature level 7.
   */
  recoveryPoint?: Date
  /** Whether the backup shows all mailboxes at one moment. */
  exact?: boolean
  /** The incarnation in which the backup was made. */
  from?: bigint
}

const RECOVERY_BYTES = 17

/** Returns the restore that has begun a node's incarnation, if there was one. */
export function restoreOf(hello: Pick<Fields<'hello_reply'>, 'incarnation' | 'options'>): Restore | undefined {
  const { incarnation } = hello
  if (!restoredAt(incarnation)) return undefined
  const restore: Restore = withJSON({ incarnation, at: new Date(restoredAt(incarnation)) })
  const recovery = option(hello.options, OPTION.hello_reply.recovery)
  if (!recovery || recovery.length < RECOVERY_BYTES) return restore
  const r = new Reader(recovery)
  const [from, point, exact] = [r.u64(), new Date(Number(BigInt.asIntN(64, r.u64()))), r.u8() === 1]
  return point.getTime() > 0 ? Object.assign(restore, { recoveryPoint: point, exact, from }) : restore
}
