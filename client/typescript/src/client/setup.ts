// The options of `connect`, and the parts of a client that follow from them. Nothing here contacts a node.
import { randomBytes } from 'node:crypto'
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { Identity } from '../envelope/index.js'
import { hex } from '../internal/bytes.js'
import { Credentials } from './conn/credentials.js'
import { Nodes } from './conn/nodes.js'
import { type Pem, type PemValue, pemFile, pemOption } from './conn/pem.js'
import { CALL_OPTIONS, type CallOptions, deadlineOf } from './conn/retry.js'
import { Routes } from './conn/routes.js'
import { describeSoftware } from './conn/software.js'
import type { Core } from './core.js'
import { asError, checkFlag, only, ranOut, SealMQError, usual } from './error.js'
import type { Emit } from './events.js'
import {
  ADDRESS,
  ANY_NODE,
  type Context,
  contextInCredentials,
  defaultContext,
  identityDir,
  passphraseOf,
  readContext,
  readIdentity,
} from './files/context.js'
import { openStateDir, partOf } from './files/credentials.js'
import { readIfThere, stamp } from './files/disk.js'
import { SavedNodes } from './files/nodes.js'
import { StoredKeys } from './keys/storage.js'
import { KeyStore } from './keys/store.js'
import { finishSwitch } from './keys/takeover.js'
import { Directory } from './org/directory.js'
import { checkScopes, type Organisation, readScopes } from './org/scopes.js'
import { CarriedPins, UnsavedPins } from './pins/carried.js'
import { StoredPins } from './pins/storage.js'
import { noteArrival, Pins } from './pins/store.js'
import { Recent } from './recent.js'
import { CredentialsSource, openKey } from './reload.js'
import { checkStorage, memoryStorage, type Storage } from './storage.js'
import { claimOf, Succession } from './succession.js'
import { guardTracer, type Tracer } from './tracer.js'
import { Flights, within } from './wait.js'

export interface ConnectOptions extends CallOptions {
  /**
   * The path of a credentials file or of context.toml. The client follows a credentials file when it is replaced.
   * Defaults to the text in `$SEALMQ_CREDENTIALS`, then `$SEALMQ_CONTEXT`, then `~/.config/sealmq/context.toml`.
   */
  context?: string
  /** The identity to use instead of the context's. This is the name of a directory next to the context's identity. */
  as?: string
  /** Describes the cluster in place of a context file. It requires `credentials`. */
  cluster?: ClusterAddress
  /** Replaces the identity's directory. Without `storage`, pins then last only as long as the process. */
  credentials?: IdentityFiles
  /** The text of a credentials file, in place of `context`. */
  credentialsText?: string
  /** Holds the pins and the private keys of mailboxes in place of the identity's directory. */
  storage?: Storage
  /** The identity's passphrase, if it has one. By default it is read from the file in `$SEALMQ_PASSPHRASE_FILE`. */
  passphrase?: string | Uint8Array
  /** Also refuses the signed senders and mailbox owners that are not pinned. */
  knownOnly?: boolean
  /**
   * Makes other organisations the authorities for their own names. Defaults to those of `sealmq trust org add`, which
   * are in orgs.toml. The client's own organisation is in its certificate.
   */
  organisations?: readonly Organisation[]
  /**
   * Makes `connect` resolve without waiting for a node, so that a service can start while the cluster is down. The
   * client connects in the background, and calls wait as they do during an outage. `health` reports the state.
   */
  lazy?: boolean
  /** The name and version of the program, such as `billing/1.4.2`, for `sealmq connection ls`. */
  name?: string
  /** Tells operators where the program runs. Defaults to `$SEALMQ_INSTANCE`, or else the host's name. */
  instance?: string
  /** Traces sends, receives and handlers. For OpenTelemetry, pass `openTelemetry()` of `sealmq/opentelemetry`. */
  tracer?: Tracer
  /** Keeps the client from printing failures, outages and warnings whose events have no listener. */
  quiet?: boolean
}

/** What a context file says about a cluster. It needs `nodes`, `address` or both. */
export interface ClusterAddress {
  /** The cluster's id: 32 hexadecimal digits. */
  id: string
  /** The certificates of the client CA. */
  ca: PemValue
  /** The `host:port` of nodes by their names. One that responds is enough to discover the others. */
  nodes?: Record<string, string>
  /** A `host:port` that stands for the whole cluster, such as a load balancer. */
  address?: string
}

/** The contents of the files in an identity's directory. */
export interface IdentityFiles {
  /** identity.key, which is binary. */
  identity: Uint8Array
  /** identity.former, which exists after `sealmq id rekey`. */
  former?: Uint8Array
  /** client.crt */
  certificate: PemValue
  /** client.key */
  key: PemValue
}

