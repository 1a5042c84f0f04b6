// The two places of a mailbox's private keys. If the cluster keeps them, sealed to the owner, the key store is a copy.
import { SECOND } from '../../internal/time.js'
import { KEYS } from '../../wire/index.js'
import { asError, isCode, SealMQError, unreachable } from '../error.js'
import { isReadOnly } from '../files/disk.js'
import type { Known, Mailbox } from '../mailbox.js'
import {
  emptyKeyring,
  formatKeyring,
  hasKey,
  isForeign,
  type Keyring,
  merged,
  parseKeyring,
  sameKeyring,
} from './keyring.js'

/** How often a change is tried while other clients change the keys, too. */
const CHANGES_MAX = 8

interface Fetched {
  version: bigint
  kept: Keyring
  local: Keyring
  all: Keyring
  /** The cluster has a keyring that this identity key does not open. */
  closed: boolean
}

export function noKeyStore(): SealMQError {
  const hint = 'Set the option storage, or give the mailbox the setting keys=cluster'
  return new SealMQError('config', 'this client has no place for the private keys of the mailbox', { hint })
}

export class Copies {
  #last?: { ring: Keyring; incarnation: bigint }
  /** What the key store had at a time. */
  #local?: { ring: Keyring; at: number }
  constructor(readonly box: Mailbox) {}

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
  async look(known: Known): Promise<Keyring> {
    if (this.#inCluster(known)) return this.change(known, (ring) => ring)
    const ring = await this.#read(known)
    this.#last = undefined
    return ring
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
  async change(known: Known, edit: (ring: Keyring) => Keyring): Promise<Keyring> {
    const { keyStore, routes, identity } = this.box.core
    if (!this.#inCluster(known)) {
      if (!keyStore) throw noKeyStore()
      return this.#note(await keyStore.change(known.ref.id, this.box.name, edit))
    }
    for (let i = 0; i < CHANGES_MAX; i++) {
      const { version, kept, local, all } = await this.fetch(known)
      const ring = edit(all)
      if (!sameKeyring(ring, kept)) {
        const keyring = identity.sealKeyring(ring.mailbox, formatKeyring(ring))
        try {
          await routes.ask(known, 'keyring_put', { mailbox: known.ref, version: version + 1n, keyring })
        } catch (e) {
          if (isCode(e, 'precondition_failed')) continue
          throw e
        }
      }
      this.#last = { ring, incarnation: known.incarnation }
      if (!sameKeyring(ring, local)) await this.#copy(known, local, ring)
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
      const hint = 'If sealmq id rekey was interrupted on a host of this service, run it again on that host'
      unread = new SealMQError('bad_seal', "the mailbox's keyring in the cluster cannot be decrypted", { cause, hint })
    }
    try {
      local = await this.#read(known)
    } catch (e) {
      if (unread || !version) throw e
      emit('warning', asError(e))
    }
    if (unread && !known.reclaims) {
      if (!local.keys.length || !record || isForeign(record, local, known.clocks.earliest)) throw unread
      emit('warning', unread)
    }
    let all = merged(kept, local, record)
    if (this.#last?.ring.mailbox.equals(ref.id) && this.#last.incarnation !== known.incarnation) {
      // On a host that cannot write files, this is the last copy of the keys that were made after the backup.
      all = merged(all, this.#last.ring, record)
    }
    return { version, kept, local, all, closed: unread !== undefined }
  }

  async #copy(known: Known, read: Keyring, ring: Keyring): Promise<void> {
    const { keyStore, emit } = this.box.core
    // A program that does not know of the cluster's copy may have made keys since, and may be publishing them.
    const newer = (now: Keyring) => ({ ...ring, keys: now.keys.filter((k) => !hasKey(read, k)) })
    try {
      await keyStore?.change(ring.mailbox, this.box.name, (now) => merged(newer(now), ring, known.record))
    } catch (e) {
      if (!isReadOnly(asError(e).cause)) emit('warning', asError(e))
    }
  }
}
