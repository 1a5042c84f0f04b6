// Opens what a mailbox delivers, checks who has sealed it, and gives back what must not be shown.
import {
  CLOCK_SKEW,
  type Content,
  EnvelopeError,
  parseInit,
  POLICY,
  reasonOf,
  ReceiveSession,
} from '../../envelope/index.js'
import { hex, isZero, sessionId } from '../../internal/bytes.js'
import { MINUTE } from '../../internal/time.js'
import {
  clearHeader,
  type DeliverItem,
  encode,
  type Fields,
  FLAG,
  LEASE_MAX,
  NACK,
  OPTION,
  type Option,
  option,
} from '../../wire/index.js'
import { amended, asError, isCode, lacking, SealMQError, withOutcome } from '../error.js'
import { Keeper } from '../keys/keeper.js'
import { findKey } from '../keys/keyring.js'
import { FORMER_FOR, type Known, type Mailbox } from '../mailbox.js'
import { Claim, judge, meet, namesake, replaced, type Standing } from '../pins/names.js'
import { awaitsOwner, sameOwner } from '../pins/newest.js'
import type { Expected } from '../pins/owners.js'
import type { Recent } from '../recent.js'
import type { Body, SendOptions, Sent } from '../send/draft.js'
import { ignore } from '../wait.js'
import { Held } from './held.js'
import { askerOf, Message } from './message.js'
import { nack, type Settler, type Verdict } from './settler.js'
import type { Suspects } from './suspects.js'

/** For how long a message is put aside that another receiver may be able to show. */
const ASIDE_FOR = MINUTE

interface Header {
  init: Buffer
  principal: string
  lineage?: Buffer
}
interface Accepted {
  session: ReceiveSession
  sender: Claim
  standing?: Standing
  revision?: number
}

/** What the inboxes of one client share. */
export interface Receiving {
  /** By the name of the mailbox and the id of the session. */
  sessions: Recent<Header | Accepted>
  settler: Settler
  suspects: Suspects
  answer(mailbox: string, body: Body, options: SendOptions, asker: Expected): Promise<Sent>
}

/** Why a message is not shown, and what the node is told. After any other error it is released. */
class Refusal {
  constructor(
    readonly error: SealMQError,
    readonly verdict: Verdict,
  ) {}
}

export class Inbox {
  readonly keeper: Keeper
  /** Set by `prepare`, which comes before any delivery. It has a record. */
  #known!: Known

  constructor(
    readonly box: Mailbox,
    readonly shared: Receiving,
  ) {
    this.keeper = new Keeper(box)
  }

  /** Makes sure that this client can open messages, and returns what a pull or subscribe has to say. */
  async prepare(): Promise<{ known: Known; epochs: { epoch_low: number; epoch_high: number } }> {
    const known = await this.keeper.keep()
    const { record, signer, lost } = known
    if (lost && !sameOwner(lost, record)) throw awaitsOwner(lost)
    if (known.principal === this.box.core.nodes.hello.principal && !this.box.owns(known)) {
      const hint =
        'Copy the newest identity.key to this host. If that key is lost, take over the mailbox with: ' +
        'sealmq mailbox reclaim'
      throw new SealMQError('no_key', 'another identity with this name created the mailbox keys', { hint })
    }
    if (signer && this.box.isNamesake(signer)) throw namesake(signer)
    const { keys } = this.keeper.keys(known)
    if (!record || !keys.length) throw this.#missingKeys(known)
    this.#known = known
    return { known, epochs: { epoch_low: keys[0].key.number, epoch_high: keys.at(-1)!.key.number } }
  }

  /** Learns from a failed attempt to receive, and returns its error as the program is to see it. */
  failed(thrown: unknown): SealMQError {
    const e = withOutcome(asError(thrown), false)
    if (!e.retryable || e.code === 'no_key') this.keeper.forget()
    if (e.code === 'mailbox_gone') return amended(e, { retryable: true }) // it may have been made again
    return lacking(e, this.box.core.nodes.hello.principal, 'receive', this.box.name)
  }

  /** Notes the session headers of a delivery, and returns its messages, still sealed. `signal` ends their verdicts. */
  take(d: Fields<'deliver'>, signal?: AbortSignal): Held[] {
    d.sessions.forEach(({ init }, i) => {
      const first = init.length && d.items.find((item) => item.session === i)
      if (first) this.#learn(first, init, first.options)
    })
    const lease = { name: this.box.name, mailbox: d.mailbox, id: d.lease, signal }
    return d.items.map((item) => new Held(this.shared.settler, item, lease, d.lease_millis))
  }

