import type { SealMQError } from './error.js'
import type { Message } from './recv/message.js'

/** What a client emits. It goes on by itself after each of these. */
export interface Events {
  connect: [node: string]
  disconnect: [node: string, error: SealMQError]
  /** The cluster was restored from a backup: send again what may be lost. */
  restore: [restore: { incarnation: bigint; at: Date }]
  /** A pin has moved, because the pinned key has signed its successor. */
  newKey: [name: string, fingerprint: string]
  /** The client has fetched its renewed certificate. */
  certificate: [until: Date]
  /** A message was not shown, and has been given back. */
  refused: [error: SealMQError, message: { mailbox: string; seq: bigint }]
  /** A handler of `work` has thrown. */
  failed: [error: unknown, message: Message]
  /** A message has failed for good, by a verdict of this client. */
  dead: [message: { mailbox: string; seq: bigint }]
  /** Something has failed in the background, or will fail unless somebody acts. */
  warning: [error: SealMQError]
}

export type Emit = <K extends keyof Events>(event: K, ...args: Events[K]) => void
