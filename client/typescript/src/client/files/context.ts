// context.toml, and the identity that it names.
import { readFileSync, realpathSync } from 'node:fs'
import { homedir } from 'node:os'
import { dirname, isAbsolute, join, resolve } from 'node:path'
import { Identity } from '../../envelope/index.js'
import { asError, SealMQError } from '../error.js'
import { readIfThere, readSecret, stamp } from './disk.js'
import { parseTOML } from './toml.js'

export interface Context {
  path: string
  cluster: string
  ca: string
  identity: string
  nodes: Map<string, string>
}

export const ADDRESS = /^(?:\[(.+)\]|([^:]*)):(\d{1,5})$/

/** The context that the command line would take. */
export function defaultContext(): string {
  const { SEALMQ_CONTEXT, XDG_CONFIG_HOME: config = '' } = process.env
  return SEALMQ_CONTEXT || join(isAbsolute(config) ? config : join(homedir(), '.config'), 'sealmq', 'context.toml')
}

export function readContext(path: string): Context {
  if (!stamp(path)) {
    const hint = 'Name one with the option context or with SEALMQ_CONTEXT. To try things out, run: sealmq dev'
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
  root.done()
  for (const t of tables) {
    if (t.path.join('.') !== 'nodes') t.fail(`unknown table ${t.path.join('.')}`)
    for (const node of t.values.keys())
      context.nodes.set(node, t.text(node, ADDRESS, 'an address of the form host:port'))
  }
  return context.nodes.size ? context : root.fail('no node is named')
}

/** The directory of the context's identity, or that of the name `as` beside it. */
export function identityDir(context: Context, as?: string): string {
  if (as !== undefined && !/^[^./\\][^/\\]*$/.test(as)) throw new Error(`"${as}" is not the name of an identity`)
  const dir = as ? join(dirname(context.identity), as) : context.identity
  if (!stamp(dir))
    throw new SealMQError('config', `there is no identity at ${dir}`, { hint: 'Make one with: sealmq id new NAME' })
  return dir
}

export async function readIdentity(dir: string, passphrase?: string | Uint8Array): Promise<Identity> {
  const [keyPath, formerPath] = [join(dir, 'identity.key'), join(dir, 'identity.former')]
  const ask = () => (passphrase === undefined ? givenPassphrase() : Buffer.from(passphrase))
  const identity = await Identity.open(readSecret(keyPath), ask).catch((e) => {
    throw asError(e, 'config', keyPath)
  })
  const former = readIfThere(formerPath)
  try {
    if (former) identity.readFormer(former)
  } catch (cause) {
    const hint = 'Copy it from another host, or delete it: then whoever knows only the old key has to accept this one'
    throw new SealMQError('bad_seal', formerPath, { cause, hint })
  }
  return identity
}

/** What an editor adds does not count: a byte order mark, and newlines at the end. */
function givenPassphrase(): Buffer {
  const path = process.env.SEALMQ_PASSPHRASE_FILE
  if (!path) {
    const hint = 'Let the environment variable SEALMQ_PASSPHRASE_FILE name a file that has it'
    throw new SealMQError('config', 'the identity is sealed under a passphrase', { hint })
  }
  const text = readSecret(path, 4096).toString('latin1')
  return Buffer.from(text.replace(/^\xef\xbb\xbf|[\r\n]+$/g, ''), 'latin1')
}
