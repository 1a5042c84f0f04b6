// What `sealmq trust` does, for a program.
import { fingerprint } from '../../envelope/index.js'
import { checkKey } from '../../envelope/suite.js'
import { isZero, unhex } from '../../internal/bytes.js'
import { only, SealMQError, usual } from '../error.js'
import { isPrincipal } from '../org/statement.js'
import { listPins, NO_KEY, pinOf } from './combine.js'
import { withAcceptedKey, withBlock, withConsent } from './decisions.js'
import { PINS_FULL } from './names.js'
import { MARK, newPin, PINS_MAX, type Pin, type Pinned, withOffer } from './state.js'
import type { PinStore } from './store.js'

/** The trusted key of an identity. */
export interface PinInfo {
  name: string
  /** The identity key in hexadecimal. It and the fingerprint are empty for a blocked name without a key. */
  key: string
  fingerprint: string
  firstSeen: Date
  /** The only principal that may use the name. If it is empty, any may. */
  principal: string
  blocked: boolean
  /** The fingerprints of the keys that were refused under the name. */
  offered: string[]
}

const fingerprintOf = (key: string): string => fingerprint(unhex(key))
const plain = (text: string): string => text.replace(/[-\s]/g, '').toLowerCase()

const infoOf = ({ name, key, firstSeen, principal, blocked, offers }: Pin): PinInfo => ({
  name,
  key: key === NO_KEY ? '' : key,
  fingerprint: key === NO_KEY ? '' : fingerprintOf(key),
  firstSeen: new Date(firstSeen),
  principal,
  blocked,
  offered: offers.map(fingerprintOf),
})

function checkName(what: string, name: string): void {
  if (typeof name !== 'string' || !isPrincipal(name))
    throw usual('bad_request', `${what} must be 1 to 255 printable ASCII characters, without spaces`)
}

function checkIdentityKey(given: string): string {
  try {
    const key = given.trim()
    if (/^[0-9a-f]{64}$/i.test(key) && !isZero(checkKey(unhex(key)))) return key.toLowerCase()
  } catch {
    // The error below says what is expected.
  }
  const hint = 'Ask that service for the output of: sealmq id show --key'
  throw new SealMQError('bad_request', 'the key must be an identity key of 64 hexadecimal digits', { hint })
}

const notPinned = (name: string) => new SealMQError('not_found', `"${name}" is not pinned`)
const decidedInFile = (name: string) =>
  new SealMQError('config', `the credentials have decided about "${name}"`, {
    hint: 'Change their file with sealmq trust, and deploy it',
  })

/** The keys of other identities that a client trusts. Other processes see a change within a second. */
export class TrustStore {
  readonly #pins: PinStore

  /** Use `Client.pins`. */
  constructor(pins: PinStore) {
    this.#pins = pins
  }

