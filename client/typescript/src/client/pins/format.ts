// The bytes of pins.toml and pins.seen.
import { crc32 } from 'node:zlib'
import { EPOCHS_MAX, STEPS_MAX } from '../../envelope/index.js'
import { EMPTY, Reader, times, Writer } from '../../internal/bytes.js'
import { ENTRY_MAX, HELD_MAX } from '../../internal/limits.js'
import { MINUTE, minutes } from '../../internal/time.js'
import { parseTOML, quote, type Table } from '../files/toml.js'
import { joinFormer, splitFormer } from './decisions.js'
import type { Newest } from './newest.js'
import { newPin, OFFERS_MAX, type Origin, type Pin, type Pinned, type Sighting, withOffer } from './state.js'

const sorted = <V>(map: Map<string, V>) => [...map].sort(([a], [b]) => (a < b ? -1 : 1))
const rfc3339 = (time: number) => new Date(time).toISOString().replace(/\.\d+/, '')

export function formatPins(all: Pinned): string {
  let s = '# Identity keys by the name they first came with, and the first owners of mailboxes.\n'
  s += '# sealmq trust ls|show|accept\nversion = 1\n'
  for (const [name, { key, firstSeen, offered }] of sorted(all.pins)) {
    s += `\n[pin.${quote(name)}]\nkey = "${key}"\nfirst_seen = "${rfc3339(firstSeen)}"\n`
    if (offered) s += `offered = "${offered.key}"\noffered_at = "${rfc3339(offered.at)}"\n`
  }
  for (const [mailbox, { name, offered }] of sorted(all.owners)) {
    s += `\n[mailbox.${quote(mailbox)}]\nowner = ${quote(name)}\n`
    if (offered) s += `offered = ${quote(offered)}\n`
  }
  return s
}

export function readPins(all: Pinned, file: string, bytes: Buffer): void {
  const root = parseTOML(file, bytes)
  root.version(1)
  const [pins, owners] = [root.table('pin'), root.table('mailbox')]
  root.done()
  if (pins.values.has('') || owners.values.has('')) root.fail('the name of a table is empty')
  for (const [name, t] of pins.tables()) {
    const { key, at } = readSighting(t, 'key', 'first_seen')
    const offered = t.values.has('offered') ? readSighting(t, 'offered', 'offered_at') : undefined
    if (offered?.key === key) t.fail('offered must differ from the pinned key')
    all.pins.set(name, { ...newPin(name, key, '', at), offered, offers: withOffer([], offered?.key) })
    t.done()
  }
  for (const [name, t] of owners.tables()) {
    all.setOwner(name, t.text('owner', /./, 'a name'))
    const owner = all.owners.get(name)!
    if (t.values.has('offered')) owner.offered = t.text('offered')
    if (owner.offered === owner.name) t.fail('owner and offered must be different names')
    t.done()
  }
}

function readSighting(t: Table, keyName: string, timeName: string): { key: string; at: number } {
  const key = t.text(keyName, /^(?!0+$)[0-9a-f]{64}$/i, 'a key of 64 hexadecimal digits').toLowerCase()
  const what = 'a time like 2026-01-02T15:04:05Z'
  const at = Date.parse(t.text(timeName, /^\d{4}-\d\d-\d\dT[\d:.]+(Z|[+-]\d\d:\d\d)$/, what))
  return Number.isNaN(at) ? t.fail(`${timeName} must be ${what}`) : { key, at }
}

const KIND = { frontEnds: 0, name: 1, owner: 2, rival: 3, record: 4, held: 5 }
const HEAD = new Writer().u8(1).bytes8('sealmq pins seen').done()

const seconds = (time: number) => BigInt(Math.floor(time / 1000))
const readTime = (r: Reader) => Number(r.u64()) * 1000
const readText = (r: Reader) => r.take(r.count(ENTRY_MAX)).toString()
const damaged = () => new Error('the file is damaged')

function entry(kind: number, about: string, value: Buffer): Buffer {
  const b = new Writer().u8(kind).bytes(about).put(value).done()
  return new Writer().bytes(b).u32(crc32(b)).done()
}

function formatPin(pin: Pin): Buffer {
  const w = new Writer().bytes(pin.name).hex(pin.key).u64(seconds(pin.firstSeen)).bytes8(pin.principal)
  const former = joinFormer(pin)
  w.u8(Number(pin.blocked)).u8(former.length)
  for (const f of former) w.hex(f.key).u32(minutes(f.replaced))
  return w.u8(pin.offers.length).hex(pin.offers.join('')).done()
}

const readPin = (r: Reader): Pin => ({
  name: readText(r),
  key: r.hex(32),
  firstSeen: readTime(r),
  principal: r.bytes8().toString(),
  blocked: r.u8() !== 0,
  ...splitFormer(times(r.count(STEPS_MAX), () => ({ key: r.hex(32), replaced: r.u32() * MINUTE }))),
  offers: times(r.count(OFFERS_MAX), () => r.hex(32)),
})

const readNewest = (r: Reader): Newest => ({
  cluster: r.bytes8().toString(),
  owner: r.bytes8().toString(),
  key: r.hex(32),
  mailbox: r.hex(16),
  hash: r.hex(32),
  version: r.u64(),
  notAfter: readTime(r),
  policy: r.u16(),
  epochs: times(r.count(EPOCHS_MAX), () => ({ id: r.hex(8), notBefore: readTime(r) })),
})

export const nameEntry = (pin: Pin): Buffer => entry(KIND.name, '', formatPin(pin))
export const ownerEntry = (mailbox: string, name: string): Buffer => entry(KIND.owner, mailbox, Buffer.from(name))

