// Turns what a mailbox delivers into messages, and gives back what must not be shown.
import type { Readable } from 'node:stream'
import { BodyHash } from '../../envelope/index.js'
import { SECOND } from '../../internal/time.js'
import { type Fields, NACK, type Option, receiptToOf } from '../../wire/index.js'
import type { CallOptions } from '../conn/retry.js'
import { amended, asError, checkFlag, lacking, SealMQError, usual, withOutcome } from '../error.js'
import { Locked } from '../files/lock.js'
import { withJSON } from '../json.js'
import { Keeper } from '../keys/keeper.js'
import type { Known, Mailbox } from '../mailbox.js'
import { type Claim, meet, namesake } from '../pins/names.js'
import { Pins } from '../pins/store.js'
import { awaitsOwner, sameOwner } from '../pins/newest.js'
import { SIGNED_ACK, type Signer } from '../receipts/signer.js'
import { ignore, within } from '../wait.js'
import type { Tracer } from '../tracer.js'
import { ageRuleOf, refuseOld } from './age.js'
import { Download } from './download.js'
import { Held } from './held.js'
import { type Answer, askerOf, checkLease, Message, type Origin } from './message.js'
import { Opener, type Sessions } from './opener.js'
import { ASIDE_FOR, Refusal, refusalOf } from './refusal.js'
import { nack, type Settler, type Verdict } from './settler.js'
import type { Suspects } from './suspects.js'
import type { Unsealed } from './unsealed.js'

const RELOAD_AGAIN_AFTER = 10 * SECOND

export interface LeaseOptions {
  /** The lease (visibility timeout) in ms, from 1,000 to 12 hours. Defaults to the mailbox's setting. */
  lease?: number
  /**
   * Also returns requeued dead letters that expired more than 14 days ago, or whose sender chose a TTL below 14 days
   * that has passed.
   */
  expired?: boolean
  /**
   * Also returns large messages, whose body must be read with `Message.stream`. Without this option, the client refuses
   * them with `too_large`, and leaves them to other receivers.
   */
  large?: boolean
}
export const LEASE_OPTIONS = ['lease', 'expired', 'large'] as const

/** Checks the options, and returns the lease for a request. */
export function checkLeaseOptions(o: LeaseOptions): number {
  checkFlag('large', o.large)
  return checkLease(o.lease)
}

export interface Delivered<T = Message> {
  message: T
  held: Held
}

/** What a receiver takes from a mailbox: messages or receipts. */
export interface Kind<T> {
  /** The options that ask the nodes for them. */
  readonly asks: Option[]
  /** Throws for an item that the program must not see. */
  open(inbox: Inbox, held: Held, options: LeaseOptions): Promise<T>
}

export const MESSAGES: Kind<Message> = {
  asks: [],
  async open(inbox, held, options) {
    const unsealed = await inbox.opener.open(held.item, ageRuleOf(options))
    const { body, contentType, replyTo, largeBytes } = unsealed.content
    if (contentType === SIGNED_ACK) throw isReceipt()
    if (largeBytes && !options.large) throw tooLarge(largeBytes)
    const { askers } = inbox.box.core
    if (replyTo && !askers.get(replyTo)) askers.set(replyTo, askerOf(unsealed))
    const target = receiptToOf(held.item.header)
    if (target) {
      const hash = largeBytes ? undefined : new BodyHash().update(body)
      unsealed.owed = { target, mailboxId: inbox.opener.known.ref.id, body: hash }
    }
    return new Message(inbox, held, unsealed)
  },
}

/** What the inboxes of one client share. */
export interface Receiving {
  sessions: Sessions
  settler: Settler
  suspects: Suspects
  signer: Signer
  answer: Answer
  weighMailbox(box: Mailbox, keys: number): void
}

export class Inbox implements Origin {
  readonly keeper: Keeper
  readonly opener: Opener
  readonly answer: Answer
  readonly tracer?: Tracer
  /** When a pull last returned messages, by `performance.now`. */
  pulledAt: number = -Infinity

  constructor(
    readonly box: Mailbox,
    readonly shared: Receiving,
  ) {
    this.tracer = box.core.tracer
    this.keeper = new Keeper(box)
    this.opener = new Opener(this.keeper, shared.sessions)
    this.answer = shared.answer
  }