  /**
   * Returns the message, or why it has been given back. It returns nothing for a suspect that has to wait for others.
   * With `expired`, a message whose TTL has expired is returned too.
   */
  async open(held: Held, expired = false): Promise<Message | SealMQError | undefined> {
    if (!this.shared.suspects.admit(held)) return undefined
    const { item } = held
    const { pins, askers, emit } = this.box.core
    try {
      const found = this.shared.sessions.get(this.#keyOf(item))
      const accepted = found && 'session' in found ? found : await this.#accept(item, found)
      const content = this.#unseal(accepted.session, item, expired)
      const revision = pins.revision
      if (accepted.revision !== revision) {
        accepted.standing = await this.#judge(accepted.sender)
        accepted.revision = revision
      }
      const m = new Message(this, held, content, accepted.sender, accepted.standing!.trust)
      if (m.trust === 'former' && this.#tooLate(m, accepted.standing!.replaced!, expired))
        throw replaced(accepted.sender)
      if (m.replyTo && !askers.get(m.replyTo)) askers.set(m.replyTo, askerOf(accepted.sender, content))
      return m
    } catch (e) {
      const { error, verdict } = refusalOf(e, item.attempts)
      held.decide(verdict).catch(ignore)
      emit('refused', error, { mailbox: this.box.name, seq: item.seq })
      return error
    }
  }

  /** Pins a new sender. A failure is only reported: the program has handled the message by now. */
  pin(sender: Claim): Promise<void> {
    const { pins, emit } = this.box.core
    return pins.decide((all, changes) => meet(all, changes, sender)).then(ignore, (e) => emit('warning', asError(e)))
  }

  /** The delay after a failure. It is shortened by one of a few random amounts, so that nacks still share frames. */
  backoff(attempt: number): number {
    const [first, most] = this.#known.backoff
    return Math.round(Math.min(first * 2 ** (attempt - 1), most) * (1 - Math.floor(Math.random() * 9) / 32))
  }

  #missingKeys(known: Known): SealMQError {
    const hint = this.box.owns(known)
      ? 'Copy the keyring directory from the host that has it. If no host has it, create new keys: ' +
        `sealmq mailbox set ${this.box.name} keys=cluster`
      : `The mailbox belongs to ${known.principal}, and only its owner can open its messages. ` +
        "Check the mailbox's name, or receive as the owner"
    return new SealMQError('no_key', 'the key store has no key for the mailbox', { hint })
  }

  #birthOf(item: DeliverItem): Buffer {
    return isZero(item.birth) ? this.#known.ref.id : item.birth
  }

