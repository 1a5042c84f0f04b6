// Lays the pins in a credentials file over those of the host, which gets all that the client learns.
import type { Parts } from '../files/credentials.js'
import { readPins, readSeen } from './format.js'
import { Pinned } from './state.js'
import { applyChanges, askRule, type PinStore, type Rule } from './store.js'

function pinsIn(parts: Parts): Pinned {
  const [all, toml, seen] = [new Pinned(), parts.get('pins.toml'), parts.get('pins.seen')]
  if (toml) readPins(all, 'pins.toml', toml)
  if (seen) readSeen(all, seen)
  all.knownOnly = parts.has('pins.known')
  return all
}

/** The pins of a host without a state directory. They last as long as the process. */
export class UnsavedPins implements PinStore {
  revision = 0
  readonly #all = new Pinned()

  constructor(knownOnly: boolean) {
    this.#all.knownOnly = knownOnly
  }

  /** Forgets what a person has removed or accepted in the credentials, because no command can reach these pins. */
  forgetRevised(before: Pinned, next: Pinned): void {
    const all = this.#all
    for (const name of all.pins.keys()) {
      const [was, is] = [before.pins.get(name), next.pins.get(name)]
      if (is ? is.accepted > (was?.accepted ?? 0) : was) all.pins.delete(name)
    }
    for (const mailbox of all.owners.keys()) {
      if (before.owners.get(mailbox)?.name !== next.owners.get(mailbox)?.name) all.setOwner(mailbox, '')
    }
  }

  isBlocked(name: string): boolean {
    return this.#all.pins.get(name)?.blocked ?? false
  }

  async decide<T>(rule: Rule<T>): Promise<T> {
    const { changes, value, refusal } = askRule(this.#all, rule)
    applyChanges(this.#all, changes)
    this.revision += changes.length
    if (refusal) throw refusal
    return value as T
  }

  async sync(): Promise<void> {}
}

export class CarriedPins implements PinStore {
  readonly #host: PinStore
  #file: Pinned
  #versions = 0

  constructor(parts: Parts, host: PinStore) {
    this.#file = pinsIn(parts)
    this.#host = host
  }

  get revision(): number {
    return this.#versions + this.#host.revision
  }

  isBlocked(name: string): boolean {
    return this.#file.pins.get(name)?.blocked || this.#host.isBlocked(name)
  }

  /** Puts the pins of replaced credentials into use. If they are damaged, nothing changes. */
  follow(parts: Parts): void {
    const next = pinsIn(parts)
    if (this.#host instanceof UnsavedPins) this.#host.forgetRevised(this.#file, next)
    this.#file = next
    this.#versions++
  }

  decide<T>(rule: Rule<T>, patience?: number): Promise<T> {
    return this.#host.decide((all, changes) => {
      all.file = this.#file
      return rule(all, changes)
    }, patience)
  }

  sync(): Promise<void> {
    return this.#host.sync()
  }
}
