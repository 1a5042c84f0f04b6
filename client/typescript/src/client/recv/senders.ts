// Every message that is received, replayed or peeked at passes `Senders.accept`, and so does every signed receipt. It
// collects the evidence for the rule in pins/senders.ts, and applies the decision to each message.
import { CLOCK_SKEW, EnvelopeError, type SignedReceipt, USUAL_LIFE } from '../../envelope/index.js'
import { hex } from '../../internal/bytes.js'
import { SECOND } from '../../internal/time.js'
import { asError, isCode, SealMQError } from '../error.js'
import type { Keeper } from '../keys/keeper.js'
import type { Known } from '../mailbox.js'
import { FRESH_FOR } from '../org/directory.js'
import { formerOwnerOf } from '../pins/moves.js'
import { type Claim, namesake, type Trust } from '../pins/names.js'
import { type Acceptance, acceptanceOf, extendOverlap, judgeCopy, judgeSender } from '../pins/senders.js'
import { firstSenderOf } from './copies.js'
import type { Unsealed } from './unsealed.js'

/** What was decided about the sender of a session. It holds until `again`, or until one of the revisions changes. */
export interface Judged {
  outcome: Acceptance | SealMQError
  signed: boolean
  again: number
  pins: number
  rules: number
}

type Dated = Pick<Unsealed, 'sender' | 'item' | 'content'>

const hasHadKey = (identity: Claim | undefined, name: string, key: string): boolean =>
  identity?.name === name && identity.keys.includes(key)

/** Decides about the senders of one mailbox. */
export class Senders {
  constructor(readonly of: { readonly keeper: Keeper; readonly known: Known }) {}