const NAMES = [
  'context',
  'as',
  'name',
  'instance',
  'cluster',
  'credentials',
  'credentialsText',
  'storage',
  'passphrase',
  'knownOnly',
  'organisations',
  'tracer',
  'quiet',
] as const

const ASKERS_KEPT = 16_384

/** Joins the arguments of `connect`. Array methods such as `map` pass an index as the second one, which is ignored. */
export function mergeOptions(first: ConnectOptions | string, more?: ConnectOptions): ConnectOptions {
  if (typeof more !== 'object' || !more) return typeof first === 'string' ? { context: first } : first
  if (typeof first !== 'string' || more.context !== undefined)
    throw usual('bad_request', 'connect takes a path and further options, or all options in one object')
  return { ...more, context: first }
}

export async function setUp(o: ConnectOptions, life: AbortSignal, emit: Emit): Promise<Core> {
  only(o, [...NAMES, 'lazy', ...CALL_OPTIONS])
  checkFlag('lazy', o.lazy)
  checkFlag('quiet', o.quiet)
  const [context, ca] = clusterOf(o)
  const software = describeSoftware(o)
  const tracer = guardTracer(o.tracer, emit, {
    clientId: `${software.instance}@${randomBytes(4).toString('hex')}`,
    server: context.nodes.get(ANY_NODE) ?? context.nodes.get([...context.nodes.keys()].sort()[0]),
  })
  const holder = await identityOf(o, context, ca)
  const { dir, credentials, identity, source } = holder
  const savedScopes = () => source?.readScopes() ?? (dir ? readScopes(dir) : [])
  const scopes = o.organisations !== undefined ? checkScopes(o.organisations) : savedScopes()
  const nodes = new Nodes(
    context,
    { cluster: context.cluster, credentials, software, signal: life },
    new SavedNodes(dir, context),
    emit,
  )
  const routes = new Routes(nodes)
  const self = claimOf(identity)
  const stores = await storesOf(o, holder, { life, emit })
  if (source) stores.pins = new CarriedPins(source.parts, stores.pins)
  credentials.beforeJoining = () => stores.pins.decide(noteArrival)
  const core: Core = {
    life,
    emit,
    nodes,
    identity,
    routes,
    self,
    directory: new Directory(life, routes, credentials, scopes, self, stores.pins),
    ...stores,
    askers: new Recent(ASKERS_KEPT),
    listings: new Flights(),
    tracer,
    openFormer: async (key) => {
      const yielded = core.succession?.yielded
      return yielded && hex(yielded.publicKey).startsWith(key) ? yielded : openSaved(o, holder, key)
    },
    listFormer: () => listSaved(holder, core.succession?.yielded),
  }
  const onSwitch = (former: Buffer) => void finishSwitch(core, former)
  if (source) core.succession = new Succession(core, onSwitch, await source.openPrepared(identity))
  core.succession?.watch()
  if (context.path) source?.watch(core, context.path)
  return core
}

function clusterOf(o: ConnectOptions): [Context, ca: Pem] {
  const text = o.credentialsText
  if (text !== undefined && (typeof text !== 'string' || (o.context ?? o.cluster ?? o.credentials) !== undefined))
    throw usual('bad_request', 'the option credentialsText is a string that replaces context, cluster and credentials')
  if (o.cluster === undefined) {
    const context =
      text === undefined ? readContext(o.context ?? defaultContext()) : contextInCredentials('credentialsText', text)
    const { parts, ca } = context
    return [context, parts ? pemOption('context', partOf(parts, 'client-ca.crt')) : pemFile(ca)]
  }
  if (o.context !== undefined) throw usual('bad_request', 'set either the option context or the option cluster')
  if (o.credentials === undefined) throw usual('bad_request', 'the option cluster requires the option credentials')
  only(o.cluster, ['id', 'ca', 'nodes', 'address'])
  const { id, ca, address, nodes = {} } = o.cluster
  if (typeof id !== 'string' || !/^[0-9a-f]{32}$/.test(id))
    throw usual('bad_request', 'the option cluster.id must be 32 hexadecimal digits in lower case')
  if (typeof nodes !== 'object' || !nodes || Symbol.iterator in nodes || ANY_NODE in nodes)
    throw usual('bad_request', "the option cluster.nodes must be an object such as { n1: 'host:port' }")
  const all = new Map(Object.entries(nodes))
  if (address !== undefined) all.set(ANY_NODE, address)
  if (!all.size || ![...all.values()].every((at) => typeof at === 'string' && ADDRESS.test(at)))
    throw usual('bad_request', 'the option cluster needs nodes or an address, each in the form host:port')
  return [{ path: '', cluster: id, ca: '', identity: '', nodes: all }, pemOption('cluster.ca', ca)]
}

