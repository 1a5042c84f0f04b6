import type { SealMQError } from './error.js'
import type { Restore } from './restore.js'

/** The events that any part of a client may emit. `Events` has all of them. */
export interface Notices {
  /** The client connected to a node. */
  connect: [node: string]
  /** The client lost its connection to a node. */
  disconnect: [node: string, error: SealMQError]
  /** No node has responded, or a Raft group has had no leader, for several seconds. */
  outage: [error: SealMQError]
  /** An outage is over. */
  recovered: []
  /** The cluster was restored from a backup. Resend the messages that may have been lost. */
  restore: [restore: { [K in keyof Restore]: Restore[K] }]
  /** A pin was updated to a new key, which the pinned key or the organisation has signed. */
  newKey: [name: string, fingerprint: string]
  /** The pin of a mailbox has followed a newer title to another owner, which can read what is sent from now on. */
  newOwner: [mailbox: string, owner: string, formerOwner: string]
  /** The client fetched its renewed certificate. */
  certificate: [until: Date]
  /** The client refused a message and returned it to the mailbox. The application did not see it. */
  refused: [error: SealMQError, message: { mailbox: string; seq: bigint }]
  /** A message that this client rejected became a dead letter. */
  dead: [message: { mailbox: string; seq: bigint }]
  /** A background task failed, or a problem needs attention before it causes failures. */
  warning: [error: SealMQError]
}

export type Emit = <K extends keyof Notices>(event: K, ...args: Notices[K]) => void
