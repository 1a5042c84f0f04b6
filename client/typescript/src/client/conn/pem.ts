// Where a certificate or a private key comes from: a file, or the program.
import { textOf } from '../../internal/text.js'
import { usual } from '../error.js'
import { readBytes, readSecret, stamp } from '../files/disk.js'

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
  read: () => textOf(path, secret ? readSecret(path) : readBytes(path)),
})

export function pemOption(name: string, value: PemValue): Pem {
  const check = (text: unknown): string => {
    if (typeof text === 'string' || text instanceof Uint8Array) return textOf(`the option ${name}`, Buffer.from(text))
    throw usual('bad_request', `the option ${name} must be PEM text, or a function that returns it without a promise`)
  }
  const fixed = typeof value === 'function' ? undefined : check(value)
  const read = () => fixed ?? check((value as () => unknown)())
  return { name: `in the option ${name}`, stamp: read, read }
}
