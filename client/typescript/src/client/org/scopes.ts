// Other organisations, each of which is the authority for a scope of names: orgs.toml and the option `organisations`.
import { join } from 'node:path'
import { checkKey } from '../../envelope/suite.js'
import { isZero, unhex } from '../../internal/bytes.js'
import { isPattern, matches } from '../../wire/index.js'
import { only } from '../error.js'
import { readBytes } from '../files/disk.js'
import { parseTOML } from '../files/toml.js'

/**
 * Makes an organisation the only authority for a scope of names. The client refuses senders and mailbox owners in that
 * scope unless the organisation has signed their names, and sends to mailboxes in that scope only if the organisation
 * has signed the owner's title. The organisation's signature counts for nothing outside its scopes.
 */
export interface Organisation {
  /** The scope: one name, or a prefix followed by `>`, such as `acme.>`. The longest matching scope applies. */
  names: string
  /** The organisation's key in hexadecimal, as `sealmq org show --key` prints it. */
  key: string
  /** When the scope was added. A message that was stored earlier also opens if its sender is only pinned. */
  since?: Date
}

export interface Scope {
  names: string
  key: string
  since: number
}

const KEY = /^[0-9a-f]{64}$/i
const TIME = /^\d{4}-\d\d-\d\dT[\d:.]+(Z|[+-]\d\d:\d\d)$/

function isKey(key: unknown): boolean {
  try {
    return typeof key === 'string' && KEY.test(key) && !isZero(checkKey(unhex(key)))
  } catch {
    return false
  }
}

function checkScope({ names, key, since = new Date(0) }: Organisation, earlier: Scope[]): Scope {
  if (typeof names !== 'string' || !isPattern(names) || names.includes('*')) {
    const shown = JSON.stringify(String(names).slice(0, 80))
    throw new Error(`the scope ${shown} must be a name, or a prefix followed by >, such as acme.>`)
  }
  if (!isKey(key)) throw new Error(`the key for the scope ${names} is not the key of an organisation`)
  if (earlier.some((other) => other.names === names)) throw new Error(`the scope ${names} has two organisations`)
  if (!(since instanceof Date) || Number.isNaN(since.getTime()))
    throw new Error(`since of the scope ${names} must be a valid date`)
  return { names, key: key.toLowerCase(), since: since.getTime() }
}

/** Checks and copies the option `organisations`. */
export function checkScopes(given: readonly Organisation[]): Scope[] {
  if (!Array.isArray(given)) throw new Error('the option organisations must be an array')
  const all: Scope[] = []
  for (const organisation of given) {
    only(organisation, ['names', 'key', 'since'])
    all.push(checkScope(organisation, all))
  }
  return all
}

/** Reads the scopes that `sealmq trust org add` has saved in the directory of an identity. */
export function readScopes(dir: string): Scope[] {
  const path = join(dir, 'orgs.toml')
  let bytes: Buffer
  try {
    bytes = readBytes(path) // it has only public keys, so others may read it
  } catch (e) {
    if ((e as NodeJS.ErrnoException).code === 'ENOENT') return []
    throw e
  }
  return parseScopes(path, bytes)
}

export function parseScopes(path: string, bytes: Buffer): Scope[] {
  const root = parseTOML(path, bytes)
  root.version(1)
  const scopes = root.table('names')
  root.done()
  const all: Scope[] = []
  for (const [names, t] of scopes.tables()) {
    const key = t.text('key', KEY, '64 hexadecimal digits')
    const since = new Date(t.text('since', TIME, 'a time such as 2027-01-31T18:00:00Z'))
    t.done()
    try {
      all.push(checkScope({ names, key, since }, all))
    } catch (e) {
      t.fail((e as Error).message)
    }
  }
  return all
}

/** Returns the longest scope that contains a name. */
export const scopeOf = (all: readonly Scope[], name: string): Scope | undefined =>
  all.find((scope) => scope.names === name) ??
  all.filter((scope) => matches(scope.names, name)).sort((a, b) => b.names.length - a.names.length)[0]
