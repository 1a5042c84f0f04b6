// Which node leads the group of a mailbox.
import { MINUTE, SECOND } from '../../internal/time.js'
import type { Fields, Input } from '../../wire/index.js'
import { asError, isCode, leaderNamed, SealMQError, unreachable, withOutcome } from '../error.js'
import { Bell, ignore, onAbort, Shared, within } from '../wait.js'
import type { Connection, Reply, Request, TakePart } from './connection.js'
import { ENOUGH_ANSWERS, type Nodes } from './nodes.js'

/** How long an attempt waits for a node that may hang. What it has begun goes on, for the next attempt. */
const PATIENCE = SECOND
/** How long a node may take to answer before the client also asks the next one. */
const ASK_NEXT = 100
/** How often a client without a leader connects to one more node: those that it has asked may all be cut off. */
const WIDEN_EVERY = 2 * SECOND
/** How often a client asks for the slot map, so that it learns of new nodes before its own are gone. */
const NODES_EVERY = 10 * MINUTE

/** The state of one call of `refresh`. */
interface Round {
  answers: number
  errors: SealMQError[]
  pending: number
  over: boolean
}

type SlotMap = Pick<Fields<'slot_map_reply'>, 'version' | 'ranges'> & { incarnation: bigint }

/** The slot of a mailbox, and the incarnation that a request rests on, if it does. */
export interface Place {
  slot: number
  incarnation?: bigint
}

/** The place of the control group, which has grants and statements, and no slots. */
export const CONTROL: Place = { slot: -1 }

export class Routes {
  #map: SlotMap = { incarnation: 0n, version: 0n, ranges: [] }
  #widened = -Infinity
  readonly #leaders = new Map<number, { node: string; term: bigint }>()
  /** The highest term of each group, which outlasts the loss of its leader. */
  readonly #terms = new Map<number, bigint>()
  readonly #asking = new Map<string, Promise<void>>()
  readonly #beginning = new Shared<void>()
  #begun = false
  /** When a node last said that every group has a leader, by `performance.now`. */
  #ledAt = -Infinity

