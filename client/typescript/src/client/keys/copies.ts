// The two places of a mailbox's private keys. If the cluster keeps them, sealed to the owner, the key store is a copy.
import { hex } from '../../internal/bytes.js'
import { HOUR, SECOND } from '../../internal/time.js'
import { KEYS } from '../../wire/index.js'
import { asError, isCode, SealMQError, unreachable } from '../error.js'
import { isReadOnly } from '../files/disk.js'
import type { Known, Mailbox } from '../mailbox.js'
import { checkRingName, placeKeys, uploadable, withShown } from './choices.js'
import { warnUnnoted } from './inheritance.js'
import {
  emptyKeyring,
  formatKeyring,
  hasKey,
  isEmpty,
  isForeign,
  type Keyring,
  merged,
  parseKeyring,
  sameKeyring,
} from './keyring.js'
import { type Choices, hasSharedChoices, mergeChoices, NO_CHOICES, sameChoices, shortName } from './note.js'

/** How often a change is tried while other clients change the keys, too. */
const CHANGES_MAX = 8

interface Fetched {
  version: bigint
  kept: Keyring
  local: Keyring
  all: Keyring
  /** The cluster has a keyring that this identity key does not open. */
  closed: boolean
  /** This host does not use the cluster's copy, and `all` is `local`. */
  staysLocal?: boolean
}

export function noKeyStore(): SealMQError {
  const hint = 'Use keys=cluster, set the option storage, or create FILE.state/keyring beside the credentials FILE'
  return new SealMQError('config', 'this client has no place for the private keys of the mailbox', { hint })
}

/** Marks the keys up to an epoch as those of a former identity key. They open its messages, and are not published. */
function inherit(ring: Keyring, former: Buffer, lastEpoch = Infinity): Keyring {
  return { ...ring, keys: ring.keys.map((k) => (k.former || k.key.number > lastEpoch ? k : { ...k, former })) }
}

const markInherited = ({ reclaims, record }: Known, ring: Keyring): Keyring =>
  reclaims && record ? inherit(ring, record.owner.key, record.epochs.at(-1)!.number) : ring

export class Copies {
  #last?: { ring: Keyring; incarnation: bigint }
  /** What the key store had at a time. */
  #local?: { ring: Keyring; at: number }
  /** When `rememberStoredChoices` last read the key store. */
  #choicesRead?: { mailbox: Buffer; at: number }
  constructor(readonly box: Mailbox) {}

  /** The latest choices that this process has seen in any copy of the keyring. */
  recallChoices(id: Buffer): Choices {
    const { chosen } = this.box.memory
    return chosen?.mailbox.equals(id) ? chosen.choices : NO_CHOICES
  }

  /** Reads the key store's note once an hour. Nodes can make every `look` fail while receiving goes on. */
  async rememberStoredChoices(id: Buffer): Promise<void> {
    if (this.#choicesRead?.mailbox.equals(id) && performance.now() - this.#choicesRead.at < HOUR) return
    try {
      const ring = await this.box.core.keyStore?.read(id, this.box.name)
      if (ring) this.#rememberChoices(ring)
    } catch (e) {
      warnUnnoted(this.box, e)
    }
    this.#choicesRead = { mailbox: id, at: performance.now() }
  }

  #rememberChoices(ring: Keyring): Keyring {
    if (!this.#choicesRead?.mailbox.equals(ring.mailbox)) this.#choicesRead = undefined
    const choices = mergeChoices(ring.choices, this.recallChoices(ring.mailbox))
    if (hasSharedChoices(choices)) this.box.memory.chosen = { mailbox: ring.mailbox, choices }
    return { ...ring, choices }
  }

  /** Returns a keyring with the note that it should have. */
  #gatherChoices(known: Known, ring: Keyring): Keyring {
    checkRingName(known, ring, this.box.name)
    return this.box.owns(known) ? this.#rememberChoices({ ...ring, choices: withShown(ring, known) }) : ring
  }

