// The rules by which a name belongs to a key; see docs/reference/identities.md.
import { CLOCK_SKEW, fingerprint, parseLineage, STEPS_MAX } from '../../envelope/index.js'
import { hex, unhex } from '../../internal/bytes.js'
import { MINUTE, minutes, SECOND } from '../../internal/time.js'
import { amended, SealMQError, shellWord } from '../error.js'
import { learnPin, NO_KEY, pinOf } from './combine.js'
import { nameEntry } from './format.js'
import { heeds, marksForNewPin, type PinAuthority, withMarks } from './marks.js'
import { MARK, newPin, OFFERS_MAX, type Pin, type Pinned, PINS_MAX, withOffer } from './state.js'
import type { Change } from './store.js'

/**
 * How well a sender is known. `pinned`: the key matches the pin for the name. `new`: the key is signed, and an ack
 * pins it. `former`: the key has since been replaced, or has lost the organisation's signature.
 */
export type Trust = 'pinned' | 'new' | 'former'

/** What the pins say of a claim that they do not refuse. */
export interface Standing {
  trust: Trust
  replaced?: number
  moved?: boolean
}

/** What an organisation says of a claim. */
export interface Vouched {
  by?: PinAuthority
  /** Since when the organisation has signed the key. */
  signed?: number
  /** The key is not signed, so a name without a pin is refused. */
  knownOnly?: boolean
}

export const PINS_FULL = `The limit of ${PINS_MAX} pins is reached. Remove some with: sealmq trust rm NAME`

/** A key that has signed a session or a key record under a name. */
export class Claim {
  readonly key: string
  readonly former: Pin['former'] = []

  /** `principal` is the nodes' word, which can only speak against the claim. It is empty if they give none. */
  constructor(
    readonly name: string,
    key: Buffer,
    readonly principal: string,
    lineage?: Buffer,
  ) {
    this.key = hex(key)
    try {
      const former = lineage ? parseLineage(lineage, name, key) : []
      // Whoever has stolen a former key can sign steps with any time in front of it, so the earliest later time counts.
      const since = (i: number) => Math.min(Date.now(), ...former.slice(i).map((f) => f.replaced))
      this.former = former.map((f, i) => ({ key: hex(f.key), replaced: since(i) }))
    } catch {
      // A lineage that does not verify is none: a node could have left it out as well.
    }
  }

  get fingerprint(): string {
    return fingerprint(unhex(this.key))
  }
  /** The key, and those that have signed it as their successor. */
  get keys(): string[] {
    return [this.key, ...this.former.map((f) => f.key)]
  }
  is(name: string, key: string): boolean {
    return this.name === name && this.key === key
  }
  /** Whether nothing says that it is from another principal than this one, which is empty for any. */
  from(principal: string): boolean {
    return !this.principal || !principal || this.principal === principal
  }
  succeeds(key: string): boolean {
    return this.former.some((f) => f.key === key)
  }
  /** The pin that a first contact makes. */
  first(by?: PinAuthority): Pin {
    return { ...newPin(this.name, this.key, this.principal), former: this.former, marks: marksForNewPin(by) }
  }

  /** NAME in the hint stands for the claim's name. */
  refused(reason: string, hint: string): SealMQError {
    const detail = `"${this.name}"${this.key && ` with the key ${this.fingerprint}`} ${reason}`
    return new SealMQError('key_changed', detail, { hint: hint.replaceAll('NAME', () => shellWord(this.name)) })
  }
}

export const otherPrincipal = (c: Claim) =>
  c.refused(
    `was presented with the certificate of "${c.principal}"`,
    'If both names belong to one service, ask it for its key, and pin that in place of any other: sealmq trust ' +
      'add NAME KEY --principal ' +
      shellWord(c.principal),
  )
export const replaced = (c: Claim) =>
  c.refused('uses a key that was replaced', 'A host of NAME still uses the old identity.key, or that key was stolen')

/** Refuses an owner's former key. While a rekey may still be transferring the mailbox, callers retry. */
function refuseFormer(c: Claim, replacedAt: number): SealMQError {
  const hint =
    "If the owner's switch was interrupted, it must finish replacing its key: sealmq --context FILE id rekey " +
    '--switch --yes. After any other rekey, it must take the mailbox over: sealmq mailbox reclaim --yes. Otherwise ' +
    'a host still uses the old identity.key, or that key was stolen'
  return amended(replaced(c), { hint, retryable: Date.now() - replacedAt < CLOCK_SKEW })
}

export const namesake = (c: Claim) =>
  c.refused(
    'has the name of this identity, but not its key',
    'If the identity was rekeyed, copy identity.key or the credentials file to this host and restart the program. ' +
      'If a restore has brought back a former key, run: sealmq mailbox create MAILBOX --ensure',
  )
const unknown = (c: Claim) =>
  c.refused(
    'is not pinned, and this client trusts only pinned identities',
    'Ask that service for the output of sealmq id show --key, and pin that in place of any other key: sealmq ' +
      'trust add NAME KEY',
  )

