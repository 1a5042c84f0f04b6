// What a client knows about the mailbox with a name, checked against the pins.
import { isConsent, type KeyRecord, parseLife, parseRecord, reasonOf, USUAL_LIFE } from '../envelope/index.js'
import { checkWindow } from '../envelope/statement.js'
import { hex, Reader, unhex } from '../internal/bytes.js'
import { DAY, MINUTE, SECOND } from '../internal/time.js'
import { type Fields, KEYS, LEASE_MAX, type MailboxRef, OPTION, option, slotOf } from '../wire/index.js'
import type { Core } from './core.js'
import { asError, isCode, OUTDATED_CREDENTIALS, SealMQError, usual } from './error.js'
import { PATIENCE } from './files/lock.js'
import { Clocks } from './keys/clocks.js'
import { learnExtension } from './keys/extension.js'
import type { Choices } from './keys/note.js'
import type { Expected } from './pins/admission.js'
import { pinOf } from './pins/combine.js'
import { ownerEntry, recordEntry } from './pins/format.js'
import { Claim } from './pins/names.js'
import { admits, awaitsOwner, compare, type Newest, newestOf, sameOwner } from './pins/newest.js'
import { pinOwner } from './pins/owners.js'
import { Shared, Turn } from './wait.js'

/** What was known about a mailbox at one time. */
export interface Known {
  ref: MailboxRef
  slot: number
  /** That of the node that has said all this. */
  incarnation: bigint
  /** The owner's principal, by the nodes' word. */
  principal: string
  /** What the clocks showed when the nodes answered. */
  clocks: Clocks
  /** Verified, but perhaps expired or misdated. */
  record?: KeyRecord
  signer?: Claim
  version: bigint
  /** A newer record than `record` that the client has seen, as after a restore. */
  lost?: Newest
  ttl: number
  /** The nodes' word for a TTL below 14 days, or 0. It is used only for warnings. */
  shortTtl?: number
  /** A TTL above 14 days that the mailbox is set to, and that another key than the record's has signed. */
  staleTtl?: number
  /** Whether the owner has signed an extension of a key record. See `allowedBy`. */
  extends?: boolean
  /** For how long a message is put aside whose handler has failed: the first time, and at most. */
  backoff: [first: number, most: number]
  /** Where the private keys are: a value of `KEYS`. */
  keys: number
  /** The optional message forms that the receivers support: bits of `OPENS`. */
  opens: number
  /** Which key of the owner has agreed to sign receipts. A former one counts, so that the consent survives a rekey. */
  consent?: 'current' | 'former'
  /** Whether the whole mailbox behaves like one ordering key. */
  strict: boolean
  /** The nodes let this identity take the mailbox over without a lineage. */
  mayReplace: boolean
  /** Set while this identity takes back a mailbox that a restore has given to its former key. */
  reclaims?: boolean
  /** Set while this client carries out its own command keys=cluster. */
  releasesKeys?: boolean
}

/** For how long after an identity has got a new key the old one still counts: its hosts need time to get it. */
export const FORMER_FOR = DAY

/** A sender notices a change of a mailbox's settings within this time. */
const SETTINGS_FOR = MINUTE

/** Record and TTL change in two steps, so former keys count for a while. Sets `staleTtl`. */
export function signedTtl(signed: Buffer, record: KeyRecord, known: Pick<Known, 'signer' | 'staleTtl'>): number {
  try {
    return parseLife(signed, record)
  } catch (e) {
    if (signed.length >= 5) known.staleTtl = signed.readUInt32BE(1) * MINUTE
    for (const { key, replaced } of known.signer?.former ?? []) {
      if (Date.now() >= replaced + FORMER_FOR) continue
      try {
        return parseLife(signed, { ...record, owner: { ...record.owner, key: Buffer.from(key, 'hex') } })
      } catch {
        // After a restore, the key that signed can be several steps back.
      }
    }
    throw e
  }
}

/** Verifies the consent to signed receipts in a reply. */
export function consentOf(name: string, reply: Fields<'resolve_reply'>, owner: Claim): Known['consent'] {
  const signed = option(reply.options, OPTION.resolve_reply.consent)
  const key = signed && owner.keys.find((key) => isConsent(signed, unhex(key), name, reply.id))
  return key ? (key === owner.key ? 'current' : 'former') : undefined
}

/** What a client has seen of a mailbox. It outlasts the mailbox's keys, so that nodes cannot show older versions. */
export interface Memory {
  newest?: Newest
  /** These also outlast an older keyring from the nodes, on a host that cannot write its key store. */
  chosen?: { mailbox: Buffer; choices: Choices }
}

export class Mailbox {
  readonly slot: number
  /** Counts the changes that this client has made to the settings. */
  revision = 0
  readonly #turn = new Turn()
  readonly #refreshing = new Shared<Known>()
  #latest?: { known: Known; at: number; self: Claim }

  constructor(
    readonly core: Core,
    readonly name: string,
    readonly memory: Memory = {},
  ) {
    this.slot = slotOf(name)
  }

