// A session with a mailbox whose owner has been checked.
import { chooseEpoch, type Content, type Identity, SendSession, usableUntil } from '../../envelope/index.js'
import { EMPTY, WireError, Writer } from '../../internal/bytes.js'
import { KEYS_END_SOON } from '../../internal/limits.js'
import { MINUTE, minutes } from '../../internal/time.js'
import {
  addLink,
  addOption,
  addReceiptTo,
  BATCH_MAX,
  BODY_SEALED,
  type ClearHeader,
  clearHeader,
  CRITICAL,
  encode,
  FLAG,
  hashOrderKey,
  type Input,
  type MailboxRef,
  OPENS,
  OPTION,
  type Option,
  PRIORITIES,
  type SendItem,
} from '../../wire/index.js'
import { describeCaller } from '../caller.js'
import { asError, SealMQError } from '../error.js'
import type { Known, Mailbox } from '../mailbox.js'
import { namesake } from '../pins/names.js'
import { agrees, awaitsOwner, noKey } from '../pins/newest.js'
import { unexpected } from '../pins/owners.js'
import type { Draft, UploadPart } from './draft.js'

/** Whether the id of a message follows from its content, and not from a counter. */
export const isKeyed = (draft: Draft): boolean => draft.key !== undefined || draft.upload?.id !== undefined

export class Sealer {
  /** Whether the nodes are known to have the session's header. */
  stored = false
  readonly #session: SendSession
  readonly #until: number
  readonly #revision: number