export function blocked(pin: Pin, c: Claim): SealMQError {
  const accept = 'Ask that service which key is correct, and replace the pinned key: sealmq trust accept NAME ' +
    'FINGERPRINT'
  const where = 'A block ends only where it was made, in the credentials file or on this host. '
  if (pin.conflict) return c.refused('is pinned differently in the credentials and on this host', accept)
  if (pin.key === NO_KEY) return c.refused('is blocked', `${where}To trust the name again, remove its block and ` +
    'its pin: sealmq trust rm NAME')
  return c.refused('is blocked, either manually or because one of its keys has two successors', where + accept)
}

function changed(pin: Pin, c: Claim): SealMQError {
  const keys = `pinned ${fingerprint(unhex(pin.key))}, now ${c.fingerprint}`
  const hint = `Ask "${c.name}" for its fingerprint, and replace the pinned key: sealmq trust accept ` +
    `${shellWord(c.name)} FINGERPRINT`
  return new SealMQError('key_changed', `the identity key of "${c.name}" has changed: ${keys}`, { hint })
}

/** Compares a claim with the pins. It pins no new name. */
export function judge(all: Pinned, changes: Change[], c: Claim, vouched: Vouched = {}): Standing {
  let pin = pinOf(all, c.name)
  if (!c.from(pin ? pin.principal : c.name)) throw otherPrincipal(c)
  const knownOnly = all.isKnownOnly || vouched.knownOnly
  if (!pin && knownOnly) throw unknown(c)
  const former = pin?.former.find((f) => f.key === c.key)
  if (!pin) {
    if (all.pins.size >= PINS_MAX && !vouched.signed) throw c.refused('cannot be pinned', PINS_FULL)
    return { trust: 'new' }
  }
  // The organisation has chosen among the successors.
  if (pin.forked && !former && yieldsTo(pin, vouched)) {
    pin = { ...pin, blocked: false, forked: false }
    if (c.key === pin.key) changes.push(learnPin(all, pin))
  }
  if (c.key !== pin.key && !former && pin.key !== NO_KEY) return judgeOther(all, pin, changes, c, vouched)
  if (pin.blocked) throw blocked(pin, c)
  return former ? { trust: 'former', replaced: former.replaced } : { trust: 'pinned' }
}

/**
 * The former keys of a claim that a moved pin takes over, because their messages may still wait. A key that the pin
 * knows already keeps its standing, and a lineage pushes out no former key.
 */
function predecessors(pin: Pin, c: Claim): Pin['former'] {
  const known = new Set([...pin.former, ...pin.distrusted].map((f) => f.key))
  const room = STEPS_MAX - pin.former.length - 1
  return room > 0 ? c.former.filter((f) => !known.has(f.key)).slice(-room) : []
}

/**
 * Whether the organisation's signature overrules a pin. A statement from before the pin proves nothing against it: a
 * node may have kept that of a stolen key. The files have the time of a pin in seconds.
 */
const yieldsTo = (pin: Pin, { by, signed }: Vouched): boolean =>
  !!signed && signed >= Math.floor(pin.firstSeen / SECOND) * SECOND && heeds(pin, by)

/** Decides about a key that the name has never had. */
function judgeOther(all: Pinned, pin: Pin, changes: Change[], c: Claim, { by, signed, knownOnly }: Vouched): Standing {
  const put = (next: Pin) => changes.push(learnPin(all, next))
  const heard = !pin.blocked && (pin.principal !== '' || c.from(c.name))
  const move = (steps: Pin['former']): Standing => {
    const former = [...pin.former, ...steps].slice(-STEPS_MAX)
    const { marks, accepted, distrusted } = withMarks(pin, by)
    put({ ...newPin(pin.name, c.key, pin.principal), former, marks: marks & ~MARK.followed, accepted, distrusted })
    return { trust: 'pinned', moved: true }
  }
  if (heard && c.succeeds(pin.key)) return move(c.former.slice(c.former.findIndex((f) => f.key === pin.key)))
  if (heard && signed && yieldsTo(pin, { by, signed }))
    return move([{ key: pin.key, replaced: minutes(Math.min(signed, Date.now())) * MINUTE }, ...predecessors(pin, c)])
  // Of the former keys in the claim's lineage, the nearest one counts.
  const parent = c.former.flatMap(({ key }) => pin.former.find((f) => f.key === key) ?? []).at(-1)
  // The key is not signed, and the organisation may have moved the pin past it.
  if (heard && parent && knownOnly) return { trust: 'former', replaced: parent.replaced }
  // If one key has two successors, one of them is a thief's, and it may be the one that came first.
  const forked = heard && parent !== undefined
  if (forked || (pin.offers.length < OFFERS_MAX && !pin.offers.includes(c.key))) {
    put({
      ...pin,
      blocked: pin.blocked || forked,
      forked: pin.forked || forked,
      offers: withOffer(pin.offers, c.key),
      offered: { key: c.key, at: Date.now() },
    })
  }
  throw pin.blocked || forked ? blocked(pin, c) : changed(pin, c)
}

/** Like `judge`, for a key that is to be used from now on: it pins a new name, and refuses a former key. */
export function meet(all: Pinned, changes: Change[], c: Claim, vouched?: Vouched): Standing {
  const standing = judge(all, changes, c, vouched)
  if (standing.trust === 'former') throw refuseFormer(c, standing.replaced ?? 0)
  // If the pins are full, only a signed name gets here, and that needs no pin.
  if (standing.trust === 'new' && all.pins.size < PINS_MAX) changes.push(nameEntry(c.first(vouched?.by)))
  return standing
}
