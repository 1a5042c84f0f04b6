// A message before and after it is opened, whether it has a lease or not.
import type { Content, ReceiveSession } from '../../envelope/index.js'
import type { DeliverItem, Link } from '../../wire/index.js'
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
}
