import { context, propagation, trace } from '@opentelemetry/api'
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks'
import { CompositePropagator, W3CBaggagePropagator, W3CTraceContextPropagator } from '@opentelemetry/core'
import { TracerProvider } from '@opentelemetry/sdk-trace'

/**
 * Returns a provider that appends each span to `spans` when it ends.
 * @param {object[]} spans
 */
export const recordInto = (spans) =>
  new TracerProvider({ spanProcessors: [{ onStart() {}, onEnd: (span) => spans.push(span) }] })

/**
 * Sets up OpenTelemetry's globals as an application does.
 * @param {TracerProvider} provider
 */
export function registerProvider(provider) {
  trace.setGlobalTracerProvider(provider)
  context.setGlobalContextManager(new AsyncLocalStorageContextManager())
  const propagators = [new W3CTraceContextPropagator(), new W3CBaggagePropagator()]
  propagation.setGlobalPropagator(new CompositePropagator({ propagators }))
}
