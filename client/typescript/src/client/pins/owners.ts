// The rules by which a mailbox belongs to a name; see docs/reference/identities.md.
import type { SealMQError } from '../error.js'
import type { Expected, OwnerClaim } from './admission.js'
import { pinOf } from './combine.js'
import { ownerEntry } from './format.js'
import { adviseTitle, hasNewerTitle, mayYield, OwnerChanged, ownerEntries } from './moves.js'
import { type Claim, meet, otherPrincipal, type Standing } from './names.js'
import { type Owner, type Pinned, PINS_MAX } from './state.js'
import type { Change } from './store.js'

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

/** The name of the pinned owner, if the claim would have to replace it. */
function findOtherOwner(all: Pinned, claim: OwnerClaim): string | undefined {
  const name = all.ownerOf(claim.mailbox)?.name
  return name === claim.signer.name ? undefined : name
}

interface PinnedOwner {
  isNew: boolean
  /** This is missing for the client itself. */
  standing?: Standing
  /** The owner that has yielded the mailbox to a newer title. */
  former?: string
}

/** Compares an owner and its key with the pins, and pins what is new. */
export function pinOwner(all: Pinned, changes: Change[], claim: OwnerClaim): PinnedOwner {
  const { signer, mailbox, me } = claim
  const isNew = judgeOwner(all, changes, claim)
  const standing = signer.name === me ? undefined : meet(all, changes, signer, claim)
  if (!isNew) return { isNew, standing }
  const before = all.owners.get(mailbox)
  if (before) changes.push(ownerEntry(mailbox, '')) // That owner yields.
  // A copy of the credentials' owner is not learned.
  if (all.ownerOf(mailbox)?.name === signer.name) changes.push(ownerEntry(mailbox, signer.name))
  else changes.push(...ownerEntries(claim, before?.name))
  return { isNew, standing, former: findOtherOwner(all, claim) }
}

/** Compares the name of a mailbox's owner with the pins, and returns whether it is to be pinned now. */
export function judgeOwner(all: Pinned, changes: Change[], claim: OwnerClaim): boolean {
  const { signer: c, mailbox, me, wanted, asker } = claim
  const pinned = all.ownerOf(mailbox)
  if (pinned?.name === c.name) return confirmOwner(all, claim)
  if (pinned) {
    const yields = !wanted?.key && !unexpected(wanted, c) && !unexpected(asker, c) && mayYield(all, pinned, claim)
    if (yields && hasNewerTitle(pinned, claim)) return true
    throw rival(all, changes, claim, pinned, yields ? adviseTitle(claim) : undefined)
  }
  const notWanted = unexpected(wanted, c)
  if (notWanted) throw notWanted
  // An owner has a title, and so needs no pin.
  const isChosen = c.name === me || (wanted && !wanted.key)
  return all.owners.size < PINS_MAX * (isChosen ? 3 / 4 : 1 / 2)
}

/**
 * Refuses the host's pinned owner if the credentials have another, since a person may have accepted either one. The
 * client creates and deletes its own mailboxes, so the host knows better about those.
 */
function confirmOwner(all: Pinned, { signer: c, mailbox, me }: OwnerClaim): boolean {
  const carried = all.file?.owners.get(mailbox)?.name ?? c.name
  if (carried !== c.name && carried !== me && c.name !== me) {
    const hint = 'If NAME is right, remove the pin from the credentials file with sealmq trust rm MAILBOX, and ' +
      'deploy the file'
    throw c.refused(`owns the mailbox, but the credentials have pinned "${carried}"`, hint)
  }
  return !all.owners.has(mailbox) // The host needs an owner to keep key records under.
}

const ACCEPT =
  'Confirm the change with both owners. Then replace the pinned owner: sealmq trust accept MAILBOX. If the program ' +
  'saves no pins, restart it instead'

/** Refuses an owner, and notes it for somebody to accept. */
function rival(all: Pinned, changes: Change[], claim: OwnerClaim, pinned: Owner, advice = ACCEPT): SealMQError {
  const { signer: c, mailbox, me, by } = claim
  if (!c.from(c.name) && pinOf(all, c.name)?.key !== c.key && c.name !== me) return otherPrincipal(c)
  const rightful = pinned.name
  if (pinned.offered !== c.name || pinned.rival?.key !== c.key) {
    changes.push((all) => {
      all.setOwner(mailbox, rightful)
      Object.assign(all.owners.get(mailbox)!, { offered: c.name, rival: c.first(by) })
    })
  }
  return new OwnerChanged(rightful, c.name, advice)
}
