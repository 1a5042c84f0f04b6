// Turns what a receipt mailbox delivers into receipts, and checks the signed ones.
import { EnvelopeError, parseRecord, SignedReceipt } from '../../envelope/index.js'
import { EMPTY, hex, WireError } from '../../internal/bytes.js'
import { SECOND } from '../../internal/time.js'
import { BODY_RECEIPT, NACK, OPTION, option, parseClusterReceipt } from '../../wire/index.js'
import { call } from '../call.js'
import { type CallOptions, retry } from '../conn/retry.js'
import { asError, SealMQError } from '../error.js'
import { consentOf, type Mailbox } from '../mailbox.js'
import { Claim } from '../pins/names.js'
import { noKey } from '../pins/newest.js'
import { ageRuleOf } from '../recv/age.js'
import type { Held } from '../recv/held.js'
import type { Inbox, Kind } from '../recv/inbox.js'
import { ASIDE_FOR, Refusal } from '../recv/refusal.js'
import { nack } from '../recv/settler.js'
import { OUTCOMES, Receipt, type Reported } from './receipt.js'
import { CONSENT_FOR, SIGNED_ACK } from './signer.js'

/** The limit for finding the owner of the mailbox that a receipt names. */
const OWNER_WITHIN = 10 * SECOND

export class Receipts implements Kind<Receipt> {
  readonly asks = [{ tag: OPTION.receive.receipts, value: EMPTY }]

  constructor(readonly boxOf: (name: string) => Mailbox) {}

  async open(inbox: Inbox, held: Held, { expired = false }: { expired?: boolean }): Promise<Receipt> {
    if (held.item.header.type === BODY_RECEIPT) return new Receipt(inbox, held, reportedIn(held.item.sealed))
    const carrier = await inbox.opener.open(held.item, ageRuleOf({ expired }))
    if (carrier.content.contentType !== SIGNED_ACK) {
      const detail = 'this receiver accepts only receipts, and the mailbox contains another message'
      const hint =
        'Consume it with sealmq recv or another ordinary receiver, and use a separate mailbox for ' + 'receipts'
      throw new Refusal(new SealMQError('config', detail, { hint }), nack(NACK.retry_after, ASIDE_FOR))
    }
    const proof = SignedReceipt.parse(carrier.content.body)
    if (!carrier.sender.is(proof.recipient, proof.recipientKey))
      throw new EnvelopeError('bad_seal', 'the receipt is not signed by its sender')
    const find = async () => (await this.boxOf(proof.mailbox).recent(CONSENT_FOR)).signer
    const findOwner = () => retry(inbox.box.core.life, { timeout: OWNER_WITHIN }, 'asks', find)
    await inbox.opener.senders.acceptReceipt(proof, carrier, expired, findOwner)
    const { mailbox, messageId: id, at } = proof
    return new Receipt(inbox, held, { mailbox, id, outcome: 'acknowledged', at: new Date(at), proof }, carrier)
  }
}

function reportedIn(body: Buffer): Reported {
  try {
    const { name, message, outcome, time_millis } = parseClusterReceipt(body)
    const at = new Date(Number(time_millis))
    return { mailbox: name, id: hex(message), outcome: OUTCOMES[outcome - 1] ?? `outcome_${outcome}`, at }
  } catch (e) {
    const reason = e instanceof WireError && e.reason === 'version' ? 'unsupported' : 'malformed'
    throw new EnvelopeError(reason, "one of the cluster's receipts cannot be read")
  }
}

/** Asks for the owner of a mailbox, and pins nobody. There is no owner until the mailbox has keys. */
async function unpinnedOwner(box: Mailbox, o: CallOptions) {
  const reply = await call(box, o, 'asks', 'send', () => box.core.routes.ask(box, 'resolve', { name: box.name }))
  const lineage = option(reply.options, OPTION.resolve_reply.lineage)
  try {
    const owner = reply.record_version ? parseRecord(Buffer.from(reply.record), box.name, Infinity).owner : undefined
    return { reply, lineage, owner }
  } catch (e) {
    throw asError(e, 'bad_seal', "the mailbox's key record was refused")
  }
}

export async function signsReceipts(box: Mailbox, o: CallOptions): Promise<boolean> {
  const { reply, lineage, owner } = await unpinnedOwner(box, o)
  return Boolean(owner && consentOf(box.name, reply, new Claim(owner.name, owner.key, '', lineage)))
}

/** Adds the keys that the signer of a receipt has had since. */
export async function updateReceipt(box: Mailbox, proof: SignedReceipt, o: CallOptions): Promise<SignedReceipt> {
  const { reply, lineage = EMPTY, owner } = await unpinnedOwner(box, o)
  if (!owner) throw noKey(reply.owner, 'the mailbox has no key yet')
  try {
    return hex(owner.key) === proof.recipientKey ? proof : proof.withLineage(lineage, owner.key)
  } catch (cause) {
    const detail = "the mailbox's owner is not a successor of the key that signed the receipt"
    const hint = 'The receipt remains valid for the fingerprint that the recipient had when it signed'
    throw new SealMQError('key_changed', detail, { cause, hint })
  }
}