  /** Makes sure that this client can open messages, and returns what a pull or subscribe has to say. */
  async prepare(): Promise<{ known: Known; epochs: { epoch_low: number; epoch_high: number } }> {
    const known = await this.keeper.keep()
    const { record, signer, lost } = known
    if (lost && !sameOwner(lost, record)) throw awaitsOwner(lost)
    if (known.principal === this.box.core.nodes.hello.principal && !this.box.owns(known)) {
      const hint =
        'Deploy the newest credentials file or identity.key to this host. If it has that already, or if the key ' +
          'is lost, take over the mailbox, which leaves the messages of a lost key unreadable: sealmq mailbox ' +
          'reclaim'
      throw new SealMQError('no_key', 'another identity with this name created the mailbox keys', { hint })
    }
    if (signer && this.box.isNamesake(signer)) throw namesake(signer)
    const { keys } = await this.keeper.load(known)
    if (!record || !keys.length) throw this.opener.missingKeys(known)
    this.opener.known = known
    this.shared.weighMailbox(this.box, keys.length)
    if (this.box.core.succession && this.box.owns(known)) this.box.core.succession.received = this.box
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
  take(d: Fields<'deliver'>, incarnation: bigint, signal?: AbortSignal): Held[] {
    d.sessions.forEach(({ id, init }, i) => {
      const first = init.length && d.items.find((item) => item.session === i)
      // Without its keys, the mailbox has no place for the header. It then asks for that when it opens the message.
      if (first && this.opener.known) this.opener.learn(first.birth, id, init, first.options)
    })
    const lease = { name: this.box.name, mailbox: d.mailbox, id: d.lease, incarnation, signal }
    return d.items.map((item) => new Held(this.shared.settler, item, lease, d.lease_millis))
  }

  /**
   * Returns the message, or why it has been given back. It returns nothing for a suspect that has to wait for others.
   */
  async open<T>(held: Held, options: LeaseOptions, kind: Kind<T>): Promise<T | SealMQError | undefined> {
    if (!this.shared.suspects.admit(held)) return undefined
    const { item } = held
    try {
      if (!this.opener.known) await this.#reloadKeys(held)
      return await kind.open(this, held, options)
    } catch (e) {
      const refusal = refusalOf(e, item.attempts)
      // The limit on backdating is exact, so the message of a former key may be refused only for its age.
      const old = refusal.error.code === 'key_changed' ? refuseOld(item.header, ageRuleOf(options)) : undefined
      const { error, verdict } = old ?? refusal
      held.decide(verdict).catch(ignore)
      this.box.core.emit('refused', error, withJSON({ mailbox: this.box.name, seq: item.seq }))
      return error
    }
  }

  /** A pattern also delivers from mailboxes whose keys the client has dropped. A failure is no fault of the message. */
  async #reloadKeys({ lease }: Held): Promise<void> {
    try {
      const { known } = await this.prepare()
      if (!known.ref.id.equals(lease.mailbox.id)) throw usual('not_found', 'the mailbox was deleted')
    } catch (e) {
      const error = this.failed(e)
      throw new Refusal(error, nack(NACK.release, error.retryable ? 0 : RELOAD_AGAIN_AFTER))
    }
  }

  download(held: Held, message: Unsealed, call: CallOptions): Readable {
    const access = {
      attempt: held.item.attempts,
      request: () => ({ mailbox: held.lease.mailbox, lease: held.lease.id }),
      keep: () => held.keep(),
      outlastsOutage: () => held.repeatsUntil?.aborted === false && !held.verdict && !held.lost,
      refuse: (verdict: Verdict) => void held.decide(verdict).catch(ignore),
    }
    return new Download(this.opener, message, access, call)
  }

  beforeAck(held: Held, message: Unsealed): Promise<void> | undefined {
    const { trust, sender, owed } = message
    if (held.answer || (held.verdict && held.verdict.kind !== 'ack')) return undefined
    // A storage that hangs must not cost the lease. The lock on the files is awaited, so that no pin is lost.
    const limit = this.box.core.pins instanceof Pins ? Infinity : (held.ends - performance.now()) / 2
    const pinning = trust === 'new' ? within(this.pin(sender), limit) : undefined
    if (!owed) return pinning
    held.signing ??= this.shared.signer.sign(this.keeper, held, message, owed)
    return Promise.all([pinning, held.signing]).then(ignore)
  }

  /** Pins a new sender. It fails if the pins stay locked. Other failures, such as a full disk, are only reported. */
  async pin(sender: Claim, { signal, timeout }: CallOptions = {}): Promise<void> {
    const { pins, directory, emit } = this.box.core
    const by = directory.authorityOf(sender.name)
    try {
      const pinning = pins.decide((all, changes) => meet(all, changes, sender, { by }), timeout)
      await within(pinning, Infinity, signal)
    } catch (e) {
      if (e instanceof Locked) throw e
      emit('warning', asError(e))
    }
  }

  /** The delay after a failure. It is shortened by one of a few random amounts, so that nacks still share frames. */
  backoff(attempt: number): number {
    const [first, most] = this.opener.known.backoff
    return Math.round(Math.min(first * 2 ** (attempt - 1), most) * (1 - Math.floor(Math.random() * 9) / 32))
  }
}

function tooLarge(size: number): Refusal {
  const detail = `this receiver does not accept large messages, and a message has a body of ${size} bytes`
  const hint = 'Receive with the option large, and read bodies with Message.stream'
  return new Refusal(new SealMQError('too_large', detail, { hint }), nack(NACK.retry_after, ASIDE_FOR))
}

function isReceipt(): Refusal {
  const detail = 'this receiver does not accept receipts, and the mailbox contains one'
  const hint = 'Read it with receiveReceipts or workReceipts, and use a separate mailbox for receipts'
  return new Refusal(new SealMQError('config', detail, { hint }), nack(NACK.retry_after, ASIDE_FOR))
}
