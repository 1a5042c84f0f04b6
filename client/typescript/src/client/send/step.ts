// A step is a message whose idempotency key follows from the message that is being handled.
import { parseStepOrigin, STEP_NAME_MAX, stepTokenOf } from '../../envelope/step.js'
import { sha256 } from '../../internal/bytes.js'
import { SealMQError, usual } from '../error.js'

/** A received message, or its `stepOrigin`. */
export type StepInput = { readonly stepOrigin: string } | string

/** For each delivery, the hashes of the bodies that its steps have sent, by mailbox and name. */
const completed = new WeakMap<object, Map<string, Buffer>>()

export class Step {
  readonly token: Buffer
  /** The incarnation of the cluster that has delivered the input. */
  readonly incarnation: bigint
  readonly #name: string
  /** It is missing if only the origin of the input is known. */
  readonly #delivery?: { bodies: Map<string, Buffer>; body: Buffer }

  constructor(option: readonly [StepInput, string], body: Buffer) {
    if (!Array.isArray(option) || option.length !== 2)
      throw usual('bad_request', 'the option step must be an array of a received message and a name')
    const [input, name] = option
    if (typeof name !== 'string' || !name || Buffer.byteLength(name) > STEP_NAME_MAX)
      throw usual('bad_request', `the name of a step must be a string of 1 to ${STEP_NAME_MAX} bytes`)
    const text = typeof input === 'string' ? input : input?.stepOrigin
    const origin = typeof text === 'string' ? parseStepOrigin(text) : undefined
    if (!origin) throw usual('bad_request', 'a step needs a message that was received with a lease, or its stepOrigin')
    this.token = stepTokenOf(origin.source, name)
    this.incarnation = origin.incarnation
    this.#name = name
    if (typeof input === 'string') return
    const bodies = completed.get(input) ?? new Map<string, Buffer>()
    completed.set(input, bodies)
    this.#delivery = { bodies, body: sha256(body) }
  }

  /** A restore may have undone the earlier steps of the delivery, which this one would overtake. */
  checkIncarnation(incarnation: bigint): void {
    if (incarnation === this.incarnation) return
    const hint = 'The cluster was restored. Stop handling the input, which is delivered again if the backup has it'
    throw new SealMQError('lease_lost', "the step's input was delivered by another incarnation", { hint })
  }

  /** Returns an error if the delivery has completed this step with another body. Only one of them would arrive. */
  findReuse(mailbox: string): SealMQError | undefined {
    const earlier = this.#delivery?.bodies.get(`${mailbox} ${this.#name}`)
    if (!earlier || this.#delivery?.body.equals(earlier)) return undefined
    const hint = 'Give each message its own step name'
    return new SealMQError('id_conflict', 'this delivery has already sent another body as the same step', { hint })
  }

  /** Notes that a mailbox has the step. It returns an error instead if another body was completed meanwhile. */
  complete(mailbox: string): SealMQError | undefined {
    const reuse = this.findReuse(mailbox)
    if (!reuse) this.#delivery?.bodies.set(`${mailbox} ${this.#name}`, this.#delivery.body)
    return reuse
  }
}
