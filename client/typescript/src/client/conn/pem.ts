// Where a certificate or a private key comes from: a file, or the program.
import { readFileSync } from 'node:fs'
import { usual } from '../error.js'
import { readSecret, stamp } from '../files/disk.js'

/** Text in PEM format, or a function that returns the current text. It is called often, so it must be quick. */
export type PemValue = string | Uint8Array | (() => string | Uint8Array)

export interface Pem {
  /** What errors call it. */
  name: string
  path?: string
  /** A text that changes whenever the content does. */
  stamp(): string
  read(): string
}

export const pemFile = (path: string, secret = false): Pem => ({
  name: path,
  path,
  stamp: () => stamp(path),
  read: () => (secret ? readSecret(path) : readFileSync(path)).toString(),
})

export function pemOption(name: string, value: PemValue): Pem {
  const check = (text: unknown): string => {
    if (typeof text === 'string' || text instanceof Uint8Array) return Buffer.from(text).toString()
    throw usual('bad_request', `the option ${name} must be PEM text, or a function that returns it without a promise`)
  }
  const fixed = typeof value === 'function' ? undefined : check(value)
  const read = () => fixed ?? check((value as () => unknown)())
  return { name: `in the option ${name}`, stamp: read, read }
}
