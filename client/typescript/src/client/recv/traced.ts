import { NACK, OPTION } from '../../wire/index.js'
import { settledByClient, type TracedMessage, type Tracer } from '../tracer.js'
import type { Held } from './held.js'

/** Calls the handler of a message within a span. An error for which `gaveUp` is true is not a failure. */
export type TraceHandler<T> = (
  message: T,
  held: Held,
  handler: (message: T) => unknown,
  gaveUp: (held: Held, error: unknown) => boolean,
) => Promise<void>

export function traceHandlers<T extends TracedMessage>(tracer: Tracer, destination: string): TraceHandler<T> {
  return async (message, held, handler, gaveUp) => {
    const span = tracer.startSpan({ name: 'process', destination, messages: [message] })
    try {
      await span.run(() => handler(message))
      span.end({ failure: failureOf(held) })
    } catch (e) {
      span.end({ failure: failureOf(held) ?? (gaveUp(held, e) ? undefined : 'failed') })
      throw e
    } finally {
      settledByClient.add(message)
    }
  }
}

/** Names the verdict as the Go client does, if it counts as a failure. */
function failureOf(held: Held): string | undefined {
  const verdict = held.verdict ?? held.intended
  if (verdict?.kind !== 'nack' || verdict.code !== NACK.reject) return undefined
  return verdict.options.some(({ tag }) => tag === OPTION.nack.final) ? 'never_again' : 'failed'
}
