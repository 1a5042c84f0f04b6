// Pins in a `Storage`: a base that never changes, and a small head that names it and has what was pinned since. So
// neither a read nor a new pin moves all pins. See docs/reference/formats.md.
import { randomBytes } from 'node:crypto'
import { crc32 } from 'node:zlib'
import { EMPTY, hex, isZero, Reader, sha256, Writer } from '../../internal/bytes.js'
import { PINS_FILE_MAX } from '../../internal/limits.js'
import { MINUTE, SECOND } from '../../internal/time.js'
import { SealMQError } from '../error.js'
import type { Emit } from '../events.js'
import { Conflict, type Storage, StorageFailed, type Values, withStorage } from '../storage.js'
import { ignore, Turn } from '../wait.js'
import { formatPins, formatSeen, readAppended, readPins, readSeen } from './format.js'
import { Pinned } from './state.js'
import { applyChanges, askRule, type Change, type PinStore, type Rule } from './store.js'

const HEAD = 'pins'
const HEAD_VERSION = 1
/** More entries than this make a new base. */
const ENTRIES_MAX = 32 << 10
/** For how long the pins in memory count while the storage fails. */
const STALE_FOR = MINUTE

interface Head {
  /** The SHA-256 of the base, or zeros if there is none. */
  hash: Buffer
  knownOnly: boolean
  entries: Buffer
}

/** What the storage has. */
interface Saved {
  head: Head
  version: string
  base: Buffer
  baseVersion: string
}

const NO_HEAD: Head = { hash: Buffer.alloc(32), knownOnly: false, entries: EMPTY }
const baseName = ({ hash }: Head): string => `pins-${hex(hash.subarray(0, 16))}`

function formatHead({ hash, knownOnly, entries }: Head): Buffer {
  const w = new Writer().u8(HEAD_VERSION).u8(Number(knownOnly)).put(hash).put(entries)
  return w.u32(crc32(w.done())).done()
}

function parseHead(bytes: Buffer): Head {
  if (!bytes.length) return NO_HEAD
  if (bytes[0] !== HEAD_VERSION) throw new Error(`format version ${bytes[0]} is not supported by this client`)
  const head = { knownOnly: bytes[1] === 1, hash: bytes.subarray(2, 34), entries: bytes.subarray(34, -4) }
  if (bytes.length < 38 || head.entries.length > ENTRIES_MAX || !formatHead(head).equals(bytes))
    throw new Error('it is damaged')
  return head
}

/** It begins with random bytes, so that deleting a base never hits a later one. */
function formatBase(all: Pinned): Buffer {
  const toml = Buffer.from(formatPins(all))
  if (toml.length > PINS_FILE_MAX) throw new SealMQError('config', 'the pins would be too large: remove some')
  return new Writer().put(randomBytes(16)).bytes(toml).put(formatSeen(all)).done()
}

function parsePins({ head, base }: Saved): Pinned {
  const all = new Pinned()
  if (base.length) {
    const r = new Reader(base.subarray(16))
    readPins(all, baseName(head), r.take(r.count(PINS_FILE_MAX)))
    readSeen(all, r.take(r.left))
  }
  readAppended(all, head.entries)
  return all
}

export class StoredPins implements PinStore {
  readonly #turn = new Turn()
  #saved: Saved = { head: NO_HEAD, version: '', base: EMPTY, baseVersion: '' }
  #all = new Pinned()
  #revision = 0
  #triedAt = -Infinity
  #loadedAt = -Infinity
  #failure?: unknown

  constructor(
    readonly storage: Storage,
    readonly knownOnly: boolean,
    readonly life: AbortSignal,
    readonly emit: Emit,
  ) {}

  /** No decision holds for longer than a second without a new read of the storage. */
  get revision(): number {
    return performance.now() - this.#triedAt >= SECOND ? ++this.#revision : this.#revision
  }

  isBlocked(name: string): boolean {
    return this.#all.pins.get(name)?.blocked ?? false
  }

