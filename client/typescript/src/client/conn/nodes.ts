// The nodes of a cluster: a connection to each, their incarnation and clock, and the certificate that they renew.

import { BODY_MAX } from '../../envelope/index.js'
import { ADDRESSES_MAX, NODES_MAX, SKEW_IGNORED } from '../../internal/limits.js'
import { DAY, HOUR, MINUTE } from '../../internal/time.js'
import { BATCH_MAX, type Fields, NODE_KNOWS, OPTION, option, restoredAt } from '../../wire/index.js'
import { amended, asError, HINTS, isCode, SealMQError, unreachable, withOutcome } from '../error.js'
import type { Emit } from '../events.js'
import { ANY_NODE, type Context, readContext } from '../files/context.js'
import { isReadOnly } from '../files/disk.js'
import type { Addresses, SavedNodes } from '../files/nodes.js'
import { restoreOf } from '../restore.js'
import { ignore, onAbort, Shared, sleep, within } from '../wait.js'
import { Connection, type Dialing } from './connection.js'
import { Redial } from './redial.js'
import { Attempt } from './steps.js'
import { NotTheNode } from './tls.js'

/** How many nodes a client believes. If it asked on, every client would connect to every node in an election. */
export const ENOUGH_ANSWERS = 3

interface Node {
  /** `ANY_NODE` for the cluster's own address, which never has a connection of its own. */
  name: string
  addresses: string[]
  /** A node of the context is never forgotten, because a restored cluster may appear at its address. */
  configured?: boolean
  connection?: Connection
  connecting: Shared<Connection>
  /** The attempt that is under way, if any. */
  attempt?: Attempt
  redial: Redial
}

/** What a node says about itself and the client. */
type Hello = Pick<Fields<'hello_reply'>, 'principal' | 'incarnation' | 'options'> & {
  limits: Pick<Fields<'hello_reply'>['limits'], 'body_bytes' | 'batch_items' | 'wait_millis'>
}

/** The error is retryable, because a node of 0.7.0 also lacks capabilities during its cluster's first start. */
function checkCapabilities({ hello, node }: Connection): void {
  if (Object.values(NODE_KNOWS).every((bit) => hello.capabilities & bit)) return
  const detail = `node ${node} is too old for this client, or is still starting`
  throw new SealMQError('unavailable', detail, { retryable: true, hint: HINTS.unsupported })
}

export class Nodes {
  /** That of the newest connection. Until there is one, it has the certificate's name and the protocol's limits. */
  hello: Hello
  /** The nodes' clock minus this machine's. */
  skew = 0
  onRestore: () => void = ignore
  onSuspect: (c: Connection) => void = ignore
  /** Called when a connection or a leader is lost. */
  onDoubt: () => void = ignore

  readonly #all = new Map<string, Node>()
  readonly #renewing = new Shared<void>()
  /** The nodes of the newest slot map. */
  #members?: Addresses
  #lookedForRenewal = 0
  /** Whether a node has ever responded. */
  #found = false

