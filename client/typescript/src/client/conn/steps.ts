// The steps of connecting to a node: how long each may take, and how its failure is reported.
import { SECOND } from '../../internal/time.js'
import { SealMQError } from '../error.js'

export const STEPS = {
  // A resolver usually waits five seconds for a silent name server, and does so again for each search domain.
  lookup: { limit: 30 * SECOND, what: 'the DNS lookup of', hint: 'Check the name, and the name servers of this host' },
  connect: {
    limit: 8 * SECOND,
    what: 'the TCP connection to',
    hint: 'Check that the node is running, that its address is correct, and that no firewall blocks it',
  },
  handshake: {
    limit: 8 * SECOND,
    what: 'the TLS handshake with',
    hint: "Check that this is a node's client port, that the node allows this host's address, and the node's log",
  },
  hello: { limit: 10 * SECOND, what: 'the first request to', hint: 'The node may be overloaded. Check its log' },
}
export type Step = keyof typeof STEPS

/** One attempt to connect to a node at an address. */
export class Attempt {
  step: Step = 'connect'
  /** Whether a step has failed without a reason from the other side. */
  broken = false

  constructor(
    readonly node: string,
    readonly address: string,
  ) {}

  /** Whether a server has accepted the connection. */
  get accepted(): boolean {
    return this.step === 'handshake' || this.step === 'hello'
  }

  /** Notes that the present step has failed, and returns the error. */
  fail(how: 'failed' | 'timed out', cause?: unknown): SealMQError {
    this.broken = true
    return this.blameStep(how, cause)
  }

  blameStep(how: string, cause?: unknown): SealMQError {
    const { what, hint } = STEPS[this.step]
    const detail = `no connection to node ${this.node}: ${what} ${this.address} ${how}`
    return new SealMQError('unreachable', detail, { cause, hint, retryable: true })
  }
}
