// The rule that combines the pin in a credentials file with the pin that a host has for the same name. The Go client
// follows it too, and has the vectors for both.
import { MARK, type Pin, type Pinned, withOffer } from './state.js'

type Keys = Pin['former']

/** The key of a name that was blocked before it had a pin. Older programs require one, and nobody can sign with it. */
export const NO_KEY = Buffer.from('sealmq: blocked without any key.').toString('hex')

const has = (keys: Keys, key: string): boolean => keys.some((f) => f.key === key)
const isAdded = (pin: Pin): boolean => (pin.marks & MARK.added) !== 0
const isManual = (pin: Pin): boolean => isAdded(pin) || pin.accepted !== 0

/** Whether a person has accepted a pin in the place of the other's key, after the other was made. */
const overrules = (pin: Pin, other: Pin): boolean => has(pin.distrusted, other.key) && other.firstSeen < pin.accepted

/** Whether a pin has moved on from the other's key, in a way that the other allows. */
const succeeds = (pin: Pin, other: Pin): boolean =>
  has(pin.former, other.key) && (!isAdded(other) || (pin.marks & (MARK.added | MARK.followed)) !== 0)

/** Returns the pin that counts. A block in either place holds, and conflicting decisions block the name. */
export function combinePins(file: Pin, host: Pin): Pin {
  const chosen = chooseKey(file, host)
  const [pin, other] = chosen === host ? [host, file] : [file, host]
  let conflict = !chosen
  let { principal } = isAdded(other) ? other : pin
  if (isAdded(file) && isAdded(host)) {
    conflict ||= file.principal !== '' && host.principal !== '' && file.principal !== host.principal
    principal = file.principal || host.principal
  }
  const combined: Pin = {
    ...pin,
    principal,
    conflict,
    firstSeen: pin.key === other.key ? Math.max(pin.firstSeen, other.firstSeen) : pin.firstSeen,
    blocked: file.blocked || host.blocked || conflict,
    marks: pin.marks | (other.marks & (MARK.added | MARK.older)),
    former: combineFormer(pin, other),
    accepted: Math.max(file.accepted, host.accepted),
    distrusted: combineDistrusted(file, host).map((d) => (conflict ? { ...d, replaced: 0 } : d)),
  }
  if (host.forked) combined.forked = !file.blocked && !conflict
  const known = [...combined.former, ...combined.distrusted]
  for (const key of [...other.offers, other.key]) {
    if (key !== pin.key && key !== NO_KEY && !has(known, key)) combined.offers = withOffer(combined.offers, key)
  }
  return combined
}

/** Returns the pin whose key counts, or nothing if people have decided for different keys. */
function chooseKey(file: Pin, host: Pin): Pin | undefined {
  if (file.key === host.key || file.key === NO_KEY) return host
  if (host.key === NO_KEY) return file
  if (overrules(file, host) !== overrules(host, file)) return overrules(file, host) ? file : host
  if (succeeds(host, file)) return host
  if (succeeds(file, host)) return file
  if (!isManual(file)) return host
  return isManual(host) ? undefined : file
}

function combineFormer(pin: Pin, other: Pin): Keys {
  const [own, others] = [formerDespite(pin, other), formerDespite(other, pin)]
  return pin.key === other.key && others.length > own.length ? others : own
}

/** The former keys of a pin, without those in which a later acceptance has ended the trust. */
function formerDespite(pin: Pin, other: Pin): Keys {
  if (other.accepted <= pin.accepted) return pin.former
  return pin.former.filter((f, i) => has(pin.former.slice(0, i + 1), other.key) || has(other.former, f.key))
}

/** The earlier of two consents counts. A single one does not count against the other's block or later acceptance. */
function combineDistrusted(file: Pin, host: Pin): Keys {
  const both = new Map<string, number>()
  for (const pin of [file, host]) {
    const other = pin === file ? host : file
    const ended = other.blocked || other.accepted > pin.accepted
    for (const { key, replaced } of pin.distrusted) {
      const limit = other.distrusted.find((d) => d.key === key)?.replaced || (ended ? 0 : Infinity)
      both.set(key, Math.max(both.get(key) ?? 0, Math.min(replaced, limit)))
    }
  }
  return [...both].map(([key, replaced]) => ({ key, replaced }))
}

/** Returns the pin that counts for a name. */
export function pinOf(all: Pinned, name: string): Pin | undefined {
  const [file, host] = [all.file?.pins.get(name), all.pins.get(name)]
  return file && host ? combinePins(file, host) : (file ?? host)
}

export function listPins(all: Pinned): Pin[] {
  const names = new Set([...all.pins.keys(), ...(all.file?.pins.keys() ?? [])])
  return [...names].flatMap((name) => pinOf(all, name) ?? [])
}

/**
 * Returns the change that stores on the host what a rule has changed in a pin. It leaves out the decisions of the
 * credentials, so that the next file can take them back.
 */
export function learnPin(all: Pinned, next: Pin): (all: Pinned) => unknown {
  const before = all.file?.pins.has(next.name) && pinOf(all, next.name)
  const pin = before ? hostPartOf(next, before, all.pins.get(next.name)) : next
  return (all) => all.pins.set(pin.name, pin)
}

function hostPartOf(next: Pin, before: Pin, host?: Pin): Pin {
  const accepted = next.accepted === before.accepted ? (host?.accepted ?? 0) : next.accepted
  const blocked = next.blocked && (host?.blocked || !before.blocked)
  if (host && next.key === before.key) {
    const offered = next.offered && next.offered.key !== host.key ? next.offered : host.offered
    return { ...host, accepted, blocked, forked: next.forked, offered, offers: withOffer(host.offers, offered?.key) }
  }
  const marks = (next.marks & ~MARK.added) | ((host?.marks ?? 0) & MARK.added) | (isAdded(next) ? MARK.followed : 0)
  return { ...next, accepted, blocked, marks, distrusted: host?.distrusted ?? [] }
}