  constructor(
    readonly context: Context,
    readonly how: Dialing,
    readonly saved: SavedNodes,
    readonly emit: Emit,
  ) {
    const limits = { body_bytes: BODY_MAX, batch_items: BATCH_MAX, wait_millis: 0 }
    this.hello = { principal: how.credentials.principal, incarnation: 0n, options: [], limits }
    this.#configure(context.nodes)
    for (const [name, address] of saved.nodes) this.add(name, address)
    const timer = setInterval(() => Date.now() - this.#lookedForRenewal >= DAY && this.renew(), HOUR).unref()
    onAbort(how.signal, () => clearInterval(timer))
  }

  /**
   * The nodes in the order in which to try them: those with a connection, the cluster's own address, the other members,
   * and last those that were removed. Until the members are known, the nodes of the context stand in for them.
   */
  get names(): string[] {
    const rank = ({ name, configured }: Node): number => {
      if (this.connected(name)) return 0
      if (name === ANY_NODE) return 1
      return (this.#members?.has(name) ?? configured) ? 2 : 3
    }
    return [...this.#all.values()]
      .map((node) => ({ name: node.name, place: rank(node) + Math.random() }))
      .sort((a, b) => a.place - b.place)
      .map(({ name }) => name)
  }

  /** Adds a node that the cluster has named. Only the node with exactly this name may respond at the address. */
  add(name: string, address: string): void {
    if (name !== ANY_NODE && address && (this.#all.size < NODES_MAX || this.#all.has(name))) this.#add(name, address)
  }

  #add(name: string, address = ''): Node {
    const node: Node = this.#all.get(name) ?? { name, addresses: [], connecting: new Shared(), redial: new Redial() }
    if (address && !node.addresses.includes(address))
      node.addresses = [...node.addresses.slice(0, ADDRESSES_MAX - 1), address]
    this.#all.set(name, node)
    return node
  }

  #configure(nodes: Addresses): void {
    for (const [name, address] of nodes) this.#add(name, address).configured = true
  }

  /** Saves the nodes of the newest slot map, and forgets the others, whose addresses may be in other hands by now. */
  setMembers(members: Addresses): void {
    this.#members = members
    for (const { name, configured } of this.#all.values())
      if (!members.has(name) && !configured && !this.connected(name)) this.#all.delete(name)
    this.saved.save(members)
  }

  /** Adds the nodes that the context names by now. That is how a cluster is found that was restored elsewhere. */
  readContext(): void {
    if (!this.context.path) return
    try {
      const { cluster, nodes } = readContext(this.context.path)
      if (cluster === this.context.cluster) this.#configure(nodes)
    } catch {
      // A file that cannot be read changes nothing.
    }
  }

  /** Ends all connections. Calls and subscriptions open new ones. */
  reconnect(reason: string): void {
    for (const node of this.#all.values()) {
      node.redial.endPause()
      node.connection?.end(unreachable(reason))
    }
  }

  connected(name: string): Connection | undefined {
    const c = this.#all.get(name)?.connection
    return c?.usable ? c : undefined
  }

  /** Whether the client has had a connection to a node, and has none now. */
  wasLost(name: string): boolean {
    return this.#all.get(name)?.connection?.usable === false
  }

  async connect(name: string): Promise<Connection> {
    const node = this.#all.get(name)
    if (!node) throw unreachable(`node ${name} has no address`)
    return this.connected(name) ?? node.connecting.run(() => this.#connect(node))
  }

  /** Connects to a leader. Each failure has its caller ask for the leader again, so a crowded node fails slowly. */
  async connectLeader(name: string, patience: number): Promise<Connection | undefined> {
    const pause = this.#all.get(name)?.redial.crowdedFor
    if (pause) await sleep(Math.min(pause, patience), this.how.signal)
    return within(this.connect(name), patience)
  }

  /** Lets a node be dialled at once. */
  endPause(name: string): void {
    this.#all.get(name)?.redial.endPause()
  }

  /** Describes an unfinished attempt to connect to one of some nodes. */
  blameDial(names: string[]): SealMQError | undefined {
    const attempts = names.map((name) => this.#all.get(name)?.attempt)
    return attempts.find(Boolean)?.blameStep('is slow')
  }

  async #connect(node: Node): Promise<Connection> {
    const { refusal } = node.redial
    if (refusal) throw refusal
    if (this.how.credentials.ends <= Date.now() + Math.max(this.skew, 0) + SKEW_IGNORED) await this.renew()
    let first: { error: SealMQError; attempt: Attempt } | undefined
    for (const address of node.addresses) {
      const attempt = new Attempt(node.name || "at the cluster's address", address)
      node.attempt = attempt
      try {
        const c = await this.#open(node.name, attempt)
        node.redial = new Redial()
        node.addresses = [...new Set([address, ...node.addresses])]
        return c
      } catch (e) {
        // One wrong address must not end the calls of a client that has found its cluster.
        const error = e instanceof NotTheNode && this.#found ? amended(e, { retryable: true }) : asError(e)
        first ??= { error: withOutcome(error, false), attempt }
      } finally {
        node.attempt = undefined
      }
    }
    if (!first) throw unreachable(`node ${node.name} has no address`)
    node.redial.postpone(first.error, first.attempt)
    throw first.error
  }

  async #open(name: string, attempt: Attempt): Promise<Connection> {
    const again = this.#found // The first connection is followed by a renewal anyway.
    const c = await Connection.open(attempt, 'sealmq/1', this.how)
    try {
      await c.greet(this.how)
      if (c.node !== name && name !== ANY_NODE) {
        // Only the nodes of a restored cluster may have other names at the same addresses.
        if (restoredAt(c.hello.incarnation)) this.add(c.node, attempt.address)
        const detail = `no connection to node ${name}: the certificate at ${attempt.address} names node ${c.node}`
        const hint = "If this lasts, correct the node's address in the context, or its DNS record"
        throw amended(unreachable(detail), { hint })
      }
      checkCapabilities(c)
      this.#adopt(c.hello)
    } catch (e) {
      c.end(asError(e))
      throw e
    }
    const other = this.connected(c.node)
    if (other) {
      c.end(unreachable(`node ${c.node} is already connected`))
      return other
    }
    this.#add(c.node).connection = c
    c.onSuspect = () => this.onSuspect(c)
    c.onEnd = (e) => {
      if (!isCode(e, 'closed')) this.emit('disconnect', c.node, e)
      this.onDoubt()
    }
    this.emit('connect', c.node)
    if (again && this.#urgent) void this.renew()
    return c
  }

  /** Refuses a node that is left over from before a restore: messages would be spread over two clusters. */
  #adopt(hello: Fields<'hello_reply'>): void {
    const { incarnation } = hello
    const before = this.#found ? this.hello.incarnation : incarnation
    if (incarnation < before) {
      const hint = 'Stop the old nodes. If they are the correct cluster, restart this program'
      throw amended(unreachable(`node ${hello.node} is left over from before a restore`), { hint })
    }
    this.hello = hello
    this.#found = true
    this.noteTime(hello.time_millis)
    if (incarnation === before) return
    this.reconnect('the cluster was restored from a backup')
    this.onRestore()
    const restore = restoreOf(hello)
    if (restore) this.emit('restore', restore)
  }

  noteTime(time: bigint): void {
    if (time) this.skew = Number(time) - Date.now()
  }

  /** Whether the clocks differed too much for sending when they were last compared. */
  get farApart(): boolean {
    return Math.abs(this.skew) > DAY
  }

  /** What makes a time of this machine one of the nodes, accurately enough for the end of a message. */
  ahead(): number {
    if (this.farApart) throw this.wrongClock()
    return Math.abs(this.skew) > SKEW_IGNORED ? this.skew : 0
  }

  /** An error if something may look too new or too old only because the clocks differ. */
  wrongClock(): SealMQError | undefined {
    if (Math.abs(this.skew) <= SKEW_IGNORED) return undefined
    const detail = `the local and cluster clocks differ by ${Math.round(Math.abs(this.skew) / MINUTE)} minutes`
    return new SealMQError('clock_skew', detail, { hint: 'Correct the clock that is wrong' })
  }

  /** Whether the certificate must be renewed before the daily check. */
  get needsRenewal(): boolean {
    return this.how.credentials.endsSoon || this.#urgent
  }

  get #urgent(): boolean {
    return option(this.hello.options, OPTION.hello_reply.urgent_renewal) !== undefined
  }

  /** Fetches the renewal of a service's certificate that names no organisation, and throws if none does. */
  async requireOrganisation(): Promise<void> {
    const { credentials } = this.how
    if (credentials.missingOrganisation) await this.renew()
    if (credentials.missingOrganisation) throw credentials.missingOrganisation
  }

  /** Puts a renewed certificate into use, if the cluster has one. It never fails. */
  renew(): Promise<void> {
    return this.#renewing.run(async () => {
      this.#lookedForRenewal = Date.now()
      for (const names = this.names; names.length;) {
        const answered = await Promise.all(names.splice(0, ENOUGH_ANSWERS).map((name) => this.#renewFrom(name)))
        if (answered.includes(true)) break
      }
      if (!this.how.credentials.endsSoon) return
      const hint = 'On the host that has the CA, run: sealmq renew'
      this.emit('warning', new SealMQError('unauthenticated', "the client's certificate expires soon", { hint }))
    })
  }

  async #askRenewal(name: string, address: string) {
    const c = await Connection.open(new Attempt(name, address), 'sealmq-renewal/1', this.how).catch(ignore)
    if (!c) return undefined
    const options = this.how.credentials.flagUnsaved(OPTION.certificate_get.unsaved)
    const reply = await c.request('certificate_get', { options }).catch(ignore)
    c.end(unreachable('the renewal is over'))
    return reply
  }

  /** Resolves with whether the node has given a usable answer. */
  async #renewFrom(name: string): Promise<boolean> {
    const { credentials } = this.how
    for (const address of this.#all.get(name)?.addresses ?? []) {
      const reply = await this.#askRenewal(name, address)
      if (!reply) continue
      const authority = option(reply.options, OPTION.certificate_get_reply.authority)
      try {
        if (!reply.certificate.length || !(await credentials.renew(reply.certificate, authority))) return true
        for (const node of this.#all.values()) node.redial.endPause()
        this.emit('certificate', new Date(credentials.ends))
        if (await credentials.save()) await this.#askRenewal(name, address) // This shows that the renewal is saved.
        return true
      } catch (e) {
        if (!isReadOnly(e))
          this.emit('warning', asError(e, 'config', 'a renewed certificate cannot be used or written'))
      }
    }
    return false
  }
}
