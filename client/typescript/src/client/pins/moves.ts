// The rule by which an owner that the client has learned yields to a newer title; see docs/reference/identities.md.
import { SealMQError, shellWord } from '../error.js'
import { OVERLAP } from '../org/statement.js'
import type { OwnerClaim } from './admission.js'
import { pinOf } from './combine.js'
import { originNote, ownerEntry } from './format.js'
import { heeds } from './marks.js'
import { isLearned, MARK, type Owner, type Pinned } from './state.js'

/** Returns the entries that pin the claim's owner. `former` is the owner that yields to it, if any. */
export function ownerEntries(claim: OwnerClaim, former = ''): Buffer[] {
  const { signer, mailbox, me, title, wanted, asker } = claim
  const entry = ownerEntry(mailbox, signer.name)
  const isChosen = signer.name === me || wanted || asker
  if (!title || (isChosen && !former)) return [entry]
  const marks = (title.by ? 0 : MARK.older) | (isChosen ? MARK.added : 0)
  // A title from a clock that is ahead must not lose to one that was signed before it.
  return [entry, originNote(mailbox, signer.name, { at: Math.max(title.at, title.exact), marks, former })]
}

/** Whether a newer title would let a claim take the place of the pinned owner, if the message allows that. */
export function mayYield(all: Pinned, { name, origin }: Owner, { mailbox, me, title }: OwnerClaim): boolean {
  if (!title?.by || !isLearned(origin) || name === me || all.file?.owners.has(mailbox)) return false
  // An organisation that cannot replace the owner's key must not replace the owner either.
  const pin = pinOf(all, name)
  if (pin && !heeds(pin, title.by)) return false
  return !(origin.marks & MARK.older) || title.by?.chosen === true
}

/** A title from before the pin proves nothing against it: a node may have kept one that was withdrawn. */
export const hasNewerTitle = ({ origin }: Owner, { title }: OwnerClaim): boolean =>
  (title?.exact ?? 0) > (origin?.at ?? Infinity)

/** The refusal of another owner than the pinned one. */
export class OwnerChanged extends SealMQError {
  constructor(pinned: string, offered: string, hint: string) {
    super('key_changed', `the owner of the mailbox has changed: pinned "${pinned}", now "${offered}"`, { hint })
  }
}

/** The advice for an owner that a newer title would admit. Signing an older one again would keep its date. */
export function adviseTitle({ signer, mailbox, title }: OwnerClaim): string {
  const words = `${shellWord(signer.name)} ${shellWord(mailbox)}`
  if (title?.exact)
    return (
      "If that is right, end the new owner's title and sign it anew, where the organisation's key is: " +
      `sealmq org withdraw ${words} && sealmq org title ${words} --yes`
    )
  return (
    "If that is right, sign a new title for this very mailbox and its new owner, where the organisation's key is: " +
    `sealmq org title ${words} --yes`
  )
}

/** The owner that has last yielded a mailbox, and by when its receipts must have been stored. */
export function formerOwnerOf(all: Pinned, mailbox: string): { name: string; until: number } | undefined {
  const origin = all.owners.get(mailbox)?.origin
  return origin?.former ? { name: origin.former, until: origin.at + OVERLAP } : undefined
}
