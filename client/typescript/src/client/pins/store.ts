// Keeps the pins in step with their files, which other processes change too.
import { appendFileSync } from 'node:fs'
import { join } from 'node:path'
import { PINS_FILE_MAX, SEEN_MAX } from '../../internal/limits.js'
import { SECOND } from '../../internal/time.js'
import { asError, SealMQError } from '../error.js'
import { isReadOnly, readIfThere, replace, stamp } from '../files/disk.js'
import { Locked, PATIENCE, retryLocked, tryLock } from '../files/lock.js'
import { ignore, Turn } from '../wait.js'
import { learnPin, listPins, NO_KEY } from './combine.js'
import { formatPins, formatSeen, readAppended, readPins, readSeen } from './format.js'
import { markAllOlder } from './marks.js'
import { isLearned, MARK, type Pin, Pinned } from './state.js'

/** Up to so many pins, each new one replaces the files. Later ones are appended, and folded in after a while. */
const FEW_PINS = 16

/** An entry to append to pins.seen, or a change after which both files must be replaced. */
export type Change = Buffer | ((all: Pinned) => unknown)

/** Changes nothing itself, but adds to `changes`. They are made even if it throws. It may be asked twice. */
export type Rule<T> = (all: Pinned, changes: Change[]) => T

/** Where a client keeps its pins. */
export interface PinStore {
  /** Stays the same for as long as what was decided holds. */
  readonly revision: number
  /** Asks a rule, and returns its answer once its changes are stored. `patience` limits the wait for a lock. */
  decide<T>(rule: Rule<T>, patience?: number): Promise<T>
  /** Whether a name is blocked. It answers at once, so it does not load the pins from a storage. */
  isBlocked(name: string): boolean
  /** Resolves when all pins are stored for good. */
  sync(): Promise<void>
}

export function askRule<T>(all: Pinned, rule: Rule<T>): { changes: Change[]; value?: T; refusal?: unknown } {
  const changes: Change[] = []
  try {
    return { changes, value: rule(all, changes) }
  } catch (refusal) {
    return { changes, refusal }
  }
}

/** Makes changes in memory, and returns those that are entries. */
export function applyChanges(all: Pinned, changes: Change[]): Buffer[] {
  for (const change of changes) {
    if (typeof change === 'function') change(all)
    else readAppended(all, change)
  }
  return changes.filter((change) => typeof change !== 'function')
}

/** Marks all pins as older than the organisation that a renewed certificate is about to bring. */
export function noteArrival(all: Pinned, changes: Change[]): void {
  const unmarked = listPins(all).filter((pin) => !(pin.marks & MARK.older))
  for (const pin of unmarked) {
    // The credentials cannot take the mark, so the host keeps it for them.
    if (!all.pins.has(pin.name) && !(pin.marks & MARK.added) && pin.key !== NO_KEY) changes.push(learnPin(all, pin))
  }
  const hasOwner = [...all.owners.values()].some(({ origin }) => isLearned(origin) && !(origin.marks & MARK.older))
  if (unmarked.length || hasOwner) changes.push(markAllOlder)
}

/** Repeats entries on pins that were loaded again. They must not undo a person's later decision, such as a block. */
function restoreUnwritten(all: Pinned, entries: Buffer[]): void {
  const isDecided = (pin: Pin) => pin.blocked || pin.accepted || pin.distrusted.length || pin.marks & MARK.added
  const decided = structuredClone([...all.pins.values()].filter(isDecided))
  const chosen = [...all.owners].filter(([, o]) => !isLearned(o.origin)).map(([box, o]) => [box, { ...o }] as const)
  for (const entry of entries) readAppended(all, entry)
  for (const pin of decided) all.pins.set(pin.name, pin)
  for (const [mailbox, owner] of chosen) {
    if (all.owners.get(mailbox)?.origin === owner.origin) continue
    all.setOwner(mailbox, owner.name)
    all.owners.set(mailbox, owner)
  }
}

export class Pins implements PinStore {
  readonly #toml: string
  readonly #seen: string
  readonly #known: string
  readonly #turn = new Turn()
  #all = new Pinned()
  #stamp = ''
  #revision = 0
  #lookedAt = 0
  #appendable = false
  #appended = false
  #folding?: NodeJS.Timeout
  /** Set once the files have proved to be read-only: what would have been appended. */
  #unwritten?: Buffer[]
  #sawArrival = false

  constructor(
    dir: string,
    readonly knownOnly: boolean,
    readonly life: AbortSignal,
  ) {
    this.#toml = join(dir, 'pins.toml')
    this.#seen = join(dir, 'pins.seen')
    this.#known = join(dir, 'pins.known')
    this.#refresh()
  }

