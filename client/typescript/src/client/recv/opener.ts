// Opens the messages of a mailbox, and checks who has sealed them.
import {
  CompressionNotLoaded,
  type Content,
  EnvelopeError,
  loadCompression,
  POLICY,
  parseInit,
  ReceiveSession,
  reasonOf,
} from '../../envelope/index.js'
import { EMPTY, isZero, sessionId, unhex } from '../../internal/bytes.js'
import { clearHeader, cutShared, encode, FLAG, linkOf, NACK, OPTION, type Option, option } from '../../wire/index.js'
import { SealMQError } from '../error.js'
import type { Keeper } from '../keys/keeper.js'
import { findKey } from '../keys/keyring.js'
import type { Known, Mailbox } from '../mailbox.js'
import { Claim, type Trust } from '../pins/names.js'
import type { Recent } from '../recent.js'
import { type AgeRule, refuseOld } from './age.js'
import { ASIDE_FOR, Refusal } from './refusal.js'
import { type Judged, Senders } from './senders.js'
import { nack } from './settler.js'
import type { Sealed, Unsealed } from './unsealed.js'

interface Header {
  init: Buffer
  principal: string
  lineage?: Buffer
}
interface Accepted {
  session: ReceiveSession
  sender: Claim
  judged?: Judged
}

/** By the mailbox, its owner and the id of the session. */
export type Sessions = Recent<Header | Accepted>

/** The nack `no_key` would also hold back the other messages of the epoch. */
function refuseLostIdentity(): Refusal {
  const detail = 'a message may be sealed to a lost identity key that is not known any more'
  const hint =
    'Only a cluster whose organisation has signed the lost key can name it. Otherwise, ask the sender to send the ' +
    'message again'
  return new Refusal(new SealMQError('no_key', detail, { hint }), nack(NACK.retry_after, ASIDE_FOR))
}

export class Opener {
  readonly box: Mailbox
  readonly senders: Senders = new Senders(this)
  /** Set before any message is opened, by `Inbox.prepare`. It has a record. */
  known!: Known
  /** Saves looking a session up by its name for every message. */
  readonly #accepted = new WeakMap<Buffer, Accepted>()

  constructor(
    readonly keeper: Keeper,
    readonly sessions: Sessions,
  ) {
    this.box = keeper.box
  }

  /** Opens a message, and checks its age and its sender. */
  async open(item: Sealed, age: AgeRule): Promise<Unsealed> {
    const id = item.header.session // the messages of a delivery share this buffer
    const found = this.#accepted.get(id) ?? this.sessions.get(this.#keyOf(id))
    const accepted = found && 'session' in found ? found : await this.#accept(item, found)
    this.#accepted.set(id, accepted)
    const { session, sender } = accepted
    const content = await this.unseal(session, item)
    const old = refuseOld(item.header, age, content.sent)
    if (old) throw old
    const link = linkOf(item.header)
    if (content.largeBytes ? !link?.index || link.piece : link)
      throw new EnvelopeError('bad_seal', 'it is only one piece of a large message')
    if (!accepted.judged || !this.senders.holds(accepted.judged)) accepted.judged = await this.senders.judge(sender)
    const { judged } = accepted
    let trust: Trust
    try {
      trust = this.senders.accept(judged, { sender, item, content }, age === 'any')
    } catch (refusal) {
      if (judged.outcome === refusal || !sender.principal) throw refusal
      // An import keeps the session ids, so the session may be remembered with the principal that it had before.
      const header = await this.#fetch(item)
      if (header.principal) throw refusal
      this.#accepted.set(id, await this.#accept(item, header))
      return this.open(item, age)
    }
    if (sender.name === this.box.core.self.name) await this.senders.acceptCopy(content)
    return { mailbox: this.box.name, item, content, session, sender, trust, signed: judged.signed, link }
  }

