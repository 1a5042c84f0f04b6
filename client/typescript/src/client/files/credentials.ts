// The text of a credentials file, which has everything that one identity needs. No error quotes that text.
import { createHash } from 'node:crypto'
import { statSync } from 'node:fs'
import { join } from 'node:path'
import { EMPTY, Reader } from '../../internal/bytes.js'
import { textOf } from '../../internal/text.js'
import { SealMQError } from '../error.js'
import { isReadOnly, makeDir, readSecret, stamp } from './disk.js'

/** The parts of credentials. Each has the name and the format of a file of an identity's directory. */
export type Parts = ReadonlyMap<string, Buffer>

/** Stands for the text in the environment wherever a path is expected. */
export const IN_VARIABLE = '$SEALMQ_CREDENTIALS'

const BEGIN = '-----BEGIN SEALMQ CREDENTIALS-----'
const END = '-----END SEALMQ CREDENTIALS-----'
const VERSION = 1
const MAX_BYTES = 1 << 20
const DIGEST_BYTES = 32

/** Whether a text is meant as credentials, even if one of its ends is cut off. */
export const isCredentials = (text: string): boolean =>
  /SEALMQ CREDENTIALS-|-BEGIN SEALMQ C|# SealMQ credentials\. Pass/.test(text)

/** Ignores white space, escaped line breaks and whatever surrounds the credentials. Errors call the text `label`. */
export function parseCredentials(label: string, text: string): Parts {
  const refusal = (why: string) => new SealMQError('config', `${label}: ${why}`)
  const damaged = 'the credentials are damaged: a part of the text is cut out or changed'
  if (text.length > MAX_BYTES) throw refusal(`credentials cannot be larger than ${MAX_BYTES} bytes`)
  if (label === IN_VARIABLE && !isCredentials(text))
    throw refusal('it must have the text of a credentials file. Put the path of a file into $SEALMQ_CONTEXT instead')
  const [, rest, another] = text.split(BEGIN)
  if (rest === undefined)
    throw refusal('the line BEGIN SEALMQ CREDENTIALS is missing: the text is cut off, or is not that of credentials')
  if (!rest.includes(END)) throw refusal('the credentials are cut off: the line END SEALMQ CREDENTIALS is missing')
  if (another !== undefined) throw refusal('there are several credentials in one text')
  const encoded = rest.split(END)[0].replace(/\s|\\[nr]/g, '')
  const bytes = Buffer.from(encoded, 'base64')
  const r = new Reader(bytes.subarray(0, -DIGEST_BYTES))
  const intact = createHash('sha256').update(r.bytes).digest().equals(bytes.subarray(-DIGEST_BYTES))
  if (!intact || !r.left || bytes.toString('base64') !== encoded) throw refusal(damaged)
  const version = r.u8()
  if (version !== VERSION) throw refusal(`the credentials have format version ${version}, which needs a newer client`)
  const parts = new Map<string, Buffer>()
  for (let last = ''; r.left;) {
    const name = r.bytes8().toString('latin1')
    if (name <= last) throw refusal(damaged)
    parts.set(name, r.take(r.count(MAX_BYTES)))
    last = name
  }
  return parts
}

export function checkComplete(label: string, parts: Parts): void {
  const hint = 'Repeat sealmq service add, or run: sealmq service update FILE --from ANSWER'
  if (!parts.has('identity.key') || !parts.has('client.key'))
    throw new SealMQError('config', `${label} is the answer to a request, and has no private keys`, { hint })
  if (!['context.toml', 'client-ca.crt', 'client.crt'].every((name) => parts.has(name)))
    throw new SealMQError('config', `${label}: the credentials have no certificate yet`, { hint })
}

/** Returns one of the parts that `checkComplete` requires. */
export const partOf = (parts: Parts, name: string): Buffer => parts.get(name) ?? EMPTY

export const readCredentialsText = (path: string): string => textOf(path, readSecret(path, MAX_BYTES))

/**
 * Returns the directory in which a client keeps what it learns, so that it remembers replaced keys and owners after a
 * restart. With `create`, the directory is made where that is possible.
 */
export function openStateDir(path: string, create: boolean): string | undefined {
  if (!path) return undefined
  const dir = `${path}.state`
  try {
    if (create) makeDir(dir)
  } catch {
    // Signed names protect a client that can save nothing.
  }
  try {
    if (!statSync(dir, { throwIfNoEntry: false })?.isDirectory()) return undefined
    stamp(join(dir, 'pins.toml')) // This throws if the directory is another user's.
    return dir
  } catch (e) {
    if (!isReadOnly(e)) throw e
    return undefined
  }
}
