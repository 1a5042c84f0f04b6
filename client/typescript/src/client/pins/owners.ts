// The rules by which a mailbox belongs to a name; see docs/concepts/trust.md.
import { SealMQError } from '../error.js'
import { type Claim, otherPrincipal, PINS_FULL } from './names.js'
import { type Pinned, PINS_MAX } from './state.js'
import type { Change } from './store.js'

/** Who must own a mailbox: a key or one of its successors, else a name. */
export interface Expected {
  name: string
  key?: string
}

export interface OwnerClaim {
  signer: Claim
  mailbox: string
  /** The name of the client's identity. */
  me: string
  /** By the message that is being sent. */
  wanted?: Expected
  /** Who has named the mailbox for answers. */
  asker?: Expected
  /** Whether the organisation has signed that the name may own the mailbox. */
  titled?: boolean
}

/** An error unless the owner is the expected one. */
export function unexpected(e: Expected | undefined, c: Claim): SealMQError | undefined {
  if (!e || (e.key ? e.key === c.key || c.succeeds(e.key) : e.name === c.name)) return undefined
  if (!e.key)
    return c.refused(`owns the mailbox, but the expected owner is "${e.name}"`, 'Check the name of the mailbox')
  return c.refused(
    `owns the reply-to mailbox of a request from "${e.name}"`,
    'If replies should go to NAME, pass that name in the option owner when you send',
  )
}

/** Compares the name of a mailbox's owner with the pins, and returns whether it is to be pinned now. */
export function judgeOwner(all: Pinned, changes: Change[], claim: OwnerClaim): boolean {
  const { signer: c, mailbox, me, wanted, asker } = claim
  const pinned = all.owners.get(mailbox)
  if (pinned?.name === c.name) return false
  if (pinned) throw rival(all, changes, claim, pinned.name)
  const notWanted = unexpected(wanted, c)
  if (notWanted) throw notWanted

  const home = all.homeOf(mailbox)
  const named = c.name === me || (wanted && !wanted.key)
  const certain = named || c.name === home || claim.titled
  if (home && home !== me && !certain) throw rival(all, changes, claim, home)
  const notAsker = unexpected(asker, c)
  if (notAsker && !all.pins.has(c.name) && !certain && !wanted) throw notAsker

  // Mailboxes whose owner is known without a pin leave room for first contacts, which are refused without one.
  if (named) return all.owners.size < (PINS_MAX * 3) / 4
  if (certain || wanted || (asker && !notAsker)) return all.owners.size < PINS_MAX / 2
  if (all.owners.size >= PINS_MAX) throw new SealMQError('config', 'the owner cannot be pinned', { hint: PINS_FULL })
  return true
}

/** Refuses an owner, and notes it for somebody to accept. */
function rival(all: Pinned, changes: Change[], { signer: c, mailbox, me }: OwnerClaim, rightful: string): SealMQError {
  if (!c.from(c.name) && all.pins.get(c.name)?.key !== c.key && c.name !== me) return otherPrincipal(c)
  const pinned = all.owners.get(mailbox)
  if (pinned ? pinned.offered !== c.name || pinned.rival?.key !== c.key : all.owners.size < PINS_MAX) {
    changes.push((all) => {
      all.setOwner(mailbox, rightful)
      Object.assign(all.owners.get(mailbox)!, { offered: c.name, rival: c.first() })
    })
  }
  const hint = 'Confirm the change with both owners. Then run: sealmq trust accept MAILBOX'
  return new SealMQError('key_changed', `the owner of the mailbox has changed: pinned "${rightful}", now "${c.name}"`, {
    hint,
  })
}
