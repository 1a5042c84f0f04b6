// All that the pins remember. Keys, ids and hashes are hexadecimal here, so that they compare as values.
import { OFFERS_MAX, PINS_MAX } from '../../internal/limits.js'
import type { Newest } from './newest.js'

export { OFFERS_MAX, PINS_MAX }

/**
 * How a name came to be pinned. `recorded`: not by version 0.3.0 or older, which recorded no decisions. `added`: by a
 * person. `older`: before the organisation arrived. `followed`: it last moved while credentials had `added` for it.
 */
export const MARK = { recorded: 1, added: 2, older: 4, followed: 8 }

/** A name and the identity key that it belongs to. */
export interface Pin {
  name: string
  key: string
  firstSeen: number
  /** The only principal that may use the name. If it is empty, any may. */
  principal: string
  blocked: boolean
  /** The name is blocked because two places disagree. This is not stored. */
  conflict?: boolean
  /** Only two successors have blocked the name. This is not stored, so a saved block needs a person. */
  forked?: boolean
  /** Bits of `MARK`. They stay when the pin moves. */
  marks: number
  former: { key: string; replaced: number }[]
  /** When a person last accepted a key for the name, rounded up to a minute, or 0. */
  accepted: number
  /**
   * The keys whose messages open only with consent. `replaced` is 0 without that. Otherwise the consent covers what was
   * stored by the end of the overlap after that time, which is how older programs read it too.
   */
  distrusted: Pin['former']
  /** Keys that were refused under the name. `offered` is the last of them. */
  offers: string[]
  offered?: { key: string; at: number }
}

/** The pinned owner of a mailbox. */
export interface Owner {
  name: string
  /** Another owner that was refused, and the pin that accepting it would make. */
  offered?: string
  rival?: Pin
  /** By cluster. */
  records: Map<string, Newest>
  /** It is missing for the pins of people and of older programs. */
  origin?: Origin
}

/** How the client came to pin an owner. */
export interface Origin {
  at: number
  /** `MARK.older`, and `MARK.added` if the program has named or expected this owner. */
  marks: number
  /** The owner that has yielded to this one, or empty. */
  former: string
}

/** Whether nobody has chosen the owner. */
export const isLearned = (origin?: Origin): origin is Origin => origin !== undefined && !(origin.marks & MARK.added)

/** When the client first saw a signed name that was dated later than that. */
export interface Sighting {
  name: string
  key: string
  at: number
}

const SIGHTINGS_MAX = 1024

export const newPin = (name: string, key: string, principal = '', firstSeen = Date.now()): Pin => ({
  name,
  key,
  firstSeen,
  principal,
  blocked: false,
  marks: 0,
  former: [],
  accepted: 0,
  distrusted: [],
  offers: [],
})

export const withOffer = (offers: string[], key?: string): string[] =>
  !key || offers.includes(key) ? offers : [...offers.slice(0, OFFERS_MAX - 1), key]

export class Pinned {
  readonly pins = new Map<string, Pin>()
  readonly owners = new Map<string, Owner>()
  /** Senders that Go programs pin when a handle is acknowledged. They are only passed on. */
  readonly held: [handle: string, Pin][] = []
  readonly sightings: Sighting[] = []
  knownOnly = false
  /** The pins in the credentials. Rules read a name with `pinOf`, which combines both places. */
  file?: Pinned

  get isKnownOnly(): boolean {
    return this.knownOnly || this.file?.knownOnly === true
  }

  /** The pinned owner of a mailbox, which is the host's if both places have one. */
  ownerOf(mailbox: string): Owner | undefined {
    return this.owners.get(mailbox) ?? this.file?.owners.get(mailbox)
  }

  recordOf(mailbox: string, cluster: string): Newest | undefined {
    const [owner, carried] = [this.ownerOf(mailbox), this.file?.owners.get(mailbox)]
    return owner?.records.get(cluster) ?? (carried?.name === owner?.name ? carried?.records.get(cluster) : undefined)
  }

  /** Gives a mailbox another owner, or none if `name` is empty. */
  setOwner(mailbox: string, name: string): void {
    if ((this.owners.get(mailbox)?.name ?? '') === name) return
    if (name) this.owners.set(mailbox, { name, records: new Map() })
    else this.owners.delete(mailbox)
  }

  findSighting(name: string, key: string): number | undefined {
    return this.sightings.find((s) => s.key === key && s.name === name)?.at
  }

  /** Remembers a sighting unless there is an earlier one, and forgets the oldest if there are too many. */
  addSighting(s: Sighting): void {
    if (this.findSighting(s.name, s.key) === undefined && this.sightings.push(s) > SIGHTINGS_MAX) this.sightings.shift()
  }

  setRecord(mailbox: string, newest: Newest): void {
    const owner = this.owners.get(mailbox)
    if (owner?.name === newest.owner) owner.records.set(newest.cluster, newest)
  }
}
