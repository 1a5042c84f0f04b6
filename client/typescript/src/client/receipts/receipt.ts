import type { SignedReceipt } from '../../envelope/index.js'
import type { Held } from '../recv/held.js'
import { checkLease, type Origin } from '../recv/message.js'
import { Nacks, type RejectOptions } from '../recv/nacks.js'
import { ACK } from '../recv/settler.js'
import type { Unsealed } from '../recv/unsealed.js'

/** The outcomes in the order of their numbers in the protocol, which start at 1. */
export const OUTCOMES = ['acknowledged', 'expired', 'dead', 'removed'] as const
/**
 * How a message ended. A dead letter that is requeued can get one more receipt. `removed` means that the message was
 * cancelled, purged or dropped, or that its mailbox was deleted. Later versions may add outcomes.
 */
export type ReceiptOutcome = (typeof OUTCOMES)[number] | `outcome_${number}`

export type Reported = Pick<Receipt, 'mailbox' | 'id' | 'outcome' | 'at' | 'proof'>

/**
 * Tells a sender how one of its messages ended. Identify the message by both `mailbox` and `id`, because a recipient's
 * signature counts only for its own mailbox. A receipt is redelivered unless you acknowledge it.
 */
export class Receipt {
  /** The mailbox that the message was sent to. It is empty in the cluster's receipt for a mailbox that was deleted. */
  readonly mailbox: string
  /** The message id, as in the result of `send`. */
  readonly id: string
  readonly outcome: ReceiptOutcome
  readonly at: Date
  /**
   * The recipient's signed acknowledgement. The client has verified that the owner of `mailbox` signed it, for a
   * message from this identity. Only you know the body, so compare it with `verifyBody`. Without a proof, all fields
   * are only the cluster's word, and any node could have made them up.
   */
  readonly proof?: SignedReceipt

  readonly #origin: Origin
  readonly #held: Held
  readonly #carrier?: Unsealed

  /** Receipts come from `Client.workReceipts` and `receiveReceipts`. `carrier` is the message of a signed one. */
  constructor(origin: Origin, held: Held, { mailbox, id, outcome, at, proof }: Reported, carrier?: Unsealed) {
    this.mailbox = mailbox
    this.id = id
    this.outcome = outcome
    this.at = at
    this.proof = proof
    this.#origin = origin
    this.#held = held
    this.#carrier = carrier
  }

  /** Like `Message.signal`. */
  get signal(): AbortSignal {
    return this.#held.signal
  }

  /** Deletes the receipt from its mailbox. Call it after you have stored what you need. */
  ack(): Promise<void> {
    const first = this.#carrier ? this.#origin.beforeAck(this.#held, this.#carrier) : undefined
    return this.#held.decide(ACK, first)
  }

  /** Like `Message.retry`. */
  async retry(options: { delay?: number } = {}): Promise<void> {
    return this.#nacks.retry(options)
  }

  /** Like `Message.reject`. The cluster's receipts are not sealed, and so cannot store a `cause`. */
  async reject(options: RejectOptions | Error = {}): Promise<void> {
    return this.#nacks.reject(options)
  }

  /** Like `Message.release`. */
  async release(options: { delay?: number } = {}): Promise<void> {
    return this.#nacks.release(options)
  }

  /** Like `Message.extend`. */
  async extend(lease?: number): Promise<void> {
    return this.#held.extend(checkLease(lease))
  }

  get #nacks(): Nacks {
    return new Nacks(this.#origin, this.#held, this.#carrier)
  }
}
