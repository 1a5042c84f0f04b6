// context.toml, and the identity that it names.
import { readFileSync, realpathSync } from 'node:fs'
import { homedir } from 'node:os'
import { dirname, isAbsolute, join, resolve } from 'node:path'
import { Identity } from '../../envelope/index.js'
import { asError, SealMQError } from '../error.js'
import { readIfThere, readSecret, stamp } from './disk.js'
import { parseTOML } from './toml.js'

export interface Context {
  /** The three paths are empty if the program has described the cluster itself. */
  path: string
  cluster: string
  ca: string
  identity: string
  /** Addresses by node name. The address that stands for the whole cluster has the name `ANY_NODE`. */
  nodes: Map<string, string>
}

export const ANY_NODE = ''

export const ADDRESS = /^(?:\[(.+)\]|([^:]*)):(\d{1,5})$/
const AN_ADDRESS = 'an address of the form host:port'

/** The context that the command line would take. */
export function defaultContext(): string {
  const { SEALMQ_CONTEXT, XDG_CONFIG_HOME: config = '' } = process.env
  return SEALMQ_CONTEXT || join(isAbsolute(config) ? config : join(homedir(), '.config'), 'sealmq', 'context.toml')
}

export function readContext(path: string): Context {
  if (!stamp(path)) {
    const hint = 'Set the option context or SEALMQ_CONTEXT. To start a development cluster, run: sealmq dev'
    throw new SealMQError('config', `there is no context at ${path}`, { hint })
  }
  const [root, ...tables] = parseTOML(path, readFileSync(path))
  const beside = (key: string) =>
    resolve(dirname(realpathSync(path)), root.text(key, /^[^\t\n\r]+$/, 'a path, with / or \\\\ for \\'))
  root.version(1)
  root.text('name')
  const cluster = root.text('cluster', /^[0-9a-f]{32}$/, 'an id of 32 hexadecimal digits in lower case')
  const context: Context = {
    path: resolve(path),
    cluster,
    ca: beside('ca'),
    identity: beside('identity'),
    nodes: new Map(),
  }
  if (root.values.has('address')) context.nodes.set(ANY_NODE, root.text('address', ADDRESS, AN_ADDRESS))
  root.done()
  for (const t of tables) {
    if (t.path.join('.') !== 'nodes') t.fail(`unknown table ${t.path.join('.')}`)
    if (t.values.has(ANY_NODE)) t.fail('the name of a node is empty')
    for (const node of t.values.keys()) context.nodes.set(node, t.text(node, ADDRESS, AN_ADDRESS))
  }
  return context.nodes.size ? context : root.fail('the context lists no nodes')
}

/** The directory of the context's identity, or that of the name `as` beside it. */
export function identityDir(context: Context, as?: string): string {
  if (as !== undefined && !/^[^./\\][^/\\]*$/.test(as)) throw new Error(`"${as}" is not the name of an identity`)
  const dir = as ? join(dirname(context.identity), as) : context.identity
  if (!stamp(dir))
    throw new SealMQError('config', `there is no identity at ${dir}`, { hint: 'Create one with: sealmq id new NAME' })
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

/** What an editor adds does not count: a byte order mark, and newlines at the end. */
function givenPassphrase(): Buffer {
  const path = process.env.SEALMQ_PASSPHRASE_FILE
  if (!path) {
    const hint = 'Set SEALMQ_PASSPHRASE_FILE to the path of a file that contains the passphrase'
    throw new SealMQError('config', 'the identity is protected by a passphrase', { hint })
  }
  const text = readSecret(path, 4096).toString('latin1')
  return Buffer.from(text.replace(/^\xef\xbb\xbf|[\r\n]+$/g, ''), 'latin1')
}
