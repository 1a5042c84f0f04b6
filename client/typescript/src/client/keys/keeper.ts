// Keeps the keys of a mailbox for its receivers. For the owner, one is always in use and the next one is published.
import {
  type Epoch,
  EpochKey,
  POLICY,
  signConsent,
  signExtension,
  signLife,
  signRecord,
  USUAL_LIFE,
  VALIDITY_MAX,
} from '../../envelope/index.js'
import { hex, Reader } from '../../internal/bytes.js'
import { HOUR, SECOND } from '../../internal/time.js'
import { KEYS, OPTION, option, SETTING_KEYS, SETTING_KEYS_LAST, SETTING_LIFE } from '../../wire/index.js'
import { asError, isCode, SealMQError, unreachable } from '../error.js'
import type { Known, Mailbox } from '../mailbox.js'
import { type Setting, SIGN_RECEIPTS } from '../settings.js'
import { Shared, Turn } from '../wait.js'
import {
  type Allowed,
  allowedBy,
  isChoice,
  keysAreLocal,
  limitTtl,
  noteBeforeNewKeys,
  ownTtl,
  placeIn,
  undoneChoices,
  withSettings,
} from './choices.js'
import { warnOfClocks } from './clocks.js'
import { Copies } from './copies.js'
import { noteInUse, noteLife, retiredEpochs, tidied } from './destruction.js'
import { extendsForAYear, extendsKeys, extensionFor, isExtendedTo, KEYS_YEAR, lacksExtension } from './extension.js'
import { nameNoteOf, readNameNote, warnInherited, warnUnnoted, writeNameNote } from './inheritance.js'
import { highest, isEmpty, isForeign, type Keyring, lastPublished, sameKeyring } from './keyring.js'
import { inheritLabels } from './labels.js'
import { firstVersion, leastVersion, notePublished, planKeys } from './plan.js'

const KEEP_EVERY = HOUR
const KEEP_AGAIN_AFTER = 10 * SECOND
const NO_RECORD = Buffer.alloc(32)
/** Stands for the hash of a record that a restore has lost. */
const LOST_RECORD = Buffer.alloc(32).fill(1, 31)

export class Keeper {
  readonly #copies: Copies
  readonly #turn = new Turn()
  readonly #keeping = new Shared<Known>()
  readonly #looking = new Shared<Keyring>()
  #kept?: { known: Known; until: number; ownKey: string }

  constructor(readonly box: Mailbox) {
    this.#copies = new Copies(box)
  }

  /** The keys that were loaded last. */
  keys(known: Known): Keyring {
    return this.#copies.atHand(known)
  }

  /** The keys that are there without asking the cluster. */
  load(known: Known): Promise<Keyring> {
    return this.#copies.load(known)
  }

  /** Finds keys that another process has made. They are stored before they are published. */
  look(known: Known): Promise<Keyring> {
    return this.#turn.take(() => this.#copies.look(known))
  }

  /** Makes the next `keep` ask the cluster. */
  forget(): void {
    this.#kept = undefined
  }

  /** Returns what is known about the mailbox, and renews its keys if they are due. */
  async keep(): Promise<Known> {
    for (const { core } = this.box; ; ) {
      const { self } = core
      try {
        const known = await this.#keepIfDue()
        if (!this.#kept || this.#kept.ownKey === core.self.key) return known
      } catch (e) {
        if (self === core.self) throw e // Otherwise the client has switched keys meanwhile.
      }
    }
  }

  async #keepIfDue(): Promise<Known> {
    if (this.box.core.succession?.outdated?.box) this.forget()
    const kept = this.#kept
    const left = (kept?.until ?? 0) - Date.now() // It is above KEEP_EVERY if the clock was set back.
    const recent = left > 0 && left <= KEEP_EVERY && kept?.ownKey === this.box.core.self.key
    if (recent && kept?.known.incarnation === this.box.core.nodes.hello.incarnation) return kept.known
    return this.#keeping.run(() => this.keepNow())
  }

  /** Like `keepNow`, but it fails if the keys cannot be renewed, even if the present ones are still valid. */
  renew(): Promise<Known> {
    return this.keepNow(POLICY.sealed, true)
  }