  constructor(readonly nodes: Nodes) {
    const timer = setInterval(() => this.refresh().catch(ignore), NODES_EVERY).unref()
    onAbort(nodes.how.signal, () => clearInterval(timer))
    nodes.onRestore = () => {
      this.#leaders.clear()
      this.#terms.clear()
    }
    nodes.onSuspect = (c) => {
      const replaced = () => ![...this.#leaders.values()].some((leader) => leader.node === c.node)
      const leave = () => c.suspect && c.end(unreachable(`node ${c.node} does not respond, and is no longer a leader`))
      this.refresh(replaced).then(leave, ignore)
    }
  }

  /** Makes one attempt at what precedes all requests: a slot map, and a certificate with the present rules. */
  async begin(): Promise<void> {
    if (this.#begun) return
    await this.#beginning.run(async () => {
      if (!this.#map.ranges.length) await this.refresh()
      if (this.nodes.needsRenewal) await this.nodes.renew()
      this.#begun = true
    })
  }

  /** Throws unless a node says that every group has a leader, and the leaders that were lost respond again. */
  async probe(): Promise<void> {
    const began = performance.now()
    await this.begin()
    await this.refresh(() => this.#ledAt >= began)
    for (const { node } of [...this.#leaders.values()]) if (this.nodes.wasLost(node)) await this.nodes.connect(node)
  }

  /** Asks for the slot map, and returns as soon as it has heard enough. */
  async refresh(enough: () => unknown = () => true): Promise<void> {
    const round: Round = { answers: 0, errors: [], pending: 0, over: false }
    const heard = await within(this.#askInTurn(round, enough), PATIENCE)
    round.over = true
    if (heard) return
    this.nodes.readContext()
    if (heard === undefined) throw this.nodes.blameDial(this.nodes.names) ?? unreachable('a node is slow to respond')
    if (!round.answers) throw round.errors.find((e) => !e.retryable) ?? round.errors[0]
    const hint = 'To see which nodes are down, run: sealmq status'
    throw new SealMQError('not_leader', 'no leader: a majority of replicas is down', { retryable: true, hint })
  }

  /** Asks one node after the other. A node that is slow holds the next one up only for a moment. */
  async #askInTurn(round: Round, enough: () => unknown): Promise<boolean> {
    const changed = new Bell()
    const done = (): boolean => round.over || (round.answers > 0 && !!enough())
    for (const node of this.nodes.names) {
      if (done() || (round.answers >= ENOUGH_ANSWERS && !this.nodes.connected(node) && !this.#widen())) break
      const slow = this.#asking.has(node)
      round.pending++
      this.#ask(node)
        .then(
          () => round.answers++,
          (e) => round.errors.push(withOutcome(asError(e), false)),
        )
        .then(() => {
          round.pending--
          changed.ring()
        })
      if (!slow) await within(changed.next(), ASK_NEXT)
    }
    await changed.until(() => done() || !round.pending)
    return done()
  }

  /** Returns true at most once in `WIDEN_EVERY`. */
  #widen(): boolean {
    if (performance.now() - this.#widened < WIDEN_EVERY) return false
    this.#widened = performance.now()
    return true
  }

  #ask(node: string): Promise<void> {
    const ask = async (): Promise<void> => {
      const c = await this.nodes.connect(node)
      this.#learn(await c.request('slot_map', {}), c.hello.incarnation)
    }
    const asking = this.#asking.get(node) ?? ask().finally(() => this.#asking.delete(node))
    this.#asking.set(node, asking)
    return asking
  }

  #learn({ version, groups, ranges, nodes, leaders }: Fields<'slot_map_reply'>, incarnation: bigint): void {
    if (incarnation !== this.nodes.hello.incarnation) return
    for (const n of nodes) this.nodes.add(n.node, n.address)
    // A restored cluster may have more groups, and its versions begin anew.
    if (incarnation !== this.#map.incarnation || version >= this.#map.version) {
      this.#map = { incarnation, version, ranges }
      this.nodes.setMembers(new Map(nodes.map((n) => [n.node, n.address])))
    }
    if (leaders.filter((leader) => leader.node).length >= groups) this.#ledAt = performance.now()
    for (const leader of leaders) {
      if (leader.node && leader.term >= (this.#leaders.get(leader.group)?.term ?? 0n))
        this.#leaders.set(leader.group, leader)
      if (leader.node && leader.term > (this.#terms.get(leader.group) ?? 0n)) {
        this.#terms.set(leader.group, leader.term)
        this.nodes.endPause(leader.node)
      }
    }
  }

  groupOf(slot: number): number {
    if (slot === CONTROL.slot) return 0
    return this.#map.ranges.find((range) => slot <= range.last)?.group ?? 0
  }

  /** The mail groups, each with one of its slots. */
  get groups(): Map<number, number> {
    return new Map(this.#map.ranges.map((range) => [range.group, range.last]))
  }

  /** Calls `use` with the connection to the leader, once, and learns from its failure. */
  async at<T>({ slot, incarnation }: Place, use: (c: Connection) => Promise<T>): Promise<T> {
    const leader = (): string | undefined => this.#leaders.get(this.groupOf(slot))?.node
    if (!this.#begun) await this.begin()
    let node = leader()
    while (!node) {
      await this.refresh(leader)
      node = leader()
    }
    let c: Connection | undefined
    try {
      c = this.nodes.connected(node) ?? (await this.nodes.connectLeader(node, PATIENCE))
      if (!c) throw this.nodes.blameDial([node]) ?? unreachable(`node ${node} is slow to respond`)
      if (incarnation && incarnation !== c.hello.incarnation)
        throw unreachable('the cluster was restored from a backup')
      return await use(c)
    } catch (e) {
      const lost = !c || isCode(e, 'not_leader', 'unreachable', 'unavailable', 'shutting_down', 'leadership_lost')
      if (lost && leader() === node) this.#leaderLost(this.groupOf(slot), node, asError(e))
      throw e
    }
  }

  /** Forgets that a node leads a group, and follows its hint at the new leader if it has given one. */
  #leaderLost(group: number, node: string, error: SealMQError): void {
    this.#leaders.delete(group)
    this.nodes.onDoubt()
    const hint = leaderNamed.get(error)
    if (!hint || hint.node === node) return
    this.nodes.add(hint.node, hint.address)
    this.#leaders.set(group, { node: hint.node, term: 0n })
  }

  /** Makes a request to the leader, once. */
  ask<N extends Request>(place: Place, name: N, fields: Input<N>, takePart?: TakePart): Promise<Reply<N>> {
    return this.at(place, (c) => c.request(name, fields, takePart))
  }
}