  get #core() {
    return this.of.keeper.box.core
  }

  /** A host that has nothing but identity.key learns its former keys from the mailbox. */
  get #self(): Claim {
    const { self } = this.#core
    const { signer } = this.of.known
    return !self.former.length && signer?.key === self.key ? signer : self
  }

  holds(judged: Judged): boolean {
    const { pins, directory } = this.#core
    return judged.pins === pins.revision && judged.rules === directory.revision && Date.now() < judged.again
  }

  async judge(sender: Claim): Promise<Judged> {
    this.#core.succession?.followClaim(sender)
    const { self, pins, directory, emit } = this.#core
    const now = Date.now()
    const basis = { signed: false, again: now + FRESH_FOR, pins: pins.revision, rules: directory.revision }
    const own = this.#judgeOwnKey(sender)
    if (own?.trust === 'former') return { ...basis, outcome: await this.#extendOwnOverlap(sender, own) }
    if (own) return { ...basis, outcome: own, signed: directory.signsSelf }

    const evidence = await directory.collectEvidence(sender)
    // A key whose private part the client has saved is judged as a partner would judge it.
    if (sender.name === self.name && !(await this.#hasSaved(sender.key))) evidence.ownKeys = this.#self.keys
    const { signed } = evidence.verdict
    // The organisation may sign an unsigned name at any moment.
    basis.again = evidence.unsigned ? now + SECOND : Math.min(basis.again, signed?.until ?? Infinity)
    const outcome = await pins
      .decide((all, changes) => judgeSender(all, changes, sender, evidence))
      .catch((e) => (isCode(e, 'key_changed') ? asError(e) : Promise.reject(e)))
    const accepted = outcome instanceof SealMQError ? undefined : outcome
    if (sender.name === self.name) {
      // Any other key with the client's own name counts only as one that was lost and replaced, or that it has saved.
      const late = namesake(sender)
      return { ...basis, outcome: accepted?.trust === 'former' ? { ...accepted, late } : late }
    }
    if (accepted?.moved) emit('newKey', sender.name, sender.fingerprint)
    return { ...basis, outcome, signed: signed !== undefined && accepted?.trust !== 'former' && !evidence.retired }
  }

  /** Returns the trust level of a message, or throws why it is not shown. With `expired`, its age does not matter. */
  accept({ outcome }: Judged, message: Dated, expired: boolean): Trust {
    if (outcome instanceof SealMQError) throw outcome
    if (outcome.until === Infinity || this.#storedBy(message, outcome.until, expired)) return outcome.trust
    throw outcome.late
  }

  /** Throws if a message of the client's own name is a copy, and a person has distrusted its first sender. */
  async acceptCopy(content: Dated['content']): Promise<void> {
    const { self, pins } = this.#core
    const first = firstSenderOf(content)
    if (first && first !== self.name) await pins.decide((all) => judgeCopy(all, first, Number(content.sent ?? 0)))
  }

  /**
   * Throws unless a receipt is for a message of this identity, and its signer owned the mailbox that it names. Without
   * that check, a node could confirm any message with an identity of its own.
   */
  async acceptReceipt(
    proof: SignedReceipt,
    carrier: Unsealed,
    expired: boolean,
    findOwner: () => Promise<Claim | undefined>,
  ): Promise<void> {
    const { pins, directory } = this.#core
    if (!(await this.#hadOwnKey(proof.sender, proof.senderKey)))
      throw new EnvelopeError('bad_seal', 'the receipt is for a message of another identity')
    const pinned = await pins.decide((all) => all.ownerOf(proof.mailbox)?.name)
    if (pinned === proof.recipient && carrier.trust !== 'new') return // even if the mailbox has been deleted since
    let owner: Claim | undefined
    let cause: SealMQError | undefined
    try {
      owner = await findOwner()
    } catch (e) {
      cause = asError(e)
      if (cause.retryable || cause.code === 'closed') throw cause
    }
    if (hasHadKey(owner, proof.recipient, proof.recipientKey)) return
    if (owner?.name === proof.recipient && carrier.trust === 'former') return
    const former = await pins.decide((all) => formerOwnerOf(all, proof.mailbox)) // `findOwner` may have moved the pin.
    if (former?.name === proof.recipient && carrier.trust !== 'new' && this.#storedBy(carrier, former.until, expired))
      return
    // The mailbox may be gone, or its owner not signed any more.
    const until = owner || pinned ? 0 : await directory.signedUntil(carrier.sender, proof.mailbox)
    if (until && this.#storedBy(carrier, until, expired)) return
    const detail = 'a receipt is signed by an identity that is not known to own its mailbox'
    const hint =
      'The receipt may be forged. If the mailbox was deleted, read the receipt on the host that sent the message, ' +
      'whose pins name the owner'
    throw new SealMQError('key_changed', detail, { cause, hint })
  }

  async #hasSaved(key: string): Promise<boolean> {
    const saved = await this.#core.openFormer(key)
    return saved !== undefined && hex(saved.publicKey) === key
  }

  async #hadOwnKey(name: string, key: string): Promise<boolean> {
    const { self, directory } = this.#core
    if (hasHadKey(this.of.known.signer, name, key)) return true
    return name === self.name && (await directory.signedUntil({ name, keys: [key] })) > 0
  }

  /** Accepts the identity's key, and those that have signed it as their successor. */
  #judgeOwnKey(sender: Claim): Acceptance | undefined {
    const { self } = this.#core
    if (sender.name !== self.name) return undefined
    if (sender.key === self.key) return acceptanceOf(sender, { trust: 'pinned' })
    const { principal } = this.of.known
    const former = this.#self.former.find((f) => f.key === sender.key)
    if (!former || !(sender.from(self.name) || sender.from(principal))) return undefined
    return acceptanceOf(sender, { trust: 'former', replaced: former.replaced })
  }

  /** Applies a late signature to an own former key. It asks the cluster only once the overlap would have ended. */
  async #extendOwnOverlap(sender: Claim, accepted: Acceptance): Promise<Acceptance> {
    const { directory } = this.#core
    if (Date.now() + FRESH_FOR < accepted.until) return accepted
    try {
      return extendOverlap(sender, accepted, this.#self, await directory.collectEvidence(sender))
    } catch (e) {
      return { ...accepted, late: asError(e) }
    }
  }

  /** Whether a message was stored by `end`. That is the nodes' word, so this machine's clock sets an end too. */
  #storedBy({ sender, item, content }: Dated, end: number, expired: boolean): boolean {
    const { keeper, known } = this.of
    const stored = Number(sender.principal ? item.stored_millis : (content.sent ?? 0)) // An import stores it anew.
    const ttl = Math.max(known.ttl, keeper.keys(known).life, USUAL_LIFE) // The setting may have been higher before.
    return stored <= end && (expired || Date.now() <= end + ttl + CLOCK_SKEW)
  }
}
