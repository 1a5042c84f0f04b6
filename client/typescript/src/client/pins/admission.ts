// What the client knows of a mailbox's owner when it asks the pins.
import type { PinAuthority } from './marks.js'
import type { Claim } from './names.js'

/** What the organisation of a mailbox says about its owner. */
export interface TitleClaim {
  /** When the client has asked. */
  at: number
  by?: PinAuthority
  /** When a valid title for this very name and mailbox was signed, or 0. */
  exact: number
}

/** Who must own a mailbox: a key or one of its successors, else a name. */
export interface Expected {
  name: string
  key?: string
}

/** What the client has found out about an owner before it asks the pins. */
export interface Admission {
  by?: PinAuthority
  /** Since when the organisation has signed the key. */
  signed?: number
  title?: TitleClaim
}

/** Throws unless a message may be sealed to an owner. */
export type Admit = (owner: Claim) => Promise<Admission>

export interface OwnerClaim extends Admission {
  signer: Claim
  mailbox: string
  /** The name of the client's identity. */
  me: string
  /** By the message that is being sent. */
  wanted?: Expected
  /** Who has named the mailbox for answers. */
  asker?: Expected
}