interface Holder {
  /** The identity's directory, or the state directory of a credentials file. */
  dir?: string
  credentials: Credentials
  identity: Identity
  source?: CredentialsSource
}

/** Returns the beginnings of the keys that `openSaved` finds, and of the one that has given way to a prepared key. */
function listSaved({ source, dir }: Holder, yielded?: Identity): string[] {
  const names = source || !dir ? [...(source?.parts.keys() ?? [])] : readdirSync(dir)
  const saved = names.flatMap((name) => /^identity\.former-([0-9a-f]{16})\.key$/.exec(name)?.[1] ?? [])
  return yielded ? [hex(yielded.publicKey), ...saved] : saved
}

/** Opens a former key that `sealmq id rekey` has saved in the credentials or in the identity's directory. */
function openSaved(o: ConnectOptions, { source, dir }: Holder, key: string): Promise<Identity | undefined> {
  const name = `identity.former-${key.slice(0, 16)}.key`
  if (source || !dir) return openKey(source?.parts.get(name), o)
  return openKey(readIfThere(join(dir, name)), o)
}

async function holderOf(o: ConnectOptions, path: string, source: CredentialsSource): Promise<Holder> {
  const [credentials, identity] = [source.openCertificate(), await source.openIdentity()]
  if (o.as !== undefined && o.as !== identity.name)
    throw new SealMQError('config', `these are the credentials of "${identity.name}", not of "${o.as}"`)
  return { dir: openStateDir(path, o.storage === undefined), credentials, identity, source }
}

async function identityOf(o: ConnectOptions, context: Context, ca: Pem): Promise<Holder> {
  if (o.credentials === undefined && context.parts)
    return holderOf(o, context.path, new CredentialsSource(context.parts, o))
  if (o.credentials === undefined) {
    const dir = identityDir(context, o.as)
    return { dir, credentials: Credentials.inDirectory(ca, dir), identity: await readIdentity(dir, o.passphrase) }
  }
  if (o.as !== undefined) throw usual('bad_request', 'set either the option as or the option credentials')
  only(o.credentials, ['identity', 'former', 'certificate', 'key'])
  const { certificate, key, former } = o.credentials
  const bytes = (name: string, value: Uint8Array): Buffer => {
    if (value instanceof Uint8Array) return Buffer.from(value)
    const hint = "To keep it in a variable, encode it with base64, and pass Buffer.from(text, 'base64')"
    throw new SealMQError('bad_request', `the option credentials.${name} must be the bytes of its file`, { hint })
  }
  const [cert, secret] = [pemOption('credentials.certificate', certificate), pemOption('credentials.key', key)]
  const credentials = new Credentials(ca, cert, secret)
  const identity = await Identity.open(bytes('identity', o.credentials.identity), passphraseOf(o.passphrase)).catch(
    (e) => Promise.reject(asError(e, 'config', 'the option credentials.identity')),
  )
  try {
    if (former !== undefined) identity.readFormer(bytes('former', former))
  } catch (e) {
    throw asError(e, 'bad_seal', 'the option credentials.former')
  }
  return { credentials, identity }
}

async function storesOf(
  o: ConnectOptions,
  { dir, identity, source }: Holder,
  { life, emit }: Pick<Core, 'life' | 'emit'>,
): Promise<Pick<Core, 'pins' | 'keyStore'>> {
  const knownOnly = Boolean(o.knownOnly)
  if (o.storage !== undefined) {
    const pins = new StoredPins(checkStorage(o.storage), knownOnly, life, emit)
    // A lazy client starts during an outage of the storage too. Its calls then wait for the pins.
    const loaded = () => pins.decide(() => true)
    if (!o.lazy && !(await within(loaded(), deadlineOf(o) - performance.now(), o.signal)))
      throw ranOut(undefined, o.signal)
    return { pins, keyStore: new StoredKeys(o.storage, identity, life) }
  }
  if (dir) {
    const pins = new Pins(dir, knownOnly, life)
    if (source && !stamp(join(dir, 'keyring'))) return { pins }
    const keyStore = new KeyStore(join(dir, 'keyring'), identity, life)
    await keyStore.check()
    return { pins, keyStore }
  }
  if (source) return { pins: new UnsavedPins(knownOnly) }
  return { pins: new StoredPins(memoryStorage(), knownOnly, life, emit) }
}
