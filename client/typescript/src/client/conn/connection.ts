// One connection to one node: requests and their answers, the node's limits, and signs of life.
import type { TLSSocket } from 'node:tls'
import { unhex, Writer } from '../../internal/bytes.js'
import { SECOND } from '../../internal/time.js'
import {
  CLIENT_KNOWS,
  type Decoded,
  decodeMessage,
  encodeFrame,
  encodeMessage,
  type Fields,
  type Frame,
  FRAME_MAX,
  FrameReader,
  type Input,
  MESSAGES,
  type Name,
  OPTION,
  option,
} from '../../wire/index.js'
import { amended, asError, closed, fromFailure, SealMQError, unreachable, withOutcome } from '../error.js'
import { Bell, ignore, onAbort } from '../wait.js'
import type { Credentials } from './credentials.js'
import type { Software } from './software.js'
import { type Attempt, type Step, STEPS } from './steps.js'
import { dial, NotTheNode, type Protocol, provedNode, refusalIn } from './tls.js'

/** How many session headers the client promises a node to remember. */
export const SESSION_WINDOW = 4096

// Silence is counted in ticks, not by the clock: a program that blocks its event loop must not blame the node.
const TICK = SECOND / 2
const PING_AFTER = 2 * SECOND
const PING_IDLE_AFTER = 30 * SECOND
/** Occasional traffic prevents pings, so without a TTL, no further pong would replace a long interval. */
const INTERVAL_TTL = 60 * SECOND
const SUSPECT_AFTER = SECOND
const GIVE_UP_AFTER = 8 * SECOND
/** After so long without a tick, the network may have dropped the connection without a reset. */
const FROZEN_AFTER = 40 * SECOND

const REPLIES = {
  hello: 'hello_reply',
  ping: 'pong',
  certificate_get: 'certificate_get_reply',
  slot_map: 'slot_map_reply',
  resolve: 'resolve_reply',
  send: 'send_reply',
  fanout: 'fanout_reply',
  upload_show: 'upload_info',
  piece_get: 'peek_reply',
  scheduled_cancel: 'lease_reply',
  scheduled_list: 'scheduled_list_reply',
  dead_list: 'dead_list_reply',
  dead_move: 'lease_reply',
  browse: 'browse_reply',
  session_get: 'session_get_reply',
  pull: 'deliver',
  ack: 'lease_reply',
  ack_receipts: 'lease_reply',
  receipt_resolve: 'resolve_reply',
  nack: 'lease_reply',
  extend: 'lease_reply',
  mailbox_ensure: 'mailbox_ensure_reply',
  mailbox_create: 'mailbox_create_reply',
  mailbox_show: 'mailbox_info',
  mailbox_explain: 'mailbox_condition',
  mailbox_list: 'mailbox_list_reply',
  mailbox_set: 'done',
  mailbox_delete: 'done',
  mailbox_prolong: 'mailbox_prolong_reply',
  mailbox_purge: 'mailbox_purge_reply',
  mailbox_retry: 'mailbox_retry_reply',
  message_delete: 'message_delete_reply',
  key_record_publish: 'done',
  key_lookup: 'key_lookup_reply',
  labels_get: 'labels_reply',
  labels_put: 'done',
  keyring_get: 'keyring_reply',
  keyring_put: 'done',
  statement_list: 'statement_list_reply',
} as const
export type Request = keyof typeof REPLIES
export type Reply<N extends Request> = Fields<(typeof REPLIES)[N]>

/** Gets the answers to a request, or the error that ends it. */
type Listener = (answer: Decoded | SealMQError) => void

/** Takes a frame that precedes the reply to a request. It returns false for any other frame. */
export type TakePart = (frame: Decoded) => boolean

export interface Dialing {
  cluster: string
  credentials: Credentials
  software: Software
  signal: AbortSignal
}

export class Connection {
  /** The name in the node's certificate. */
  node = ''
  /** Set by `greet`. */
  hello!: Fields<'hello_reply'>
  onEnd: (error: SealMQError) => void = ignore
  onSuspect: () => void = ignore

  readonly #socket: TLSSocket
  readonly #attempt: Attempt
  readonly #frames = new FrameReader()
  readonly #open = new Map<number, Listener>()
  readonly #changed = new Bell()
  readonly #timer = setInterval(() => this.#tick(), TICK)
  readonly #unwatch: () => void
  #error?: SealMQError
  #leaving = false
  #lastId = 0
  #requests = 0
  #bytes = 0
  #silent = 0
  #tickedAt = performance.now()
  #pingedAt?: number
  /** The time between pings that the last pong has asked for. It applies while only subscriptions are open. */
  #interval = 0
  #intervalAge = 0