  /** The first record gets `policy`; later ones keep theirs. */
  keepNow(policy: number = POLICY.sealed, strict = false): Promise<Known> {
    return this.#turn.take(async () => {
      const ownKey = this.box.core.self.key
      let known = await this.box.resolve()
      let pause = KEEP_EVERY
      if (await this.#tookOver(known)) {
        await this.#checkNothingIsLost(known)
        await inheritLabels(this.box, known)
        known = { ...(await this.#rotate({ ...known, reclaims: true }, policy)), reclaims: false }
      }
      try {
        known = await this.#renewConsent(await this.#renewTtl(known))
      } catch (e) {
        this.#warn('the settings of a mailbox cannot be signed again', e)
        pause = KEEP_AGAIN_AFTER
      }
      try {
        if (this.box.owns(known))
          known = await (known.record ? this.#rotate(known, policy) : this.#start(known, policy))
      } catch (e) {
        if (strict || !known.record || !(await this.load(known)).keys.length) throw e
        // The keys that were published before are good for weeks, so receiving can go on.
        this.#warn('the keys of a mailbox cannot be renewed', e)
        pause = KEEP_AGAIN_AFTER
      }
      try {
        known = await this.#renewExtension(known)
      } catch (e) {
        if (strict) throw e
        this.#warn('the keys of a mailbox cannot be extended', e)
        pause = KEEP_AGAIN_AFTER
      }
      this.#kept = { known, until: Date.now() + pause, ownKey }
      return known
    })
  }

  /** It asks for the keyring only before it refuses, because another host may have turned signing on. */
  async maySignReceipts(known: Known): Promise<boolean> {
    const may = () => allowedBy(this.#copies.recallChoices(known.ref.id), known).receipts
    if (!known.consent || !this.box.owns(known)) return false
    await this.#copies.rememberStoredChoices(known.ref.id)
    if (!may()) await this.#looking.run(() => this.look(known))
    return may()
  }

  async #lookAllowed(known: Known): Promise<Allowed> {
    return allowedBy((await this.#copies.look(known)).choices, known)
  }

  /** Notes settings that the program has asked for and the cluster has accepted. For `anew`, see `withSettings`. */
  async noteSettings(id: Buffer, settings: Setting[], anew: boolean): Promise<void> {
    if (!settings.some(isChoice)) return
    const note = (ring: Keyring) => withSettings(ring, settings, anew)
    await this.#turn.take(async () => {
      // The nodes must not prevent the note by showing another mailbox, or none.
      await this.#copies.noteOnThisHost((await this.box.ownId().catch(() => undefined)) ?? id, note)
      const known = await this.box.resolve().catch((e) => (asError(e).retryable ? Promise.reject(e) : undefined))
      if (!known || !this.box.owns(known)) return
      const place = placeIn(settings)
      const asked = { ...known, keys: place === KEYS.local ? place : known.keys, releasesKeys: place === KEYS.cluster }
      try {
        const ring = await this.#copies.look(asked)
        if (asked.releasesKeys && known.record && isForeign(known.record, ring, known.clocks.earliest)) {
          const hint = 'If another host has them, set keys=cluster there too, or that host will miss new messages'
          this.#warn("this host lacks the mailbox's keys, so it has not uploaded them", undefined, hint)
        }
        // A rekey passes over a mailbox without keys, so the cluster gets no keyring yet.
        if (!sameKeyring(ring, note(ring)))
          await (known.record ? this.#copies.change(asked, note) : this.#copies.changeLocal(asked, note))
      } catch (e) {
        if ((asked.releasesKeys && known.record) || asError(e).retryable) throw e
        const detail = "a setting cannot be noted in the mailbox's keyring, so a node could undo it"
        if (known.record && anew) this.#warn(detail, e, 'Set it again later')
        else if (known.record) warnUnnoted(this.box, e)
      }
      if (place) await writeNameNote(this.box, { ...(await readNameNote(this.box)), local: place === KEYS.local })
    })
  }

  #warn(detail: string, cause?: unknown, hint?: string): void {
    this.box.core.emit('warning', new SealMQError('config', detail, { cause, hint }))
  }

  /** Whether this identity took the mailbox over from the one in the key record, and a restore has undone that. */
  async #tookOver(known: Known): Promise<boolean> {
    const { self, nodes } = this.box.core
    const { signer, lost } = known
    if (!signer || !this.box.isNamesake(signer) || known.principal !== nodes.hello.principal) return false
    // The switch to a prepared key has not reached this mailbox yet, or was interrupted.
    if (this.box.core.succession?.hasYielded(signer.key)) return true
    if (known.version >= firstVersion(known, Date.now()) || !(known.mayReplace || self.succeeds(signer.key)))
      return false
    if (lost) return self.is(lost.owner, lost.key)
    if (self.succeeds(signer.key)) return true
    const inCluster = known.keys === KEYS.cluster
    const ring = inCluster ? (await this.#copies.fetch({ ...known, reclaims: true })).all : await this.load(known)
    return ring.keys.some((k) => k.former && hex(k.former) === signer.key)
  }

  /** Taking a mailbox back replaces its keyring, which the saved former key may still have to open. */
  async #checkNothingIsLost(known: Known): Promise<void> {
    const { self, routes } = this.box.core
    if (known.keys !== KEYS.cluster || !self.succeeds(known.signer!.key)) return
    const { all, closed } = await this.#copies.fetch({ ...known, reclaims: true })
    if (!closed) return
    const { waiting } = await routes.ask(known, 'mailbox_show', { name: this.box.name })
    if (waiting.every((w) => !w.messages || all.keys.some((k) => k.key.number === w.epoch))) return
    const hint = "With the saved former key in the identity's directory, take over the mailbox: sealmq mailbox " +
      'reclaim --yes'
    throw new SealMQError('no_key', 'stored messages can only be opened with a former key of this identity', { hint })
  }