  /** Edits the note without the nodes' help. It never ends keys=local. */
  async noteOnThisHost(id: Buffer, edit: (ring: Keyring) => Keyring): Promise<void> {
    const { core, name } = this.box
    const note = (ring: Keyring) => {
      this.#rememberChoices(edit(this.#rememberChoices(ring)))
      return this.#rememberChoices(ring)
    }
    if (this.#last?.ring.mailbox.equals(id)) note(this.#last.ring)
    try {
      const ring = await core.keyStore?.read(id, name)
      if (ring && !isEmpty(ring) && shortName(ring.name) === shortName(name))
        await core.keyStore?.change(id, name, note)
    } catch (e) {
      warnUnnoted(this.box, e)
    }
  }

  #inCluster(known: Known): boolean {
    return known.keys === KEYS.cluster && this.box.owns(known)
  }

  /** The keys that the last `load`, `look` or `change` has returned. */
  atHand({ ref: { id } }: Known): Keyring {
    return [this.#last?.ring, this.#local?.ring].find((r) => r?.mailbox.equals(id)) ?? emptyKeyring(id, this.box.name)
  }

  /** The keys that are there without asking the cluster. It reads the key store at most once a second. */
  async load(known: Known): Promise<Keyring> {
    const { id } = known.ref
    const recent = this.#local?.ring.mailbox.equals(id) && performance.now() - this.#local.at < SECOND
    return recent || this.#last?.ring.mailbox.equals(id) ? this.atHand(known) : this.#read(known)
  }

  /** The keys as they are now. Each place gets what it lacks. */
  look(known: Known): Promise<Keyring> {
    return this.change(known)
  }

  async #lookLocal(known: Known): Promise<Keyring> {
    const stored = await this.#read(known)
    this.#last = undefined
    const ring = this.#gatherChoices(known, stored)
    if (!isEmpty(stored) && !sameChoices(ring.choices, stored.choices))
      await this.changeLocal(known, (same) => same).catch((e) => warnUnnoted(this.box, e))
    return ring
  }

  /** Like `change`, for the key store alone. */
  async changeLocal(known: Known, edit: (ring: Keyring) => Keyring): Promise<Keyring> {
    const { core, name } = this.box
    if (!core.keyStore) throw noKeyStore()
    const ring = await core.keyStore.change(known.ref.id, name, (stored) => edit(this.#gatherChoices(known, stored)))
    return this.#note(this.#rememberChoices(ring))
  }

  async #read({ ref: { id } }: Known): Promise<Keyring> {
    const { core, name } = this.box
    return this.#note((await core.keyStore?.read(id, name)) ?? emptyKeyring(id, name))
  }

  #note(ring: Keyring): Keyring {
    this.#local = { ring, at: performance.now() }
    return ring
  }