  decide<T>(rule: Rule<T>): Promise<T> {
    return this.#turn.take(async () => {
      await this.#refresh()
      let verdict = this.#ask(rule)
      const change = async (values: Values) => {
        await this.#load(values)
        verdict = this.#ask(rule)
        if (verdict.changes.length) await this.#save(values, verdict.changes)
      }
      if (verdict.changes.length)
        await withStorage(this.storage, this.life, change).catch((e) => Promise.reject(verdict.refusal ?? e))
      if (verdict.refusal) throw verdict.refusal
      return verdict.value as T
    })
  }

  sync(): Promise<void> {
    return this.#turn.take(ignore)
  }

  #ask<T>(rule: Rule<T>) {
    this.#all.knownOnly = this.knownOnly || this.#saved.head.knownOnly
    return askRule(this.#all, rule)
  }

  /** Loads what has changed, at most once a second. */
  async #refresh(): Promise<void> {
    if (performance.now() - this.#triedAt >= SECOND) {
      await withStorage(this.storage, this.life, (values) => this.#load(values)).catch((e) => {
        if (!this.#failure && this.#loadedAt > 0) this.emit('warning', e)
        this.#failure = e
      })
      this.#triedAt = performance.now()
    }
    const passing = this.#failure instanceof StorageFailed && performance.now() - this.#loadedAt < STALE_FOR
    if (this.#failure && !passing) throw this.#failure
  }

  async #load(values: Values): Promise<void> {
    const { value, version } = await values.load(HEAD)
    try {
      await this.#follow(values, parseHead(value), version)
    } catch (cause) {
      if (cause instanceof SealMQError || cause instanceof Conflict) throw cause
      this.#undo()
      const hint = 'Restore it from a copy. If you delete it, all pins are lost and every identity is treated as new'
      throw new SealMQError('bad_seal', `the value "${HEAD}" in the storage`, { cause, hint })
    }
    this.#loadedAt = performance.now()
    this.#failure = undefined
  }

  /** Brings the pins in memory up to a head. */
  async #follow(values: Values, head: Head, version: string): Promise<void> {
    const { hash, entries, knownOnly } = this.#saved.head
    const next = { ...this.#saved, head, version }
    if (head.hash.equals(hash) && head.entries.subarray(0, entries.length).equals(entries)) {
      readAppended(this.#all, head.entries.subarray(entries.length))
      if (head.entries.length > entries.length || head.knownOnly !== knownOnly) this.#revision++
    } else {
      const base = isZero(head.hash) ? { value: EMPTY, version: '' } : await values.load(baseName(head))
      if (!isZero(head.hash) && !sha256(base.value).equals(head.hash)) {
        if ((await values.load(HEAD)).version !== version) throw new Conflict() // there is a newer base by now
        throw new Error(`${baseName(head)} is missing or damaged`)
      }
      this.#all = parsePins(Object.assign(next, { base: base.value, baseVersion: base.version }))
      this.#revision++
    }
    this.#saved = next
  }

  /** Goes back to what was loaded or saved last. */
  #undo(): void {
    this.#all = parsePins(this.#saved)
    this.#revision++
  }

  async #save(values: Values, changes: Change[]): Promise<void> {
    const before = this.#saved
    const appended = applyChanges(this.#all, changes)
    const next = { ...before, head: { ...before.head, entries: Buffer.concat([before.head.entries, ...appended]) } }
    const whole = appended.length < changes.length || next.head.entries.length > ENTRIES_MAX
    this.#revision++
    try {
      if (whole) {
        next.base = formatBase(this.#all)
        Object.assign(next.head, { hash: sha256(next.base), entries: EMPTY })
        next.baseVersion = await values.save(baseName(next.head), next.base, '')
      }
      next.version = await values.save(HEAD, formatHead(next.head), before.version)
    } catch (e) {
      this.#undo()
      if (whole && e instanceof Conflict) await dropBase(values, next) // after another error, the head may be saved
      throw e
    }
    this.#saved = next
    if (whole) await dropBase(values, before)
  }
}

/** Deletes a base unless the head names it: a storage that repeats requests may conflict with its own success. */
async function dropBase(values: Values, { head, base, baseVersion }: Saved): Promise<void> {
  try {
    if (base.length && !parseHead((await values.load(HEAD)).value).hash.equals(head.hash))
      await values.save(baseName(head), EMPTY, baseVersion)
  } catch {
    // A base that stays only takes space.
  }
}