// A note has the form of a refused owner whose name begins with a control character. No mailbox has such an owner, so
// older programs skip the note, and drop it when they rewrite the file.
const NOTE = { origin: '\x01', sighting: '\x02' }

const packNote = (at: number, marks = 0): string =>
  new Writer().u64(BigInt(at)).u8(marks).done().toString('hex').padEnd(64, '0')

export const originNote = (mailbox: string, name: string, { at, marks, former }: Origin): Buffer =>
  entry(KIND.rival, mailbox, formatPin(newPin(NOTE.origin + name, packNote(at, marks), former, 0)))

export const sightingNote = ({ name, key, at }: Sighting): Buffer =>
  entry(KIND.rival, name, formatPin({ ...newPin(NOTE.sighting, packNote(at), '', 0), offers: [key] }))

/** Applies an entry for a refused owner to the pins, if it is a note. */
function readNote(all: Pinned, about: string, note: Pin): void {
  const packed = new Reader(Buffer.from(note.key, 'hex'))
  const [at, marks, owner] = [Number(packed.u64()), packed.u8(), all.owners.get(about)]
  if (owner && note.name === NOTE.origin + owner.name) owner.origin = { at, marks, former: note.principal }
  else if (note.name === NOTE.sighting && note.offers[0]) all.addSighting({ name: about, key: note.offers[0], at })
}

export function recordEntry(mailbox: string, n: Newest): Buffer {
  const w = new Writer().bytes8(n.cluster).bytes8(n.owner).hex(n.key).hex(n.mailbox).hex(n.hash)
  w.u64(n.version).u64(seconds(n.notAfter)).u16(n.policy).u8(n.epochs.length)
  for (const e of n.epochs) w.hex(e.id).u64(seconds(e.notBefore))
  return entry(KIND.record, mailbox, w.done())
}

/** A file with nothing behind its front. */
export function formatSeen(all: Pinned): Buffer {
  const w = new Writer().put(HEAD)
  for (const [, pin] of sorted(all.pins)) {
    if (pin.principal || pin.blocked || joinFormer(pin).length || pin.offers.length) w.put(nameEntry(pin))
  }
  for (const [mailbox, { name, rival, origin, records }] of sorted(all.owners)) {
    if (rival) w.put(entry(KIND.rival, mailbox, formatPin(rival)))
    if (origin) w.put(originNote(mailbox, name, origin))
    for (const newest of records.values()) w.put(recordEntry(mailbox, newest))
  }
  for (const [handle, pin] of all.held.slice(-HELD_MAX)) {
    if (!all.pins.has(pin.name)) w.put(entry(KIND.held, handle, formatPin(pin)))
  }
  for (const sighting of all.sightings) w.put(sightingNote(sighting))
  return w.put(entry(KIND.frontEnds, '', EMPTY)).done()
}

/** Adds pins.seen to what pins.toml has said, and returns whether it ends with a whole entry. */
export function readSeen(all: Pinned, bytes: Buffer): boolean {
  if (bytes.length && bytes[0] !== HEAD[0]) throw new Error(`version ${bytes[0]} is not supported by this client`)
  if (!bytes.subarray(0, HEAD.length).equals(HEAD)) throw damaged()
  const r = new Reader(bytes.subarray(HEAD.length))
  for (let b; (b = nextEntry(r)); readEntry(all, b, false)) {
    if (b[0] === KIND.frontEnds) return readAppended(all, r.take(r.left))
  }
  throw damaged()
}

/** Stops at an entry that is not whole: it is being written, or the power has failed. Then it returns false. */
export function readAppended(all: Pinned, bytes: Buffer): boolean {
  for (const r = new Reader(bytes); r.left;) {
    const b = nextEntry(r)
    if (!b) return false
    readEntry(all, b, true)
  }
  return true
}

function nextEntry(r: Reader): Buffer | undefined {
  try {
    const b = r.take(r.count(ENTRY_MAX))
    return b.length && r.u32() === crc32(b) ? b : undefined
  } catch {
    return undefined
  }
}

/** pins.toml wins where the two files differ: a person or an older program has changed it. */
function readEntry(all: Pinned, bytes: Buffer, appended: boolean): void {
  const r = new Reader(bytes)
  const [kind, about] = [r.u8(), readText(r)]
  const owner = all.owners.get(about)
  if (kind === KIND.name) {
    const seen = readPin(r)
    const pin = all.pins.get(seen.name)
    if (pin) {
      const noted = seen.key === pin.key ? seen : newPin(pin.name, pin.key)
      const { blocked, marks, former, accepted, distrusted, offers } = noted
      Object.assign(pin, { principal: seen.principal, blocked, marks, former, accepted, distrusted })
      pin.offers = withOffer(offers, pin.offered?.key)
    } else if (appended) {
      all.pins.set(seen.name, seen)
    }
  } else if (kind === KIND.owner) {
    const name = r.take(r.left).toString()
    if (!name || !owner) all.setOwner(about, name)
  } else if (kind === KIND.rival) {
    const rival = readPin(r)
    if (owner?.offered === rival.name) owner.rival = rival
    else readNote(all, about, rival)
  } else if (kind === KIND.record) {
    const newest = readNewest(r)
    if (!newest.epochs.length) throw damaged()
    all.setRecord(about, newest)
  } else if (kind === KIND.held) {
    all.held.push([about, readPin(r)])
  } else {
    throw damaged()
  }
  r.end()
}