  get revision(): number {
    this.#refreshIfDue()
    return this.#revision
  }

  isBlocked(name: string): boolean {
    this.#refreshIfDue()
    return this.#all.pins.get(name)?.blocked ?? false
  }

  /** It looks at the files once a second. */
  #refreshIfDue(): void {
    if (performance.now() - this.#lookedAt < SECOND || this.#turn.busy) return
    this.#lookedAt = performance.now()
    try {
      this.#refresh()
    } catch {
      this.#revision++ // the next decision reports it
    }
  }

  decide<T>(rule: Rule<T>, patience?: number): Promise<T> {
    const attempt = async () => {
      let verdict = this.#ask(rule)
      try {
        if (verdict.changes.length && !this.#unwritten)
          await this.#locked(() => this.#write((verdict = this.#ask(rule)).changes))
      } catch (e) {
        if (e instanceof Locked) throw e
        this.#stamp = ''
        if (!isReadOnly(e)) throw verdict.refusal ?? asError(e, 'config', 'the pins cannot be written')
        this.#unwritten = []
        verdict = this.#ask(rule)
      }
      this.#unwritten?.push(...this.#apply(verdict.changes))
      if (verdict.refusal) throw verdict.refusal
      return verdict.value as T
    }
    return retryLocked(this.#turn, this.life, attempt, patience)
  }

  /** Puts what was appended safely on the disk, where older programs find it too. */
  async sync(): Promise<void> {
    const attempt = async () => {
      clearTimeout(this.#folding)
      this.#folding = undefined
      if (!this.#appended) return
      await this.#locked(() => {
        this.#refresh()
        this.#replace()
      })
    }
    try {
      await retryLocked(this.#turn, this.life, attempt, PATIENCE.optional)
    } catch (e) {
      if (e instanceof Locked) return // Appended pins are not lost.
      this.#appended = false // The next new pin tries again.
      throw e
    }
  }

  #ask<T>(rule: Rule<T>) {
    this.#refresh()
    return askRule(this.#all, rule)
  }

  #locked(change: () => void): Promise<void> {
    return tryLock(`${this.#toml}.lock`, this.life, change)
  }

  #apply(changes: Change[]): Buffer[] {
    this.#revision += changes.length
    this.#sawArrival ||= changes.includes(markAllOlder)
    return applyChanges(this.#all, changes)
  }

  #write(changes: Change[]): void {
    if (!changes.length) return // another process was first
    const entries = this.#apply(changes)
    const pins = this.#all.pins.size + this.#all.owners.size
    if (entries.length < changes.length || pins <= FEW_PINS || !this.#appendable) {
      this.#replace()
      return
    }
    this.#appended = true
    appendFileSync(this.#seen, Buffer.concat(entries), { mode: 0o600 })
    this.#stamp = this.#stampNow()
    this.#folding ??= setTimeout(() => this.sync().catch(ignore), SECOND + pins / 2).unref()
  }

  /** pins.toml is written first and read last: so nobody misses a pin on its way from one file to the other. */
  #replace(): void {
    const toml = Buffer.from(formatPins(this.#all))
    if (toml.length > PINS_FILE_MAX) throw new Error(`${this.#toml} would be too large: remove some pins`)
    replace(this.#toml, toml)
    replace(this.#seen, formatSeen(this.#all))
    this.#stamp = this.#stampNow()
    this.#appendable = true
    this.#appended = false
  }

  #stampNow(): string {
    return [this.#seen, this.#toml, this.#known].map(stamp).join()
  }

  #refresh(): void {
    try {
      const now = this.#stampNow()
      if (now === this.#stamp) return
      this.#all = this.#load()
      this.#stamp = now
      this.#revision++
    } catch (e) {
      throw asError(e, 'config', 'the pins cannot be read')
    }
  }

  #load(): Pinned {
    const all = new Pinned()
    const [seen, toml] = [readIfThere(this.#seen, SEEN_MAX), readIfThere(this.#toml, PINS_FILE_MAX)]
    if (toml) readPins(all, this.#toml, toml)
    try {
      this.#appendable = seen !== undefined && readSeen(all, seen)
    } catch (cause) {
      const hint =
        'Restore the file, or delete it. Without it, keys and owners stay pinned, but principals, blocks and the ' +
        'newest key records are lost, and you must repeat each sealmq trust add'
      throw new SealMQError('bad_seal', this.#seen, { cause, hint })
    }
    if (this.#unwritten && this.#sawArrival) markAllOlder(all)
    if (this.#unwritten) restoreUnwritten(all, this.#unwritten)
    all.knownOnly = this.knownOnly || stamp(this.#known) !== ''
    return all
  }
}