  /** It has the name of the mailbox, so that no node can have a session of another one opened here. */
  #keyOf(item: DeliverItem): string {
    return this.box.name + hex(item.header.session)
  }

  #learn(item: DeliverItem, init: Buffer, origin: Option[]): Header | undefined {
    if (!sessionId(this.#birthOf(item), init).equals(item.header.session)) return undefined
    const [named, lineage] = [option(origin, OPTION.origin.principal), option(origin, OPTION.origin.lineage)]
    const principal = named?.toString('latin1', 1, 1 + named[0]) ?? ''
    const header = {
      init: Buffer.from(init),
      principal: /^[!-~]+$/.test(principal) ? principal : '',
      lineage: lineage && Buffer.from(lineage),
    }
    if (!this.shared.sessions.get(this.#keyOf(item))) this.shared.sessions.set(this.#keyOf(item), header)
    return header
  }

  async #fetch(item: DeliverItem): Promise<Header> {
    const known = this.#known
    const { items, options } = await this.box.core.routes.ask(known, 'session_get', {
      mailbox: known.ref,
      ids: [item.header.session],
    })
    const header = items[0] && this.#learn(item, items[0].init, options)
    if (header) return header
    throw new Refusal(
      new SealMQError('internal', "the header of a message's session is missing"),
      nack(NACK.no_session),
    )
  }

  async #accept(item: DeliverItem, header?: Header): Promise<Accepted> {
    const known = this.#known
    const { init, principal, lineage } = header ?? (await this.#fetch(item))
    const { keyId } = parseInit(init)
    const key = findKey(this.keeper.keys(known), keyId) ?? findKey(await this.keeper.look(known), keyId)
    if (!key) throw new Refusal(this.#missingKeys(known), nack(NACK.no_key))
    const open = (ownerKey: Buffer) =>
      new ReceiveSession(init, { mailboxId: this.#birthOf(item), name: this.box.name, ownerKey }, [key.key])
    let session
    try {
      session = open(key.former ?? known.record!.owner.key)
    } catch (e) {
      if (!key.former || reasonOf(e) !== 'bad_seal') throw e
      session = open(known.record!.owner.key)
    }
    const accepted = { session, sender: new Claim(session.sender.name, session.sender.key, principal, lineage) }
    this.shared.sessions.set(this.#keyOf(item), accepted)
    return accepted
  }

  #unseal(session: ReceiveSession, { header, sealed }: DeliverItem, expired: boolean): Content {
    if (header.epoch !== session.epoch)
      throw new EnvelopeError('bad_seal', 'the message and its session name different epochs')
    if (option(header.options, OPTION.header.piece))
      throw new EnvelopeError('bad_seal', 'a piece of a large message was delivered as a message')
    const end = header.not_after_minutes * MINUTE
    if (!expired && Date.now() > end + CLOCK_SKEW) {
      const error = new SealMQError('expired', `the message expired at ${new Date(end).toISOString()}`)
      throw new Refusal(error, nack(NACK.retry_after, ASIDE_FOR))
    }
    const form = { signed: (header.flags & FLAG.signed) !== 0, padded: (header.flags & FLAG.padded) !== 0 }
    if (!form.signed && this.#known.record!.policy & POLICY.signed)
      throw new EnvelopeError('bad_seal', 'the message is unsigned, but the mailbox requires signatures')
    return session.open(encode(clearHeader, header), sealed, form)
  }

  async #judge(sender: Claim): Promise<Standing> {
    const { self, pins, emit } = this.box.core
    if (sender.name !== self.name) {
      const standing = await pins.decide((all, changes) => judge(all, changes, sender))
      if (standing.moved) emit('newKey', sender.name, sender.fingerprint)
      return standing
    }
    if (sender.key === self.key) return { trust: 'pinned' }
    // A host that has nothing but identity.key learns its former keys from the mailbox.
    const { signer, principal } = this.#known
    const former = (!self.former.length && signer?.key === self.key ? signer : self).former.find(
      (f) => f.key === sender.key,
    )
    if (!former || !(sender.from(self.name) || sender.from(principal))) throw namesake(sender)
    return { trust: 'former', replaced: former.replaced }
  }

  /** When a message under a former key was stored is the nodes' word, so this machine's clock sets an end too. */
  #tooLate(m: Message, replacedAt: number, expired: boolean): boolean {
    const stored = m.principal ? m.storedAt : m.sentAt // an import may have stored it anew
    const end = replacedAt + FORMER_FOR
    const ttl = Math.max(this.#known.ttl, this.keeper.keys(this.#known).life) // the setting may have been higher before
    return !((stored?.getTime() ?? 0) <= end) || (!expired && Date.now() > end + ttl)
  }
}

function refusalOf(cause: unknown, attempt: number): Refusal {
  if (cause instanceof Refusal) return cause
  if (reasonOf(cause) === 'unsupported') {
    const hint = 'The message may be compressed, large or shared. Receive it with the Go client or sealmq recv'
    const error = new SealMQError('unsupported', 'this client does not support the form of a message', { cause, hint })
    return new Refusal(error, nack(NACK.retry_after, ASIDE_FOR))
  }
  if (reasonOf(cause)) {
    const hint = 'Tell the operator. The message was modified or forged, either in transit or in the cluster'
    return new Refusal(new SealMQError('bad_seal', 'a message cannot be opened', { cause, hint }), nack(NACK.bad_seal))
  }
  // With a delay that doubles, forged messages die after some days, and a person has that long to mend a mistake.
  const delay = Math.min(ASIDE_FOR * 2 ** (attempt - 1), LEASE_MAX)
  return new Refusal(
    withOutcome(asError(cause), false),
    isCode(cause, 'key_changed') ? nack(NACK.reject, delay) : nack(NACK.release),
  )
}