  /** Edits the keys, perhaps more than once. When it returns, they are stored. */
  async change(known: Known, edit?: (ring: Keyring) => Keyring): Promise<Keyring> {
    const { routes, identity, emit } = this.box.core
    for (let i = 0; i < CHANGES_MAX; i++) {
      const fetched = this.#inCluster(known) ? await this.fetch(known) : undefined
      if (!fetched || fetched.staysLocal) {
        if (edit) return this.changeLocal(known, (ring) => edit(markInherited(known, ring)))
        return markInherited(known, await this.#lookLocal(known))
      }
      const { version, kept, local } = fetched
      const all = markInherited(known, fetched.all)
      const ring = edit?.(all) ?? all
      const upload = uploadable(ring, kept)
      if (!sameKeyring(upload, kept) && (known.record || upload.keys.length)) {
        const keyring = identity.sealKeyring(ring.mailbox, formatKeyring(upload))
        try {
          await routes.ask(known, 'keyring_put', { mailbox: known.ref, version: version + 1n, keyring })
        } catch (e) {
          if (isCode(e, 'precondition_failed')) continue
          if (edit || !sameKeyring({ ...upload, choices: kept.choices }, kept)) throw e
          emit('warning', asError(e)) // The cluster lacks only the note, so receiving can go on.
        }
      }
      this.#last = { ring: this.#rememberChoices(ring), incarnation: known.incarnation }
      if (!sameKeyring(ring, local) && !(isEmpty(ring) && isEmpty(local))) await this.#copy(known, local, ring)
      return ring
    }
    throw unreachable("the mailbox's keys cannot be updated because other clients keep changing them")
  }

  /** Reads both places. Either one is enough, if it has the present keys. */
  async fetch(known: Known): Promise<Fetched> {
    const { routes, identity, emit } = this.box.core
    const { ref, record } = known
    const { version, keyring } = await routes.ask(known, 'keyring_get', { mailbox: ref })
    let kept = emptyKeyring(ref.id, this.box.name)
    let local = kept
    let unread: SealMQError | undefined
    try {
      if (version) kept = parseKeyring(identity.openKeyring(ref.id, keyring))
    } catch (cause) {
      const hint =
        'If sealmq id rekey was interrupted, run it again with the newest copy of the credentials file or the ' +
        "identity's directory, which has the next key"
      unread = new SealMQError('bad_seal', "the mailbox's keyring in the cluster cannot be decrypted", { cause, hint })
    }
    if (unread && !known.reclaims) await this.#checkStillOwner(known, keyring)
    const inherited = unread && known.reclaims ? await this.#openFormer(known, keyring) : undefined
    if (inherited) [kept, unread] = [inherited, undefined]
    try {
      local = await this.#read(known)
    } catch (e) {
      if (unread || !version) throw e
      emit('warning', asError(e))
    }
    checkRingName(known, local, this.box.name)
    const closed = unread !== undefined
    const [follows, withheld] = placeKeys(known, local, kept)
    if (!follows) return { version, kept, local, all: local, closed, staysLocal: true }
    // A further rekey is taking the mailbox, and an empty keyring would destroy its keys.
    if (unread && known.reclaims && this.box.core.succession?.hasYielded(known.signer!.key)) throw unread
    if (unread && !known.reclaims) {
      if (!local.keys.length || !record || isForeign(record, local, known.clocks.earliest)) throw unread
      emit('warning', unread)
    }
    let all = merged(kept, local, record)
    if (this.#last?.ring.mailbox.equals(ref.id) && this.#last.incarnation !== known.incarnation) {
      // On a host that cannot write files, this is the last copy of the keys that were made after the backup.
      all = merged(all, this.#last.ring, record)
    }
    const choices = { ...this.#gatherChoices(known, all).choices, place: KEYS.cluster, withheld }
    return { version, kept, local, all: { ...all, choices }, closed }
  }

  /** Repairing a keyring from the local copy would destroy the keys of an identity that is taking the mailbox over. */
  async #checkStillOwner(known: Known, sealed: Buffer): Promise<void> {
    await this.box.core.succession?.followKeyring(known.ref.id, sealed)
    const fresh = await this.box.resolve()
    if (!this.box.owns(fresh) || !this.box.owns(known)) throw unreachable('the identity has a new key')
  }

  /**
   * Tries every saved key on the keyring of a mailbox that the client is taking over. After an interrupted rekey, it is
   * sealed to a later key than the one in the record. Of a keyring that any other key opens, only the private keys
   * count, because a thief of an old key must not choose the owner's settings.
   */
  async #openFormer({ ref, signer }: Known, sealed: Buffer): Promise<Keyring | undefined> {
    const { core, name } = this.box
    const owner = signer!.key
    const lineage = core.self.former.map((f) => f.key)
    const trusted = core.self.succeeds(owner) ? lineage.slice(lineage.indexOf(owner)) : [owner]
    for (const key of [owner, ...core.listFormer().filter((other) => !owner.startsWith(other))]) {
      const former = await core.openFormer(key)
      if (!former) continue
      try {
        const ring = inherit(parseKeyring(former.openKeyring(ref.id, sealed)), former.publicKey)
        return trusted.includes(hex(former.publicKey)) ? ring : { ...emptyKeyring(ref.id, name), keys: ring.keys }
      } catch {
        // It is sealed to another key.
      }
    }
    return undefined
  }

  async #copy(known: Known, read: Keyring, ring: Keyring): Promise<void> {
    const { keyStore, emit } = this.box.core
    const update = (now: Keyring) => {
      // The file may have been unreadable before, or may have changed.
      const moved = now.choices.place !== read.choices.place
      if (moved && now.choices.place === KEYS.local) return now
      const choices = moved ? now.choices : mergeChoices(ring.choices, now.choices)
      // A program that does not know of the cluster's copy may have made keys since, and may be publishing them.
      return merged({ ...ring, choices, keys: now.keys.filter((k) => !hasKey(read, k)) }, ring, known.record)
    }
    try {
      await keyStore?.change(ring.mailbox, this.box.name, update)
    } catch (e) {
      if (!isReadOnly(asError(e).cause)) emit('warning', asError(e))
    }
  }
}
