// context.toml, and the identity that it names.
import { existsSync, lstatSync, readlinkSync, realpathSync } from 'node:fs'
import { homedir } from 'node:os'
import { dirname, isAbsolute, join, resolve } from 'node:path'
import { Identity } from '../../envelope/index.js'
import { PASSPHRASE_MAX } from '../../internal/limits.js'
import { textOf } from '../../internal/text.js'
import { asError, SealMQError } from '../error.js'
import {
  checkComplete,
  IN_VARIABLE,
  isCredentials,
  type Parts,
  parseCredentials,
  partOf,
  readCredentialsText,
} from './credentials.js'
import { readBytes, readIfThere, readSecret, stamp } from './disk.js'
import { isSecret, mayBeSecret } from './misplaced.js'
import { parseTOML } from './toml.js'

export interface Context {
  /** The three paths are empty if the program has described the cluster itself. */
  path: string
  cluster: string
  ca: string
  identity: string
  /** Addresses by node name. The address that stands for the whole cluster has the name `ANY_NODE`. */
  nodes: Map<string, string>
  /** The parts of credentials, which replace `ca` and `identity`. */
  parts?: Parts
}

export const ANY_NODE = ''

export const ADDRESS = /^(?:\[(.+)\]|([^:]*)):(\d{1,5})$/
const MAX_LINKS = 40
const AN_ADDRESS = 'an address of the form host:port'

/** The context that the command line would take. */
export function defaultContext(): string {
  if (process.env.SEALMQ_CREDENTIALS) return IN_VARIABLE
  const { SEALMQ_CONTEXT, XDG_CONFIG_HOME: config = '' } = process.env
  return SEALMQ_CONTEXT || join(isAbsolute(config) ? config : join(homedir(), '.config'), 'sealmq', 'context.toml')
}

export function readContext(path: string): Context {
  if (path === IN_VARIABLE) return contextInCredentials(path, process.env.SEALMQ_CREDENTIALS ?? '')
  if (isCredentials(path)) {
    const hint = 'Pass that text as the option credentialsText, or in SEALMQ_CREDENTIALS'
    throw new SealMQError('config', 'got the text of credentials in place of a path', { hint })
  }
  if (mayBeSecret(path)) {
    const hint = 'Pass the path of an existing file. Credentials in base64 must be decoded, as for credentialsText'
    throw new SealMQError('config', 'got what looks like a secret in place of a path', { hint })
  }
  if (!stamp(path)) {
    const hint = 'Set the option context or SEALMQ_CONTEXT. To start a development cluster, run: sealmq dev'
    throw new SealMQError('config', `there is no context at ${path}`, { hint })
  }
  const bytes = readBytes(path)
  const context = isCredentials(textOf(path, bytes))
    ? contextInCredentials(path, readCredentialsText(path))
    : parseContext(path, bytes, (named) => resolveBeside(path, named))
  return { ...context, path: resolve(path) }
}

/** `label` is what errors call the text. */
export function contextInCredentials(label: string, text: string): Context {
  const parts = parseCredentials(label, text)
  checkComplete(label, parts)
  return { ...parseContext(label, partOf(parts, 'context.toml'), () => ''), parts }
}

/**
 * A path in a context starts from the real file's directory. But a link to a directory can move, as when Kubernetes
 * updates a Secret, so the result keeps such links if it can.
 */
function resolveBeside(context: string, named: string): string {
  if (isSecret(named)) throw new SealMQError('config', `${context} has the content of a file in place of a path`)
  const real = resolve(dirname(realpathSync(context)), named)
  let file = context
  try {
    for (let i = 0; i < MAX_LINKS && lstatSync(file).isSymbolicLink(); i++)
      file = resolve(dirname(file), readlinkSync(file))
    const linked = resolve(dirname(file), named)
    return realpathSync(linked) === realpathSync(real) ? linked : real
  } catch {
    return real
  }
}

function parseContext(label: string, bytes: Buffer, locate: (named: string) => string): Context {
  const root = parseTOML(label, bytes)
  const beside = (key: string) => locate(root.text(key, /^\P{Cc}+$/u, 'a path, with / or \\\\ for \\'))
  root.version(1)
  root.text('name')
  const cluster = root.text('cluster', /^[0-9a-f]{32}$/, 'an id of 32 hexadecimal digits in lower case')
  const context: Context = { path: '', cluster, ca: beside('ca'), identity: beside('identity'), nodes: new Map() }
  if (root.values.has('address')) context.nodes.set(ANY_NODE, root.text('address', ADDRESS, AN_ADDRESS))
  const nodes = root.table('nodes')
  root.done()
  if (nodes.values.has(ANY_NODE)) nodes.fail('the name of a node is empty')
  for (const node of nodes.values.keys()) context.nodes.set(node, nodes.text(node, ADDRESS, AN_ADDRESS))
  return context.nodes.size ? context : root.fail('the context lists no nodes')
}

/** The directory of the context's identity, or that of the name `as` beside it. */
export function identityDir(context: Context, as?: string): string {
  if (as !== undefined && !/^[^./\\][^/\\]*$/.test(as)) throw new Error(`"${as}" is not the name of an identity`)
  const dir = as ? join(dirname(context.identity), as) : context.identity
  if (!stamp(dir))
    throw new SealMQError('config', `there is no identity at ${dir}`, { hint: 'Pass the credentials file of the ' +
      'service as the context. To add a service: sealmq service add NAME --out FILE' })
  return dir
}

export async function readIdentity(dir: string, passphrase?: string | Uint8Array): Promise<Identity> {
  const [keyPath, formerPath] = [join(dir, 'identity.key'), join(dir, 'identity.former')]
  const identity = await Identity.open(readSecret(keyPath), passphraseOf(passphrase)).catch((e) => {
    throw asError(e, 'config', keyPath)
  })
  const former = readIfThere(formerPath)
  try {
    if (former) identity.readFormer(former)
  } catch (cause) {
    const hint =
      'Copy the file from another host, or delete it. Partners that know only the old key must then accept this one'
    throw new SealMQError('bad_seal', formerPath, { cause, hint })
  }
  return identity
}

/** Returns the function that supplies the passphrase of an identity that has one. */
export const passphraseOf = (passphrase?: string | Uint8Array) => (): Buffer =>
  passphrase === undefined ? givenPassphrase() : Buffer.from(passphrase)

/** Returns the bytes of the file, from which `Identity.open` takes the passphrase. */
function givenPassphrase(): Buffer {
  const path = process.env.SEALMQ_PASSPHRASE_FILE
  if (!path) {
    const hint = 'Set SEALMQ_PASSPHRASE_FILE to the path of a file that contains the passphrase'
    throw new SealMQError('config', 'the identity is protected by a passphrase', { hint })
  }
  if (!existsSync(path)) {
    const hint = 'Set it to the path of a file, and not to the passphrase' // Nothing tells one from the other.
    throw new SealMQError('config', 'cannot find the file that SEALMQ_PASSPHRASE_FILE names', { hint })
  }
  return readSecret(path, PASSPHRASE_MAX)
}