  /** Connects to a node of the cluster. The caller must check that `node` is the one that it has meant. */
  static async open(attempt: Attempt, protocol: Protocol, how: Dialing): Promise<Connection> {
    if (how.signal.aborted) throw closed()
    const c = new Connection(dial(attempt, protocol, how.credentials), attempt, how)
    await c.#changed.until(() => c.node || c.#error)
    if (c.#error) throw c.#error
    return c
  }

  private constructor(socket: TLSSocket, attempt: Attempt, how: Dialing) {
    const meant = attempt.node
    this.#attempt = attempt
    this.#socket = socket
    this.#unwatch = onAbort(how.signal, () => this.end(closed()))
    socket.on('error', (e) => this.end(refusalIn(e, socket, meant, how.credentials) ?? this.#explainLoss(e)))
    socket.on('close', () => this.#error || this.end(this.#explainLoss()))
    socket.on('lookup', (e) => e || this.#beginStep('connect'))
    socket.on('connect', () => this.#beginStep('handshake'))
    socket.on('secureConnect', () => {
      this.node = provedNode(socket, how.cluster) ?? ''
      if (!this.node)
        return this.end(new NotTheNode(meant, new Error('its certificate is not for a node of this cluster')))
      this.#beginStep('hello')
      socket.on('data', (chunk: Buffer) => this.#read(chunk))
      this.#changed.ring()
    })
  }

  #beginStep(step: Step): void {
    this.#attempt.step = step
    this.#silent = 0
  }

  #explainLoss(cause?: Error): SealMQError {
    if (!this.hello) return this.#attempt.fail('failed', cause)
    return unreachable(`the connection to node ${this.node} was closed`, cause)
  }

  async greet({ cluster, credentials, software }: Dialing): Promise<void> {
    this.hello = await this.request('hello', {
      min_version: 1,
      max_version: 1,
      capabilities: CLIENT_KNOWS.paused | CLIENT_KNOWS.predecessor | CLIENT_KNOWS.longTtl | CLIENT_KNOWS.shared,
      cluster: unhex(cluster),
      client: software.client,
      options: [
        { tag: OPTION.hello.sessions, value: new Writer().u32(SESSION_WINDOW).done() },
        ...credentials.flagUnsaved(OPTION.hello.unsaved),
        { tag: OPTION.hello.instance, value: Buffer.from(software.instance) },
      ],
    })
    this.#frames.limit = FRAME_MAX
  }

  /** Whether it takes new requests. */
  get usable(): boolean {
    return !this.#error && !this.#leaving && !this.#wasFrozen
  }
  /** Whether the process has not run for long, as on a serverless platform. The next tick ends the connection. */
  get #wasFrozen(): boolean {
    return performance.now() - this.#tickedAt > FROZEN_AFTER
  }
  /** Whether the node is late with the answer to a ping. */
  get suspect(): boolean {
    return this.#pingedAt !== undefined && this.#silent - this.#pingedAt >= SUSPECT_AFTER
  }

  /** Makes a request once, as soon as the node's limits have room for it. */
  async request<N extends Request>(name: N, fields: Input<N>, takePart?: TakePart): Promise<Reply<N>> {
    const payload = encodeMessage(name, fields)
    const size = payload.length + 9
    while (this.usable && !this.#hasRoom(size)) await this.#changed.next()
    return new Promise((resolve, reject) => {
      const id = this.#begin(name, payload, (answer) => {
        if (!(answer instanceof SealMQError) && takePart?.(answer)) return
        this.#open.delete(id)
        this.#requests--
        this.#bytes -= size
        this.#changed.ring()
        if (answer instanceof SealMQError) reject(answer)
        else if (answer.name === REPLIES[name]) resolve(answer.fields as Reply<N>)
        else
          reject(new SealMQError('internal', `unexpected reply ${answer.name} from the node`, { outcome: 'unknown' }))
      })
      this.#requests++
      this.#bytes += size
    })
  }

  /** Returns the request id, for `tell`. `ended` is called once, with the code `ok` after an unsubscribe. */
  subscribe<N extends 'subscribe' | 'pattern_subscribe'>(
    name: N,
    fields: Input<N>,
    hear: (m: Decoded) => void,
    ended: (e: SealMQError) => void,
  ): number {
    const id = this.#begin(name, encodeMessage(name, fields), (answer) => {
      if (answer instanceof SealMQError) {
        this.#open.delete(id)
        ended(answer)
      } else hear(answer)
    })
    return id
  }

  /** Writes a message whose answer, if it has one, is of no interest. */
  tell<N extends Name>(name: N, id: number, fields: Input<N>): void {
    this.#write(name, id, encodeMessage(name, fields))
  }

  end(error: SealMQError): void {
    if (this.#error) return
    this.#error = error
    clearInterval(this.#timer)
    this.#unwatch()
    this.#socket.destroy()
    for (const listener of this.#open.values()) listener(withOutcome(error, true))
    this.#changed.ring()
    this.onEnd(error)
  }

  #hasRoom(size: number): boolean {
    if (this.#requests === 0) return true
    const { in_flight_requests, in_flight_bytes } = this.hello.limits
    return this.#requests + 1 < in_flight_requests && this.#bytes + size <= in_flight_bytes // one is left for a ping
  }

  #nextId(): number {
    do this.#lastId = (this.#lastId % 0xffff_ffff) + 1
    while (this.#open.has(this.#lastId))
    return this.#lastId
  }

  #begin(name: Name, payload: Buffer, listener: Listener): number {
    if (!this.usable) throw this.#error ?? unreachable(`node ${this.node} is closing the connection`)
    const id = this.#nextId()
    this.#open.set(id, listener)
    this.#write(name, id, payload)
    return id
  }

  #write(name: Name, request_id: number, payload: Buffer): void {
    if (!this.#error) this.#socket.write(encodeFrame({ type: MESSAGES[name][0], request_id, payload }))
  }

  #read(chunk: Buffer): void {
    this.#silent = 0
    this.#pingedAt = undefined
    this.#frames.push(chunk)
    try {
      for (let frame; !this.#error && (frame = this.#frames.next());) this.#handle(frame)
    } catch (e) {
      this.end(asError(e, 'internal', `node ${this.node} sent a frame that this client cannot decode`))
    }
  }

  #handle({ type, request_id, payload }: Frame): void {
    const m = decodeMessage(type, payload)
    switch (m.name) {
      case 'ping':
        return this.tell('pong', request_id, { time_millis: BigInt(Date.now()) })
      case 'pong': {
        const interval = option(m.fields.options, OPTION.pong.interval)
        this.#interval = interval?.length === 4 ? interval.readUInt32BE() : 0
        this.#intervalAge = 0
        return this.#open.get(request_id)?.(m)
      }
      case 'goaway':
        this.#leaving = true
        return this.#changed.ring()
      case 'failure':
      case 'subscription_end':
        return this.#failed(request_id, fromFailure(m.fields))
      default:
        this.#open.get(request_id)?.(m)
    }
  }

  #failed(id: number, error: SealMQError): void {
    if (this.hello && error.code === 'unauthenticated') {
      // That is about the certificate of this connection. The next one shows whether the client has a better one.
      this.#leaving = true
      error = amended(error, { retryable: true })
    }
    if (id) this.#open.get(id)?.(error)
    else this.end(error)
  }

  #tick(): void {
    if (this.#wasFrozen)
      return this.end(unreachable('this process was frozen, and the connection may have been dropped meanwhile'))
    this.#tickedAt = performance.now()
    if (this.#leaving && !this.#open.size) return this.end(unreachable(`node ${this.node} accepts no more requests`))
    this.#silent += TICK
    this.#intervalAge += TICK
    if (this.#intervalAge >= INTERVAL_TTL) this.#interval = 0
    if (!this.hello) {
      if (this.#silent >= STEPS[this.#attempt.step].limit) this.end(this.#attempt.fail('timed out'))
    } else if (this.#pingedAt === undefined) {
      const idle = Math.min(PING_IDLE_AFTER, this.hello.limits.idle_millis / 2 || Infinity)
      const waiting = this.#requests ? PING_AFTER : Math.max(PING_AFTER, Math.min(this.#interval, idle))
      if (this.#silent < (this.#open.size ? waiting : idle)) return
      this.#pingedAt = this.#silent
      this.tell('ping', this.#nextId(), {})
    } else if (this.#silent - this.#pingedAt >= GIVE_UP_AFTER) {
      this.end(unreachable(`a node did not respond for ${this.#silent / SECOND} s`))
    } else if (this.suspect) {
      this.onSuspect()
    }
  }
}
