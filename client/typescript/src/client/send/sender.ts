import { inRange, only, SealMQError } from '../error.js'
import { Bell } from '../wait.js'
import type { Body, SendOptions, Sent } from './draft.js'

export interface SenderOptions {
  /** How many messages may wait for their answers: 2,048 unless set. */
  window?: number
  /** The same in bytes of bodies: 8 MiB unless set. */
  windowBytes?: number
}

/** Queues a message, or throws. `settle` gets the result of one that was queued. */
export type Enqueue = (body: Body, options: SendOptions, settle: (result: Sent | SealMQError) => void) => void

/** Sends many messages to one mailbox, in order, and holds the program back when the cluster is slower. */
export class Sender {
  readonly #enqueue: Enqueue
  readonly #window: number
  readonly #windowBytes: number
  readonly #answered = new Bell()
  #messages = 0
  #bytes = 0
  #failure?: SealMQError

  /** Use `Client.sender`. */
  constructor(enqueue: Enqueue, options: SenderOptions) {
    only(options, ['window', 'windowBytes'])
    this.#enqueue = enqueue
    this.#window = inRange('window', options.window ?? 2048, 1, Infinity)
    this.#windowBytes = inRange('windowBytes', options.windowBytes ?? 8 << 20, 1, Infinity)
  }

  /** How many messages wait for their answers. */
  get pending(): number {
    return this.#messages
  }

  /**
   * Queues a message, and resolves when there is room for the next one: not when it is stored. Once a message has
   * failed, it queues nothing and throws that error, until `flush` has reported it.
   */
  async write(body: Body, options: SendOptions = {}): Promise<void> {
    if (this.#failure) throw this.#failure
    this.#enqueue(body, options, (result) => {
      this.#messages--
      this.#bytes -= bytes
      // That a message may be stored is the news that must not be lost.
      if (result instanceof SealMQError && (!this.#failure || result.outcome === 'unknown')) this.#failure = result
      this.#answered.ring()
    })
    const bytes = Buffer.byteLength(body)
    this.#messages++
    this.#bytes += bytes
    while (this.#messages >= this.#window || this.#bytes >= this.#windowBytes) await this.#answered.next()
  }

  /** Waits until every message has its answer, and throws if one has failed. Those behind it may be stored. */
  async flush(): Promise<void> {
    await this.#answered.until(() => this.#messages === 0)
    const failure = this.#failure
    this.#failure = undefined
    if (failure) throw failure
  }
}
