import { inRange, only, SealMQError } from '../error.js'
import { Bell } from '../wait.js'
import type { Body, SendOptions, Sent } from './draft.js'

export interface SenderOptions {
  /** The maximum number of messages that are waiting for a reply. Defaults to 2,048. */
  window?: number
  /** The maximum total size of the bodies that are waiting for a reply, in bytes. Defaults to 8 MiB. */
  windowBytes?: number
}

/** Queues a message, or throws. `settle` gets the result of one that was queued. */
export type Enqueue = (body: Body, options: SendOptions, settle: (result: Sent | SealMQError) => void) => void

/** What the senders of one client have not told the program yet. */
export class Unreported {
  /** The number of messages without a result. */
  pending = 0
  /** The number of senders whose failure no call has thrown, and the newest such failure. */
  failures = 0
  last?: SealMQError

  /** Returns the warning for a client that is closed now, if one is due. */
  toWarning(): SealMQError | undefined {
    const hint = 'Await flush before you close the client'
    if (this.pending)
      return new SealMQError('closed', 'messages of a sender may not be stored', { outcome: 'unknown', hint })
    if (!this.failures || !this.last) return undefined
    const { code, outcome } = this.last
    return new SealMQError(code, 'a message of a sender has failed', { cause: this.last, outcome, hint })
  }
}

/** Sends many messages to one mailbox in order, and applies backpressure when the cluster cannot keep up. */
export class Sender {
  readonly #enqueue: Enqueue
  readonly #window: number
  readonly #windowBytes: number
  readonly #answered = new Bell()
  #messages = 0
  #bytes = 0
  #failure?: SealMQError
  readonly #unreported: Unreported
  /** Whether `#failure` has not been thrown yet. */
  #unseen = false

  /** Use `Client.sender`. */
  constructor(enqueue: Enqueue, options: SenderOptions, unreported = new Unreported()) {
    only(options, ['window', 'windowBytes'])
    this.#enqueue = enqueue
    this.#unreported = unreported
    this.#window = inRange('window', options.window ?? 2048, 1, Infinity)
    this.#windowBytes = inRange('windowBytes', options.windowBytes ?? 8 << 20, 1, Infinity)
  }

  /** The number of messages that are waiting for a reply. */
  get pending(): number {
    return this.#messages
  }

  /**
   * Queues a message, and resolves when the window has space for the next one. The message may not be stored yet. After
   * a message has failed, `write` queues nothing and throws that error until `flush` has reported it.
   */
  async write(body: Body, options: SendOptions = {}): Promise<void> {
    if (this.#failure) this.#throwFailure(this.#failure)
    this.#enqueue(body, options, (result) => {
      this.#messages--
      this.#unreported.pending--
      this.#bytes -= bytes
      if (result instanceof SealMQError) this.#noteFailure(result)
      this.#answered.ring()
    })
    const bytes = Buffer.byteLength(body)
    this.#messages++
    this.#unreported.pending++
    this.#bytes += bytes
    while (this.#messages >= this.#window || this.#bytes >= this.#windowBytes) await this.#answered.next()
  }

  /**
   * Waits until every queued message has a result, and throws if any of them failed. Messages that were queued after
   * the failed one may have been stored, unless they have its ordering key.
   */
  async flush(): Promise<void> {
    await this.#answered.until(() => this.#messages === 0)
    const failure = this.#failure
    this.#failure = undefined
    if (failure) this.#throwFailure(failure)
  }

  #noteFailure(failure: SealMQError): void {
    if (!this.#failure) {
      this.#unseen = true
      this.#unreported.failures++
      this.#unreported.last = failure
    }
    // That a message may be stored is the news that must not be lost.
    if (!this.#failure || failure.outcome === 'unknown') this.#failure = failure
  }

  #throwFailure(failure: SealMQError): never {
    if (this.#unseen) this.#unreported.failures--
    this.#unseen = false
    throw failure
  }
}