  /** Signs a TTL again that a former key has signed. Only the keyring can confirm it: nodes could name any. */
  async #renewTtl(known: Known): Promise<Known> {
    const { staleTtl = 0, ref } = known
    if (staleTtl <= USUAL_LIFE || !this.box.owns(known)) return known
    const { choices, life } = await this.#copies.look(known)
    const ttl = limitTtl(choices, staleTtl)
    if (ttl <= USUAL_LIFE || ttl > life) return known
    const { routes, identity } = this.box.core
    await routes.ask(known, 'mailbox_set', {
      name: this.box.name,
      id: ref.id,
      settings: [{ setting: SETTING_LIFE, value: BigInt(ttl) }],
      options: [{ tag: OPTION.mailbox_set.life, value: signLife(identity, ref.id, ttl) }],
    })
    return this.box.resolve()
  }

  /** Signs a former key's consent to receipts again. It would lapse when that key drops out of the lineage. */
  async #renewConsent(known: Known): Promise<Known> {
    if (known.consent !== 'former' || !this.box.owns(known) || !(await this.#lookAllowed(known)).receipts) return known
    const { name, core } = this.box
    const options = [{ tag: OPTION.mailbox_set.consent, value: signConsent(core.identity, name, known.ref.id) }]
    await core.routes.ask(known, 'mailbox_set', { name, id: known.ref.id, settings: [SIGN_RECEIPTS], options })
    return this.box.resolve()
  }

  /** Signs the consent to receipts for the mailbox with this id. */
  async signConsent(id: Buffer): Promise<Buffer> {
    const known = await this.box.resolve()
    if (this.box.owns(known)) return signConsent(this.box.core.identity, this.box.name, id)
    const detail = `receipts=signed must be signed by the mailbox owner, "${known.principal}"`
    throw new SealMQError('permission_denied', detail, { hint: 'Change the setting as the owner' })
  }

  /** Extends the current key record, if the owner has chosen that and the record does not last that long. */
  async #renewExtension(known: Known): Promise<Known> {
    const { record } = known
    if (!known.extends || !record || !this.box.owns(known)) return known
    if (!lacksExtension(record, ownTtl(known))) return known
    const { extension, keysLast, ttl } = await this.#lookAllowed(known)
    const length = extendsForAYear(keysLast) ? KEYS_YEAR : ttl
    if (!extension || length <= VALIDITY_MAX || isExtendedTo(record, length)) return known
    return this.#publishExtension(known, keysLast, length)
  }

  /** Extends the known key record, which must exist. */
  async #publishExtension(known: Known, keysLast: Setting, length: number): Promise<Known> {
    const { routes, identity } = this.box.core
    await routes.ask(known, 'mailbox_set', {
      name: this.box.name,
      id: known.ref.id,
      settings: [keysLast],
      options: [{ tag: OPTION.mailbox_set.extension, value: signExtension(identity, known.record!, length) }],
    })
    return this.box.resolve()
  }

  /** Signs an extension for settings that have keys-last, or that change the TTL under keys-last=ttl. */
  async extensionFor(settings: Setting[]): Promise<Buffer | undefined> {
    const asked = settings.some(extendsKeys)
    const ttl = settings.find((s) => s.setting === SETTING_LIFE)
    if (!asked && (!ttl || settings.some((s) => s.setting === SETTING_KEYS_LAST))) return undefined
    // Whoever only changes the TTL need not be the owner, or be able to verify the owner.
    const known = await this.box.resolve().catch((e) => (asked ? Promise.reject(e) : undefined))
    if (!known || (!asked && !(known.extends && this.box.owns(known)))) return undefined
    if (!this.box.owns(known)) {
      const detail = `keys-last must be signed by the mailbox owner, "${known.principal}"`
      throw new SealMQError('permission_denied', detail, { hint: 'Change the setting as the owner' })
    }
    if (!known.record) {
      const hint = 'Receive from the mailbox once, and then change the setting'
      throw new SealMQError('precondition_failed', 'keys-last needs a mailbox that has keys', { hint })
    }
    const may = await this.#turn.take(() => this.#lookAllowed(known))
    if (!asked && (!may.extension || extendsForAYear(may.keysLast))) return undefined
    const length = extensionFor(ttl ? Number(ttl.value) : may.ttl, settings)
    return signExtension(this.box.core.identity, known.record, length)
  }

  /** Signs a TTL above 14 days. From now on, keys are kept for messages that live that long. */
  signTtl(ttl: number): Promise<Buffer> {
    return this.#turn.take(async () => {
      const known = await this.box.resolve()
      if (!this.box.owns(known)) {
        const detail = `a TTL above 14 days must be signed by the mailbox owner, "${known.principal}"`
        throw new SealMQError('permission_denied', detail, { hint: 'Set the TTL as the owner' })
      }
      // A mailbox without keys may have no place for a keyring yet. Publishing its first keys notes the TTL.
      if (known.record) await this.#copies.change(known, (ring) => noteLife(ring, ttl, known.clocks))
      else await this.#copies.look(known) // It refuses the id of another mailbox, for which the signature would hold.
      return signLife(this.box.core.identity, known.ref.id, ttl)
    })
  }

  /** Publishes the first keys of a mailbox, with the choices that it inherits. */
  async #start(known: Known, policy: number): Promise<Known> {
    const inherited = await readNameNote(this.box)
    let ring = await this.#copies.look(known)
    if (isEmpty(ring) && (inherited.local || inherited.policy)) warnInherited(this.box)
    if (inherited.local && !ring.keys.length)
      ring = await this.#copies.changeLocal(known, (r) => ({ ...r, choices: { ...r.choices, place: KEYS.local } }))
    return this.#rotate(await this.#choosePlace(known, ring.choices.place || KEYS.cluster), policy | inherited.policy)
  }

  /** Tells the cluster where the private keys of a new mailbox are to be, unless somebody has said so. */
  async #choosePlace(known: Known, place: number): Promise<Known> {
    if (known.keys !== KEYS.unset) return known
    const set = { name: this.box.name, id: known.ref.id, settings: [{ setting: SETTING_KEYS, value: BigInt(place) }] }
    await this.box.core.routes.ask(known, 'mailbox_set', set)
    return { ...known, keys: place }
  }

  async #rotate(known: Known, policy: number): Promise<Known> {
    const { record, version, clocks } = known
    const ring = await this.#copies.look(known)
    const last = highest(version, lastPublished(ring))
    if (last > version) {
      // Either another keeper has just published a record, or the cluster has lost one.
      const fresh = await this.box.resolve()
      if (fresh.version !== version) return fresh
    }
    warnOfClocks(this.box.core, clocks)
    for (const warning of undoneChoices(ring.choices, known)) this.box.core.emit('warning', warning)
    if (record && !known.reclaims && last === version && isForeign(record, ring, clocks.earliest)) {
      // New keys would take the other host's messages away, and advice to upload them could help a thief.
      if (known.keys === KEYS.cluster && keysAreLocal(known, ring.choices)) return known
      const hint = 'To store them in the cluster, run: sealmq mailbox set NAME keys=cluster'
      this.#warn('this host lacks private keys for a key record that this identity published', undefined, hint)
      if (keysAreLocal(known, ring.choices)) return known
    }
    const least = leastVersion(known, ring, clocks.local)
    const plan = planKeys(record, ring, clocks)
    if (!plan || (!plan.due && version >= least)) return this.#tidy(known, ring)

    const epochs = await this.#makeKeys(known, last)
    const publish = async (next: bigint) => {
      if (epochs) await this.#publish(known, epochs, next, policy, plan.date)
      return this.box.resolve()
    }
    let fresh = await publish(highest(version + 1n, least))
    if (fresh.version === version && least > version + 1n && (plan.due || known.lost)) {
      fresh = await publish(version + 1n) // this cluster lets no version be skipped
    }
    if (epochs && fresh.version <= version) throw unreachable('the cluster did not accept the new key record')
    // Until it is extended, the record lasts only 30 days. After a failure, `keepNow` tries again and reports it.
    fresh = await this.#renewExtension(fresh).catch(() => fresh)
    return this.#tidy(fresh, await this.#copies.look(fresh))
  }

  /** Stores the keys of the next record before anybody can seal to them. Returns none if another keeper was first. */
  async #makeKeys(known: Known, last: bigint): Promise<Epoch[] | undefined> {
    let epochs: Epoch[] | undefined
    await this.#copies.change(known, (stored) => {
      const noted = noteLife(noteBeforeNewKeys(stored, known), known.reclaims ? 0 : ownTtl(known), known.clocks)
      const ring = notePublished(noteInUse(noted, known), known.record)
      const plan = lastPublished(stored) > last ? undefined : planKeys(known.record, ring, known.clocks)
      const made = plan?.missing.map((span) => new EpochKey(span)) ?? []
      epochs = plan && [...plan.epochs, ...made]
      return plan
        ? { ...ring, keys: [...ring.keys, ...made.map((key) => ({ key, published: 0n, replaced: 0 }))] }
        : stored
    })
    return epochs
  }

  /** Stores a record if the one before it is still the newest. */
  async #publish(known: Known, epochs: Epoch[], version: bigint, firstPolicy: number, date: number): Promise<void> {
    const {
      name,
      core: { identity, routes },
    } = this.box
    const { ref, record: before, lost } = known
    // The plan has epoch keys that the former identity key can open.
    if (before && !this.box.owns(known)) throw unreachable('the identity has a new key')
    const shownPolicy = lost?.mailbox === hex(ref.id) ? lost.policy : (before?.policy ?? firstPolicy)
    const record = signRecord(identity, {
      mailboxId: ref.id,
      name,
      version,
      epochs,
      notAfter: date + VALIDITY_MAX,
      previous: before?.hash ?? (version > 1n ? LOST_RECORD : NO_RECORD),
      policy: shownPolicy | this.#copies.recallChoices(ref.id).policy,
    })
    if (!before) await this.box.repin()
    try {
      await routes.ask(known, 'key_record_publish', {
        mailbox: ref,
        name,
        version,
        previous_hash: before?.hash ?? NO_RECORD,
        owner_key: identity.publicKey,
        record,
        options: identity.lineage && [{ tag: OPTION.key_record_publish.lineage, value: identity.lineage }],
      })
    } catch (e) {
      if (!isCode(e, 'precondition_failed')) throw e
    }
  }

  /** If this fails, the next look tries again. */
  async #tidy(known: Known, ring: Keyring): Promise<Known> {
    const { record, clocks } = known
    const ttl = known.staleTtl === undefined ? known.ttl : USUAL_LIFE // the keyring notes no former key's word
    if (!record) return known
    if (this.box.owns(known)) await writeNameNote(this.box, nameNoteOf(ring.choices))
    try {
      const drained = await this.#drained(known, retiredEpochs(known, ring, clocks.local))
      const tidy = (stored: Keyring) => tidied(stored, { record, clocks, ttl, drained })
      if (!sameKeyring(ring, tidy(ring))) await this.#copies.change(known, tidy)
    } catch (e) {
      this.box.core.emit('warning', asError(e))
    }
    return known
  }

  /** Those of some epochs for which no message waits, by the nodes' word. */
  async #drained(known: Known, epochs: number[]): Promise<number[]> {
    if (!epochs.length) return []
    const info = await this.box.core.routes.ask(known, 'mailbox_show', { name: this.box.name })
    // If the counts leave messages out, those may need any of the keys.
    const count = (tag: number) => new Reader(option(info.options, tag) ?? Buffer.of(0)).varint()
    const { receipts, pieces, retained } = OPTION.mailbox_info
    const counted = info.waiting.reduce((n, w) => n + w.messages, count(receipts))
    const stored = info.ready + info.leased + info.parked + info.dead + count(pieces) + count(retained)
    if (!info.id.equals(known.ref.id) || counted !== stored) return []
    return epochs.filter((epoch) => !info.waiting.some((w) => w.epoch === epoch && w.messages))
  }
}