  /** Asks the cluster, once. A record of a namesake passes unpinned: whoever seals or opens must ask `isNamesake`. */
  resolve(wanted?: Expected): Promise<Known> {
    return this.#turn.take(async () => {
      const before = this.memory.newest ?? (await this.#recall())
      const known = await this.core.routes.at(this, async (c) =>
        this.#read(await c.request('resolve', { name: this.name }), c.hello.incarnation),
      )
      await this.core.nodes.requireOrganisation()
      await this.#accept(known, before, wanted)
      this.#latest = { known, at: performance.now(), self: this.core.self }
      return known
    })
  }

  /** Like `resolve`, but it returns the last result if that is less than `maxAge` ms old. */
  async recent(maxAge: number): Promise<Known> {
    const latest = this.#latest
    const valid = latest?.known.incarnation === this.core.nodes.hello.incarnation && latest.self === this.core.self
    if (latest && valid && performance.now() - latest.at < maxAge) return latest.known
    return maxAge ? this.#refreshing.run(() => this.resolve()) : this.resolve()
  }

  /** The result of the last `resolve`. */
  get latest(): Known | undefined {
    return this.#latest?.known
  }

  /** The result of the last `resolve`, unless the settings in it are too old to rely on. */
  get fresh(): Known | undefined {
    return this.#latest && performance.now() - this.#latest.at < SETTINGS_FOR ? this.#latest.known : undefined
  }

  /** Makes senders look at the settings again. */
  outdate(): void {
    this.revision++
    if (this.#latest) this.#latest.at = -Infinity
  }

  /** Whether the receivers support a form of `OPENS`, according to the last `resolve`. */
  opens(form: number): boolean {
    return ((this.#latest?.known.opens ?? 0) & form) !== 0
  }

  /** Whether another key claims the name of the client's identity. */
  isNamesake(signer: Claim): boolean {
    return signer.name === this.core.self.name && signer.key !== this.core.self.key
  }

  /** The key record decides. Until there is one the nodes do, which take the first record only from the owner. */
  owns(known: Known): boolean {
    return known.signer && !known.reclaims
      ? known.signer.key === this.core.self.key
      : known.principal === this.core.nodes.hello.principal
  }

  /** Makes this identity the pinned owner of a mailbox that it has made anew. */
  repin(): Promise<void> {
    const me = this.core.self.name
    return this.core.pins.decide((all, changes) => {
      if ((all.ownerOf(this.name)?.name ?? me) !== me)
        changes.push(ownerEntry(this.name, ''), ownerEntry(this.name, me))
    })
  }

  /** Forgets that this identity has owned a mailbox that it has deleted, so that another may create it. */
  unpin(): Promise<void> {
    this.memory.newest = undefined
    return this.core.pins.decide((all, changes) => {
      if (all.owners.get(this.name)?.name === this.core.self.name) changes.push(ownerEntry(this.name, ''))
    })
  }

  /** The id in the newest key record that the client has seen, if that record is its own. */
  async ownId(): Promise<Buffer | undefined> {
    const newest = this.memory.newest ?? (await this.#recall())
    return newest && this.core.self.is(newest.owner, newest.key) ? unhex(newest.mailbox) : undefined
  }

  #recall(): Promise<Newest | undefined> {
    const { pins, nodes, self } = this.core
    return pins.decide((all) => {
      const n = all.recordOf(this.name, nodes.context.cluster)
      return n && (pinOf(all, n.owner)?.key === n.key || self.is(n.owner, n.key)) ? n : undefined
    })
  }

  #read(reply: Fields<'resolve_reply'>, incarnation: bigint): Known {
    const get = (name: keyof typeof OPTION.resolve_reply) => option(reply.options, OPTION.resolve_reply[name])
    // A cluster without these rules has all capabilities, but would silently lose the marks of gaps.
    if (!get('sqs_rules')) throw usual('unsupported', "the cluster's feature level is too low for this client")
    this.core.nodes.noteTime(reply.time_millis)
    const clocks = Clocks.read(reply.time_millis, get('held'))
    const record = reply.record_version ? this.#verify(reply, clocks) : undefined
    const known: Known = {
      ref: { slot: this.slot, id: Buffer.from(reply.id) },
      slot: this.slot,
      incarnation,
      principal: reply.owner,
      clocks,
      record,
      signer: record && new Claim(record.owner.name, record.owner.key, reply.owner, get('lineage')),
      version: reply.record_version,
      ttl: Math.min(Number(reply.ttl_millis) || USUAL_LIFE, USUAL_LIFE), // a longer one takes the owner's word
      shortTtl: Number(new Reader(get('short_ttl') ?? Buffer.of(0)).varint()),
      backoff: [SECOND, 5 * MINUTE],
      keys: get('keys')?.[0] ?? KEYS.unset,
      opens: Number(new Reader(get('opens') ?? Buffer.of(0)).varint() & 0xffn),
      strict: get('strict') !== undefined,
      mayReplace: get('may_replace')?.equals(this.core.identity.publicKey) ?? true,
    }
    known.consent = known.signer && consentOf(this.name, reply, known.signer)
    const [backoff, life, extension] = [get('backoff'), get('life'), get('extension')]
    if (extension && record) Object.assign(known, learnExtension(record, known.signer!.keys, extension))
    if (backoff) {
      const r = new Reader(backoff)
      known.backoff = [r.count(LEASE_MAX) || known.backoff[0], r.count(LEASE_MAX) || known.backoff[1]]
    }
    try {
      if (life && record) known.ttl = signedTtl(life, record, known)
    } catch (e) {
      this.core.emit(
        'warning',
        asError(e, 'bad_seal', "a mailbox's TTL has no valid signature of its owner, so 14 days apply"),
      )
    }
    return known
  }

  /** A misdated record passes, so that the owner can replace it. Sessions need an epoch that is valid now. */
  #verify(reply: Fields<'resolve_reply'>, clocks: Clocks): KeyRecord {
    try {
      const record = parseRecord(Buffer.from(reply.record), this.name, Infinity)
      // A host whose clock is behind can receive by a fresh record.
      const early = clocks.misdates(record) || (clocks.lagsBehind(record) && !this.core.nodes.farApart)
      if (!early) checkWindow(record.owner, Math.min(clocks.local, record.notAfter))
      if (record.mailboxId.equals(reply.id) && record.version === reply.record_version) return record
      throw new Error('its id or version differs from what the node reported')
    } catch (e) {
      throw (
        (reasonOf(e) === 'not_yet_valid' && this.core.nodes.wrongClock()) ||
        asError(e, 'bad_seal', "the mailbox's key record was refused")
      )
    }
  }

  /** Compares a key record with the pins, and with the newest one that was known before it was asked for. */
  async #accept(known: Known, before: Newest | undefined, wanted?: Expected): Promise<void> {
    const { record, signer, incarnation } = known
    const order = before ? compare(before, hex(known.ref.id), record, incarnation) : 'follows'
    if (order === 'behind') known.lost = before
    if (record && signer) {
      if (this.core.succession) await this.#catchUpWith(signer)
      const mine = before && this.core.self.is(before.owner, before.key)
      const shown = before?.incarnation !== undefined
      if (known.lost?.owner === signer.name && !sameOwner(known.lost, record) && (mine || shown)) {
        // The pins do not hear of an identity that was replaced: somebody might accept it again.
        if (!mine) throw awaitsOwner(known.lost)
      } else if (!this.isNamesake(signer)) {
        const newest = order === 'follows' ? newestOf(record, this.core.nodes.context.cluster) : undefined
        await this.#pin(record, signer, newest, wanted)
        if (newest) this.memory.newest = { ...newest, incarnation }
      } else if (mine && shown && before.mailbox === hex(known.ref.id)) {
        const hint =
          'If the identity was rekeyed, copy identity.key or the credentials file here and restart the program. ' +
          'Otherwise the certificate may have been stolen, and you should block it'
        throw this.#noteOutdated('another identity with this name took over the mailbox', hint)
      }
    }
    if (order instanceof SealMQError) throw order
  }

  /** Switches keys if the owner is a successor of the client's key, and throws if the credentials lack that key. */
  async #catchUpWith(owner: Claim): Promise<void> {
    const isAhead = () => this.isNamesake(owner) && owner.succeeds(this.core.self.key)
    if (isAhead()) await this.core.reload?.()
    this.core.succession?.followClaim(owner)
    const hint = this.core.reload
      ? 'Deploy the file that sealmq id rekey has changed. If that command was interrupted, run it again'
      : 'Restart the program with the credentials that sealmq id rekey has changed'
    if (isAhead()) throw this.#noteOutdated(OUTDATED_CREDENTIALS, hint)
  }

  #noteOutdated(detail: string, hint: string): SealMQError {
    const error = new SealMQError('key_changed', detail, { hint })
    this.core.succession?.noteOutdated(error, this)
    return error
  }

  /** Checks what the owner's organisation has signed, and pins what is new. */
  async #pin(record: KeyRecord, signer: Claim, newest?: Newest, wanted?: Expected): Promise<void> {
    const { pins, self, askers, emit, directory } = this.core
    const admission = await directory.checkOwner(signer, this.name)
    const claim = { ...admission, signer, mailbox: this.name, me: self.name, wanted, asker: askers.get(this.name) }
    let needed = true
    try {
      const { standing, former } = await pins.decide((all, changes) => {
        needed = true
        const { isNew, standing, former } = pinOwner(all, changes, claim)
        needed = standing !== undefined && changes.length > 0
        const owner = all.owners.get(this.name)
        if (newest && (isNew || owner)) {
          const stored = all.recordOf(this.name, newest.cluster)
          const newer =
            !stored || (stored.hash !== newest.hash && (stored.key !== newest.key || admits(stored, record)))
          if (newer) changes.push(recordEntry(this.name, newest))
        }
        return { standing, former }
      }, PATIENCE.attempt)
      if (standing?.moved) emit('newKey', signer.name, signer.fingerprint)
      if (former) emit('newOwner', this.name, signer.name, former)
    } catch (e) {
      directory.noteRefusal(signer.name, e)
      if (needed || !isCode(e, 'config')) throw e
      emit('warning', asError(e)) // a full disk does not part services that know each other
    }
  }
}