  constructor(
    readonly box: Mailbox,
    readonly known: Known,
    life: number,
    /** The revision of the directory's rules by which the owner was checked. */
    readonly rules = box.core.directory.revision,
    /** When the overlap of the client's key ends by this machine's clock, if the key was replaced. */
    keyEnds = Infinity,
    readonly sender: Identity = box.core.identity,
  ) {
    const { nodes, self, emit } = box.core
    const { record, signer, lost, principal } = known
    const now = Date.now()
    this.#revision = box.revision
    const wrongClock = nodes.wrongClock()
    if (wrongClock && (nodes.farApart || (record && known.clocks.lagsBehind(record)))) throw wrongClock
    if (signer && box.isNamesake(signer) && !(lost && self.is(lost.owner, lost.key))) throw namesake(signer)
    if (now >= keyEnds) {
      box.core.succession?.noteOutdated(keyReplaced())
      throw keyReplaced()
    }
    if (lost && !agrees(lost, record, now)) throw awaitsOwner(lost)
    if (!record) throw noKey(principal, 'the mailbox has no key yet')
    const until = usableUntil(record)
    const end = new Date(until).toISOString().slice(0, 10)
    if (!chooseEpoch(record, now)) {
      const misdated = `a wrong clock has dated the mailbox's keys ${new Date(record.owner.notBefore).toISOString()}`
      throw noKey(principal, now < until ? misdated : `the mailbox's keys expired on ${end}`)
    }
    if (until - now < KEYS_END_SOON) emit('warning', noKey(principal, `a mailbox's keys expire on ${end}`))

    // For nodes whose clock is ahead, a short session would be over before it begins.
    try {
      this.#session = new SendSession(sender, record, now, life + Math.max(nodes.skew, 0))
    } catch (e) {
      throw asError(e, 'bad_seal', "no session can be created from the mailbox's key record")
    }
    // Senders that have started together do not renew together.
    const lasts = Math.min(life - MINUTE, this.#session.notAfter - now) * (0.9 + Math.random() / 20)
    this.#until = Math.min(now + lasts, keyEnds)
  }

  get usable(): boolean {
    const { hello, farApart } = this.box.core.nodes
    if (this.rules !== this.box.core.directory.revision) return false
    if (this.box.latest?.signer?.key !== this.known.signer?.key) return false
    const owner = this.known.signer!.name // The pins cannot refuse the client's own name.
    if (owner !== this.box.core.self.name && this.box.core.pins.isBlocked(owner)) return false
    // A new session compares the clocks again: the wrong one may have been corrected.
    if (farApart || this.known.incarnation !== hello.incarnation || this.#revision !== this.box.revision) return false
    return Date.now() < this.#until && this.#session.remaining > 2 * BATCH_MAX
  }

  /** The fields of a `send` that follow from the session. */
  head(): Pick<Input<'send'>, 'mailbox' | 'sessions' | 'options'> {
    const { id, init } = this.#session
    const lineage = this.stored ? undefined : this.sender.lineage
    return {
      mailbox: this.known.ref,
      sessions: [{ id, init: this.stored ? EMPTY : init }],
      options: lineage && [{ tag: OPTION.send.lineage, value: lineage }],
    }
  }

  /** Whether a message of a fan-out goes with the shared body, and not as a copy. */
  shares({ fanout, compressed }: Draft): boolean {
    const { box } = this
    if (!fanout || !box.opens(OPENS.shared)) return false
    return box.opens(OPENS.compressed) || !compressed?.().compressedFrom
  }

  seal(draft: Draft, id: Buffer, body_tag: Buffer, receiptTo?: MailboxRef): SendItem {
    draft.step?.checkIncarnation(this.known.incarnation)
    const refusal = unexpected(draft.owner, this.known.signer!)
    if (refusal) throw refusal
    const ahead = this.box.core.nodes.ahead()
    const now = Date.now() + ahead
    const session = this.#session
    const header: ClearHeader = {
      type: BODY_SEALED,
      flags: FLAG.padded | (session.signed ? FLAG.signed : 0),
      not_after_minutes: minutes(now + this.known.ttl),
      epoch: session.epoch,
      session: session.id,
      id,
      options: [],
    }
    const options = []
    if (draft.ends) options.push(this.#limitLife(header, draft.ends + ahead, now))
    const due = draft.due instanceof Date ? draft.due.getTime() : (draft.due ?? -Infinity) + ahead
    if (due > now) options.push(delay(header, due))
    if (draft.caller) options.push(...describeCaller(draft.caller, Date.now() + this.box.core.nodes.skew))
    if (draft.orderKey)
      addOption(header, OPTION.header.order_key | CRITICAL, hashOrderKey(this.known.ref.id, draft.orderKey))
    if (draft.priority)
      addOption(header, OPTION.header.priority | CRITICAL, Buffer.of(PRIORITIES.indexOf(draft.priority) + 1))
    if (receiptTo) addReceiptTo(header, receiptTo)
    if (draft.upload) this.#link(header, draft.upload)
    try {
      const content = this.#contentOf(draft, header)
      const inboxTag = this.#findInboxTag(draft, id, body_tag)
      const sealed = session.seal(encode(clearHeader, header), inboxTag ? { ...content, inboxTag } : content)
      return { session: 0, keyed: isKeyed(draft), header, body_tag, sealed, options }
    } catch (e) {
      throw asError(e, e instanceof WireError && e.reason === 'limit' ? 'too_large' : 'bad_request')
    }
  }

  /** Only a message with an application's idempotency key has an inbox tag. */
  #findInboxTag({ key, step, upload, content }: Draft, id: Buffer, bodyTag: Buffer): Buffer | undefined {
    if (key === undefined || step) return undefined
    if (!upload?.body) return bodyTag
    return this.box.core.identity.inboxTag(this.known.ref.id, id, upload.body, Number(content.sent))
  }

  /** Chooses the form of the content. If that is a per-mailbox part, it says so in the header. */
  #contentOf(draft: Draft, header: ClearHeader): Content {
    if (!draft.fanout || !this.shares(draft))
      return draft.compressed && this.box.opens(OPENS.compressed) ? draft.compressed() : draft.content
    const { own, sealed } = draft.fanout.body()
    addOption(header, OPTION.header.shared, new Writer(4).u32(sealed.length).done())
    return own
  }

  #link(header: ClearHeader, { link, ownerKey, senderKey }: UploadPart): void {
    const owner = this.known.signer!
    if (owner.key !== ownerKey && !owner.succeeds(ownerKey)) {
      const detail = "the mailbox's owner has a new identity, which cannot open the earlier pieces"
      throw new SealMQError('key_changed', detail, { hint: 'Send the body again' })
    }
    if (!senderKey.equals(this.sender.publicKey)) {
      const detail = 'this identity got a new key during the upload'
      throw new SealMQError('key_changed', detail, { hint: 'Send the body again' })
    }
    addLink(header, link)
  }

  #limitLife(header: ClearHeader, ends: number, now: number): Option {
    if (ends <= now) throw new SealMQError('expired', "the message's TTL expired before it was sent")
    header.not_after_minutes = Math.min(header.not_after_minutes, Math.ceil(ends / MINUTE))
    return { tag: OPTION.send_item.life, value: new Writer(8).varint(BigInt(ends - now)).done() }
  }
}

/** This must not be an `Unsigned`, for which a topic would only skip the subscriber. */
function keyReplaced(): SealMQError {
  const detail = "the organisation has replaced this identity's key, so receivers would refuse the message"
  const hint = "Deploy the service's current credentials file or identity.key to this host, and restart the program"
  return new SealMQError('key_changed', detail, { hint })
}

function delay(header: ClearHeader, due: number): Option {
  if (due >= header.not_after_minutes * MINUTE) {
    const hint = "Choose a shorter delay or a longer ttl, or ask the mailbox's owner to raise its TTL"
    throw new SealMQError('bad_request', 'the message would expire before it is due', { hint })
  }
  addOption(header, OPTION.header.not_before | CRITICAL, new Writer(4).u32(minutes(due)).done())
  return { tag: OPTION.send_item.due, value: new Writer(8).u64(BigInt(due)).done() }
}