  /** Notes the header of a session, and returns it unless it belongs to another session than `id`. */
  learn(birth: Buffer, id: Buffer, init: Buffer, origin: Option[]): Header | undefined {
    if (!sessionId(this.#idOf(birth), init).equals(id)) return undefined
    const [named, lineage] = [option(origin, OPTION.origin.principal), option(origin, OPTION.origin.lineage)]
    const principal = named?.toString('latin1', 1, 1 + named[0]) ?? ''
    const header = {
      init: Buffer.from(init),
      principal: /^[!-~]+$/.test(principal) ? principal : '',
      lineage: lineage && Buffer.from(lineage),
    }
    if (!this.sessions.get(this.#keyOf(id))) this.sessions.set(this.#keyOf(id), header)
    return header
  }

  /** Opens a session without remembering it or judging its sender. It returns nothing if the key is missing. */
  async openSession(birth: Buffer, init: Buffer): Promise<ReceiveSession | undefined> {
    const { known, keeper } = this
    const { keyId } = parseInit(init)
    const key = findKey(keeper.keys(known), keyId) ?? findKey(await keeper.look(known), keyId)
    if (!key || !known.record) return undefined
    let failure: unknown
    const openAny = (ownerKeys: Buffer[]) => {
      for (const ownerKey of ownerKeys) {
        try {
          return new ReceiveSession(init, { mailboxId: this.#idOf(birth), name: this.box.name, ownerKey }, [key.key])
        } catch (e) {
          if (reasonOf(e) !== 'bad_seal') throw e
          failure = e
        }
      }
    }
    const { owner, epochs } = known.record
    // The client may have switched keys since it looked at the mailbox.
    const hasSwitched = known.signer && this.box.isNamesake(known.signer)
    const owners = hasSwitched ? [owner.key, this.box.core.identity.publicKey] : [owner.key]
    const session = openAny(key.former ? [key.former, ...owners] : owners)
    if (session) return session
    // A keyring that is found after its identity was replaced does not name the key that its sessions are bound to.
    const { directory } = this.box.core
    const isPublished = epochs.some((epoch) => epoch.id === key.key.id)
    if (isPublished || key.key.notBefore >= directory.credentials.identityReplacedAt) throw failure
    const toLostKey = openAny((await directory.findOwnSignedKeys()).map(unhex))
    if (toLostKey) return toLostKey
    throw refuseLostIdentity()
  }

  async unseal(session: ReceiveSession, item: Pick<Sealed, 'header' | 'sealed'>): Promise<Content> {
    const { header } = item
    if (header.epoch !== session.epoch)
      throw new EnvelopeError('bad_seal', 'the message and its session name different epochs')
    const form = { signed: (header.flags & FLAG.signed) !== 0, padded: (header.flags & FLAG.padded) !== 0 }
    if (!form.signed && (this.known.record?.policy ?? 0) & POLICY.signed)
      throw new EnvelopeError('bad_seal', 'the message is unsigned, but the mailbox requires signatures')
    const [own, shared] = cutShared(header, item.sealed)
    try {
      return session.open(encode(clearHeader, header), own, form, shared)
    } catch (e) {
      if (!(e instanceof CompressionNotLoaded)) throw e
      await loadCompression().catch((cause) => {
        const error = new SealMQError('unsupported', 'the library for compressed bodies cannot be loaded', { cause })
        throw new Refusal(error, nack(NACK.retry_after, ASIDE_FOR))
      })
      return session.open(encode(clearHeader, header), own, form, shared)
    }
  }

  missingKeys(known: Known): SealMQError {
    const hint = this.box.owns(known)
      ? 'Copy the keyring directory from the host that has it. If no host has it, create new keys: ' +
        `sealmq mailbox set ${this.box.name} keys=cluster`
      : `The mailbox belongs to ${known.principal}, and only its owner can open its messages. ` +
        "Check the mailbox's name, or receive as the owner"
    return new SealMQError('no_key', 'the key store has no key for the mailbox', { hint })
  }

  /** The id of the mailbox that a message was sealed for. */
  #idOf(birth: Buffer): Buffer {
    return isZero(birth) ? this.known.ref.id : birth
  }

  /** It names the mailbox and its owner, so that no node can have a session of another one opened here. */
  #keyOf(session: Buffer): string {
    const { ref, record } = this.known
    return `${this.box.name} ${Buffer.concat([session, ref.id, record?.owner.key ?? EMPTY]).toString('latin1')}`
  }

  async #fetch({ birth, header: { session } }: Sealed): Promise<Header> {
    const { known } = this
    const ask = { mailbox: known.ref, ids: [session] }
    const { items, options } = await this.box.core.routes.ask(known, 'session_get', ask)
    const header = items[0] && this.learn(birth, session, items[0].init, options)
    if (header) return header
    const error = new SealMQError('internal', "the header of a message's session is missing")
    throw new Refusal(error, nack(NACK.no_session))
  }

  async #accept(item: Sealed, header?: Header): Promise<Accepted> {
    const { init, principal, lineage } = header ?? (await this.#fetch(item))
    const key = this.#keyOf(item.header.session) // The mailbox may change while the session is being opened.
    const session = await this.openSession(item.birth, init)
    if (!session) throw new Refusal(this.missingKeys(this.known), nack(NACK.no_key))
    const accepted = { session, sender: new Claim(session.sender.name, session.sender.key, principal, lineage) }
    this.sessions.set(key, accepted)
    return accepted
  }
}
