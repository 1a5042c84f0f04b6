// What a client tells a tracing library. The entry point sealmq/opentelemetry implements it for OpenTelemetry.
import { asError, SealMQError, usual } from './error.js'
import type { Emit } from './events.js'

/** Starts the spans of a client. An error in `startSpan` or `end` causes a warning, and fails no call. */
export interface Tracer {
  startSpan(operation: Operation): Span
}

export interface Operation {
  /** A receive is reported when it has ended, unless it has found nothing. Later versions may add names. */
  name: 'send' | 'publish' | 'receive' | 'process' | 'ack' | 'nack'
  /** A mailbox or a wildcard pattern. A fan-out has none. */
  destination?: string
  /** When a receive began. */
  began?: Date
  /** The sender's own headers. */
  headers?: Record<string, string>
  /** The messages that were received, or the one that is processed or settled. */
  messages?: readonly TracedMessage[]
  /** The number of messages, unless the operation always has one. */
  batchSize?: number
  /** The option `instance`, and a random part for each client. */
  clientId?: string
  /** The `host:port` of the cluster's address, or else of its first node by name. */
  server?: string
}

export interface TracedMessage {
  mailbox: string
  id: string
  attempt: number
  headers: Record<string, string>
}

export interface Span {
  /** Headers for an outgoing message. Those that do not fit, or that the message already has, are left out. */
  headers?: Record<string, string>
  /** Calls a handler with this span as the active one. */
  run<T>(handler: () => T): T
  end(result: OperationResult): void
}

/** How an operation has ended. It has no error text, because that may quote a body. */
export interface OperationResult {
  /** The id of a message that was sent to one mailbox. */
  id?: string
  /** An error code, or a handler's `failed` or `never_again`. It is absent after a success. */
  failure?: string
}

const NO_SPAN: Span = { run: (handler) => handler(), end() {} }

/** Returns a tracer that never throws, warns of the first error, and adds `common` to each operation. */
export function guardTracer(tracer: Tracer | undefined, emit: Emit, common: Partial<Operation>): Tracer | undefined {
  if (tracer === undefined) return undefined
  if (typeof tracer?.startSpan !== 'function')
    throw usual('bad_request', "the option tracer must be a Tracer, such as openTelemetry() of 'sealmq/opentelemetry'")
  let warned = false
  function attempt<T>(step: () => T): T | undefined {
    try {
      return step()
    } catch (cause) {
      if (!warned) emit('warning', new SealMQError('config', 'the tracer has thrown an error', { cause }))
      warned = true
      return undefined
    }
  }
  return {
    startSpan(operation) {
      const span = attempt(() => tracer.startSpan({ ...operation, ...common })) ?? NO_SPAN
      return {
        headers: span.headers,
        run: (handler) => span.run(handler),
        end: (result) => attempt(() => span.end(result)),
      }
    },
  }
}

/** Describes what a send has returned or thrown. */
export const resultOf = (outcome: object): OperationResult =>
  outcome instanceof SealMQError ? { failure: outcome.code } : { id: (outcome as { id?: string }).id }

/** Runs a send in a span. It calls `send` at once, which keeps the order of messages. */
export function traceSend<T extends object>(
  tracer: Tracer | undefined,
  operation: Operation,
  send: (traceHeaders?: Record<string, string>) => Promise<T>,
): Promise<T> {
  if (!tracer) return send()
  const span = tracer.startSpan(operation)
  return endAfter(span, () => send(span.headers))
}

async function endAfter<T extends object>(span: Span, send: () => Promise<T>): Promise<T> {
  try {
    const sent = await send()
    span.end(resultOf(sent))
    return sent
  } catch (e) {
    span.end(resultOf(asError(e)))
    throw e
  }
}

/** Notes that a receive begins, and returns the function that reports its messages or its error. */
export function beginReceive(tracer: Tracer, destination: string): (outcome: TracedMessage[] | SealMQError) => void {
  const operation = { name: 'receive', destination, began: new Date() } as const
  return (outcome) => {
    if (outcome instanceof SealMQError) tracer.startSpan(operation).end(resultOf(outcome))
    else if (outcome.length) tracer.startSpan({ ...operation, messages: outcome, batchSize: outcome.length }).end({})
  }
}

/** The messages that the client settles itself. It does not wait for those verdicts, so they have no spans. */
export const settledByClient = new WeakSet<object>()

/** Runs an ack or a nack of the program in a span. */
export function traceSettling(
  tracer: Tracer | undefined,
  name: 'ack' | 'nack',
  message: TracedMessage,
  settle: () => Promise<void>,
): Promise<void> {
  if (!tracer || settledByClient.has(message)) return settle()
  const span = tracer.startSpan({ name, destination: message.mailbox, messages: [message] })
  try {
    const settled = settle()
    settled.then(
      () => span.end({}),
      (e) => span.end(resultOf(asError(e))),
    )
    return settled
  } catch (e) {
    span.end(resultOf(asError(e)))
    throw e
  }
}
