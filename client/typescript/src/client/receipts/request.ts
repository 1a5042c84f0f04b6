// Finds the receipt mailbox that a message names, and refuses a message for which no receipt can arrive.
import { MINUTE } from '../../internal/time.js'
import { type MailboxRef, OPENS } from '../../wire/index.js'
import { asError, isCode, SealMQError } from '../error.js'
import type { Known, Mailbox } from '../mailbox.js'
import { formsOf } from '../settings.js'

/** For how long a sender relies on what it has found. */
export const ROUTE_FOR = MINUTE

/**
 * Returns the reference of `home`, if receipts for the messages of `box` can arrive there. `resolve` returns what is
 * known about `box`.
 */
export async function receiptRoute(
  box: Mailbox,
  home: Mailbox,
  resolve: (maxAge: number) => Promise<Known>,
): Promise<MailboxRef> {
  const find = async (maxAge: number) => {
    const own = await ownMailbox(home, maxAge)
    if (own.opens & OPENS.receipts) return own.ref
    const known = await resolve(maxAge)
    if (known.consent) return own.ref
    const detail =
      "the recipient does not sign receipts, and the receipt mailbox does not accept the cluster's receipts"
    const hint =
      `Run: sealmq mailbox set ${home.name} opens=${formsOf(own.opens | OPENS.receipts).join()}. ` +
      `Or ask ${known.principal} to run: sealmq mailbox set ${box.name} receipts=signed`
    throw new SealMQError('receipt_undeliverable', detail, { hint })
  }
  // A setting may just have changed.
  return find(ROUTE_FOR).catch((e) =>
    isCode(e, 'receipt_mailbox', 'receipt_undeliverable') ? find(0) : Promise.reject(e),
  )
}

async function ownMailbox(home: Mailbox, maxAge: number): Promise<Known> {
  const known = await home.recent(maxAge).catch((e) => {
    if (isCode(e, 'permission_denied')) return undefined
    if (!isCode(e, 'not_found')) throw asError(e)
    const hint = `Create it: sealmq mailbox create ${home.name} --set opens=receipts`
    throw new SealMQError('receipt_mailbox', 'the receipt mailbox does not exist', { hint })
  })
  if (known?.principal === home.core.nodes.hello.principal) return known
  const hint = 'Name a mailbox that you own. To create one: sealmq mailbox create NAME --set opens=receipts'
  throw new SealMQError('receipt_mailbox', 'the receipt mailbox does not belong to the sender', { hint })
}