  /** Returns all pinned identities, sorted by name. */
  list(): Promise<PinInfo[]> {
    return this.#pins.decide((all) =>
      listPins(all)
        .sort((a, b) => (a.name < b.name ? -1 : 1))
        .map(infoOf),
    )
  }

  /**
   * Pins a key that you got from its owner. `principal` is the name in the owner's certificate, and defaults to `name`.
   * If another key is pinned, the call fails with `key_changed`, and `accept` can then replace that key.
   * No organisation can move a pin that `add` has set.
   */
  async add(name: string, key: string, options: { principal?: string } = {}): Promise<PinInfo> {
    only(options, ['principal'])
    const { principal = name } = options
    checkName('a name', name)
    checkName('a principal', principal)
    const given = checkIdentityKey(key)
    const pin = await this.#put(name, (all, known) => {
      if (!known && all.pins.size >= PINS_MAX) throw new SealMQError('config', 'the pins are full', { hint: PINS_FULL })
      if (!known) return { ...newPin(name, given, principal), marks: MARK.recorded | MARK.added }
      const marks = known.marks | MARK.added
      if (known.key === NO_KEY) return { ...known, key: given, firstSeen: Date.now(), marks, principal }
      if (known.key === given) return { ...known, marks, principal }
      return { ...known, marks, offers: withOffer(known.offers, given), offered: { key: given, at: Date.now() } }
    })
    if (pin.key === given) return pin
    const hint = 'If the new key is correct, call pins.accept with its fingerprint'
    throw new SealMQError('key_changed', `"${name}" is pinned with the key ${pin.fingerprint}`, { hint })
  }

  /**
   * Pins an identity key or a mailbox owner that was refused, if its key has this fingerprint. Get the fingerprint from
   * the key's owner. It also lifts a `block`. Stored messages of the name's other keys then need `allowEarlier`.
   */
  async accept(name: string, fingerprint: string): Promise<PinInfo> {
    checkName('a name', name)
    if (typeof fingerprint !== 'string') throw usual('bad_request', 'the fingerprint must be a string')
    const meant = (key: string) => plain(fingerprintOf(key)) === plain(fingerprint)
    return this.#pins.decide((all, changes) => {
      const [known, rival] = [pinOf(all, name), all.ownerOf(name)?.rival]
      if (all.file?.pins.get(name)?.blocked) throw decidedInFile(name)
      const earlier = known?.distrusted.map((d) => d.key) ?? []
      const key = known && [...known.offers, ...(known.blocked ? [known.key] : []), ...earlier].find(meant)
      if (key) {
        const pin = withAcceptedKey(known, key)
        changes.push((all) => all.pins.set(name, pin))
        return infoOf(pin)
      }
      if (!rival || !meant(rival.key))
        throw new SealMQError('not_found', `no key with this fingerprint was refused for "${name}"`)
      const owner = pinOf(all, rival.name) ?? rival
      changes.push((all) => {
        all.pins.set(owner.name, owner)
        all.setOwner(name, owner.name)
      })
      return infoOf(owner)
    })
  }

  /**
   * Refuses every key for a name, including successors of the pinned key, until you call `accept`. Running clients
   * stop sending to it too. Other replicas that share a storage do so when they next load the pins, within an hour.
   * A name without a pin gets one without a key, which `remove` deletes again.
   */
  async block(name: string): Promise<PinInfo> {
    checkName('a name', name)
    return this.#put(name, (_, known) => withBlock(known ?? { ...newPin(name, NO_KEY, name), marks: MARK.recorded }))
  }

  /**
   * Consents to opening the messages that a key of a pinned name has stored before a time, although `block` or `accept`
   * has distrusted the key, or it was never signed. If the key was stolen, pass a time before the theft. The default is
   * when another key was accepted, or else now. It returns the time that applies, in whole minutes. The next `block` or
   * `accept` ends the consent.
   */
  async allowEarlier(name: string, key: string, options: { before?: Date } = {}): Promise<Date> {
    only(options, ['before'])
    checkName('a name', name)
    const given = checkIdentityKey(key)
    const { before } = options
    if (before !== undefined && !(before instanceof Date && before.getFullYear() >= 2000 && +before <= Date.now()))
      throw usual('bad_request', 'before must be a Date between the year 2000 and now')
    return this.#pins.decide((all, changes) => {
      const known = pinOf(all, name)
      if (!known) throw notPinned(name)
      if (all.file?.pins.get(name)?.blocked) throw decidedInFile(name)
      const { pin, until } = withConsent(known, given, before?.getTime())
      changes.push((all) => all.pins.set(name, pin))
      return new Date(until)
    })
  }

  /**
   * Deletes the pins of the identity and the mailbox with this name. The next contact is a first contact again, unless
   * the credentials have a pin too.
   */
  async remove(name: string): Promise<void> {
    checkName('a name', name)
    await this.#pins.decide((all, changes) => {
      if (!all.pins.has(name) && !all.owners.has(name))
        throw pinOf(all, name) || all.ownerOf(name) ? decidedInFile(name) : notPinned(name)
      changes.push((all) => {
        all.pins.delete(name)
        all.setOwner(name, '')
      })
    })
  }

  #put(name: string, make: (all: Pinned, known?: Pin) => Pin): Promise<PinInfo> {
    return this.#pins.decide((all, changes) => {
      const pin = make(all, pinOf(all, name))
      changes.push((all) => all.pins.set(name, pin))
      return infoOf(pin)
    })
  }
}
