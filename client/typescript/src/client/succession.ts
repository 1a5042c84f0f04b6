// The identity keys of a client with credentials. It switches to a prepared key once that key has signed or sealed
// something, or the organisation has signed it. A node can therefore delay a switch, but cannot cause one.
import type { Identity } from '../envelope/index.js'
import { hex } from '../internal/bytes.js'
import { HOUR, MINUTE, SECOND } from '../internal/time.js'
import { OPTION, option, slotOf } from '../wire/index.js'
import type { Nodes } from './conn/nodes.js'
import { retry } from './conn/retry.js'
import type { Routes } from './conn/routes.js'
import { isCode, SealMQError } from './error.js'
import type { Emit } from './events.js'
import type { Keys } from './keys/store.js'
import { type Directory, LOOK_UP_WITHIN } from './org/directory.js'
import { Claim } from './pins/names.js'
import { onAbort, Shared } from './wait.js'

/** How often a client with a prepared key looks for the switch. */
const SWITCH_EVERY = 2 * SECOND
/** Nodes deliver only the epochs that a receiver asks for, so with an outdated key it would see empty mailboxes. */
const PROBE_EVERY = 15 * SECOND
/** For how long after the switch an upload may continue with the former key. That is half of the overlap. */
const UPLOAD_FOR = 12 * HOUR
export const BY_IDENTITY_KEY = 2

export const claimOf = (identity: Identity): Claim => new Claim(identity.name, identity.publicKey, '', identity.lineage)

/** The parts of a client that a change of its key concerns. */
interface Host {
  life: AbortSignal
  emit: Emit
  nodes: Nodes
  routes: Routes
  identity: Identity
  self: Claim
  directory: Directory
  keyStore?: Keys
}

interface Mailbox {
  resolve(): Promise<unknown>
}

/** The evidence that the client's key does not work any more. */
interface Outdated {
  error: SealMQError
  since: Date
  /** A mailbox that belongs to a newer key. There is none if the organisation has replaced the key. */
  box?: Mailbox
}

export class Succession {
  /** The key that has given way to a prepared one. */
  yielded?: Identity
  outdated?: Outdated
  /** The last own mailbox that was used for receiving since the last probe. */
  received?: Mailbox
  readonly #looking = new Shared<void>()
  readonly #probing = new Shared<void>()
  #warnedOfEnd = 0
  #lookedAt = -Infinity

  constructor(
    readonly core: Host,
    /** Is called with the key that has given way to the prepared one. */
    readonly onSwitch: (former: Buffer) => void,
    public prepared?: Identity,
  ) {}

  /** Looks at the standing of the key until the client ends. */
  watch(): void {
    const timers = [
      setInterval(() => this.lookForSwitch(), SWITCH_EVERY).unref(),
      setInterval(() => this.#probing.run(() => this.#probe()), PROBE_EVERY).unref(),
    ]
    onAbort(this.core.life, () => timers.forEach(clearInterval))
  }

  /** Subscriptions read the keys of their mailboxes again when they reconnect. */
  switchTo(identity: Identity): void {
    const { core } = this
    core.identity = identity
    core.self = claimOf(identity)
    core.directory.self = core.self
    if (core.keyStore) core.keyStore.identity = identity
    this.prepared = undefined
    this.outdated = undefined
    core.nodes.reconnect('the identity has a new key')
  }

  #switchToPrepared(next: Identity, at: number): void {
    if (next !== this.prepared) return
    this.yielded = this.core.identity
    next.succeed(this.yielded, at)
    this.switchTo(next)
    this.onSwitch(this.yielded.publicKey)
  }

  hasYielded(key: string): boolean {
    return this.yielded !== undefined && hex(this.yielded.publicKey) === key
  }

  /** Returns the key from before the switch if an upload has begun with it, and its overlap is far from its end. */
  findUploader(key: Buffer): Identity | undefined {
    const former = this.core.self.former.find((f) => f.key === hex(key))
    return former && this.hasYielded(former.key) && Date.now() < former.replaced + UPLOAD_FOR ? this.yielded : undefined
  }

  /** Switches to the prepared key if a claim shows that it has succeeded the present one. */
  followClaim(claim: Claim): void {
    const next = this.prepared
    const own = next && claim.former.find((f) => f.key === this.core.self.key)
    if (own && claim.key === hex(next.publicKey)) this.#switchToPrepared(next, own.replaced)
  }

  /** Switches to the prepared key if a keyring is sealed to it. */
  async followKeyring(mailbox: Buffer, sealed: Buffer): Promise<void> {
    const next = this.prepared
    if (!next) return
    try {
      next.openKeyring(mailbox, sealed).fill(0)
    } catch {
      return
    }
    await this.lookForSwitch()
    this.#switchToPrepared(next, Date.now()) // This is the first mailbox, unless the look has found another.
  }

  /** Asks the cluster whether the prepared key is in use, unless the client has done so within `maxAge` ms. */
  async lookForSwitch(maxAge = 0): Promise<void> {
    const next = this.prepared
    if (!next || Math.abs(Date.now() - this.#lookedAt) < maxAge) return
    const { life, directory } = this.core
    await this.#looking.run(async () => {
      // The next look repeats whatever fails here.
      await retry(life, { timeout: LOOK_UP_WITHIN }, 'asks', () => this.#followMailboxes(next)).catch(() => {})
      const since = this.prepared && (await directory.findSigningTime(hex(next.publicKey)).catch(() => undefined))
      if (since) this.#switchToPrepared(next, since)
      this.#lookedAt = Date.now()
    })
  }

  async #followMailboxes(next: Identity): Promise<void> {
    const { routes } = this.core
    const lookup = { by: BY_IDENTITY_KEY, principal: '', identity_key: next.publicKey, group: 0, after: '', limit: 1 }
    const [item] = (await routes.ask({ slot: 0 }, 'key_lookup', lookup)).items
    if (!item) return
    const { options } = await routes.ask({ slot: slotOf(item.name) }, 'resolve', { name: item.name })
    this.followClaim(new Claim(next.name, next.publicKey, '', option(options, OPTION.resolve_reply.lineage)))
  }

  /** Like `Directory.findKeyEnd`, after any switch that is due. It warns during the overlap. */
  async findKeyEnd(): Promise<number> {
    const { core } = this
    const { self } = core
    const end = await core.directory.findKeyEnd()
    await this.lookForSwitch(end === Infinity ? MINUTE : 0)
    if (self !== core.self) return this.findKeyEnd()
    if (end === Infinity || end < Date.now() || end === this.#warnedOfEnd) return end
    this.#warnedOfEnd = end
    const detail = `the organisation has signed a newer identity key, so sends will fail from ${new Date(end).toJSON()}`
    const hint = "Deploy the service's current credentials"
    core.emit('warning', new SealMQError('key_changed', detail, { hint }))
    return end
  }

  /** Reports an outdated key as a warning and in `health`. */
  noteOutdated(error: SealMQError, box?: Mailbox): void {
    if (this.outdated) return
    this.outdated = { error, box, since: new Date() }
    this.core.emit('warning', error)
  }

  /** Finds an outdated key. It also withdraws a finding that no longer holds, as after a restore. */
  async #probe(): Promise<void> {
    const before = this.outdated
    const box = before ? before.box : this.received
    this.received = undefined
    try {
      if (box) await box.resolve()
      else if (!before || (await this.findKeyEnd()) < Infinity) return
    } catch (e) {
      if (!isCode(e, 'not_found')) return
    }
    if (this.outdated === before) this.outdated = undefined
  }
}
