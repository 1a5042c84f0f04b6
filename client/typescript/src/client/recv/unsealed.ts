// A message before and after it is opened, whether it has a lease or not.
import type { BodyHash, Content, ReceiveSession } from '../../envelope/index.js'
import type { DeliverItem, Link, MailboxRef } from '../../wire/index.js'
import type { Claim, Trust } from '../pins/names.js'

export type Sealed = Pick<DeliverItem, 'seq' | 'stored_millis' | 'birth' | 'header' | 'sealed'>

export interface Unsealed {
  mailbox: string
  item: Sealed
  content: Content
  session: ReceiveSession
  sender: Claim
  trust: Trust
  /** Whether the sender's organisation has signed its name. */
  signed: boolean
  /** Set if it is a large message. */
  link?: Link
  /** Set if it is leased, and its sender has asked for a receipt. */
  owed?: Owed
}

/** What a signed receipt needs. The body is hashed before the program can change it. */
export interface Owed {
  target: MailboxRef
  mailboxId: Buffer
  /** It is missing until a large body has been read to its end. */
  body?: BodyHash
}
