// OpenTelemetry spans by the messaging conventions. No other entry point needs @opentelemetry/api.
import * as api from '@opentelemetry/api'
import { hasWildcard } from '../client/recv/pattern.js'
import type { Operation, OperationResult, TracedMessage, Tracer } from '../client/tracer.js'

export interface OpenTelemetryOptions {
  /** Defaults to the global provider. */
  tracerProvider?: api.TracerProvider
  /** Defaults to the global propagator, which the SDK sets to W3C Trace Context and Baggage. */
  propagator?: api.TextMapPropagator
}

/**
 * Returns a value for the option `tracer` of `connect`. Spans have mailbox names and message ids. They have no body, no
 * application header and no error text.
 */
export function openTelemetry(options: OpenTelemetryOptions = {}): Tracer {
  const tracer = (options.tracerProvider ?? api.trace).getTracer('sealmq')
  const propagator = options.propagator ?? api.propagation
  const extract = (headers = {}) => propagator.extract(api.ROOT_CONTEXT, headers, api.defaultTextMapGetter)
  const linksTo = (headers?: Record<string, string>, attributes?: api.Attributes): api.Link[] => {
    const context = api.trace.getSpanContext(extract(headers))
    return context && api.trace.isSpanContextValid(context) ? [{ context, attributes }] : []
  }
  return {
    startSpan(operation) {
      const { name, destination, messages = [] } = operation
      const links = [...linksTo(operation.headers), ...messages.flatMap((m) => linksTo(m.headers, describeMessage(m)))]
      // The span that has started the worker is no parent, or its trace would never end.
      const parent = name === 'process' ? extract(messages[0].headers) : api.context.active()
      const attributes = describeOperation(operation)
      const details = { kind: kindOf(operation, links), startTime: operation.began, links, attributes }
      const span = tracer.startSpan(destination ? `${name} ${destination}` : name, details, parent)
      const context = api.trace.setSpan(parent, span)
      const headers = {}
      if (typeOf(operation) === 'send') propagator.inject(context, headers, api.defaultTextMapSetter)
      return { headers, run: (handler) => api.context.with(context, handler), end: (result) => endSpan(span, result) }
    },
  }
}

const TYPES: Record<string, string> = { publish: 'send', ack: 'settle', nack: 'settle' }
const typeOf = ({ name }: Operation) => TYPES[name] ?? name

/** A send is a producer only if the message carries the context of its span. */
function kindOf(operation: Operation, links: api.Link[]): api.SpanKind {
  if (operation.name === 'process') return api.SpanKind.CONSUMER
  return typeOf(operation) === 'send' && !links.length ? api.SpanKind.PRODUCER : api.SpanKind.CLIENT
}

function describeOperation(operation: Operation): api.Attributes {
  const { name, destination, messages, batchSize, clientId, server } = operation
  const all: api.Attributes = {
    'messaging.system': 'sealmq',
    'messaging.operation.name': name,
    'messaging.operation.type': typeOf(operation),
  }
  if (clientId) all['messaging.client.id'] = clientId
  const [, host, port] = /^\[?(.*?)\]?:(\d+)$/.exec(server ?? '') ?? []
  if (host) Object.assign(all, { 'server.address': host, 'server.port': Number(port) })
  if (batchSize) all['messaging.batch.message_count'] = batchSize
  if (destination) {
    const byPattern = typeOf(operation) !== 'send' && hasWildcard(destination)
    all[byPattern ? 'messaging.destination.template' : 'messaging.destination.name'] = destination
  }
  return messages?.length === 1 ? { ...all, ...describeMessage(messages[0]) } : all
}

const describeMessage = ({ mailbox, id, attempt }: TracedMessage): api.Attributes => ({
  'messaging.destination.name': mailbox,
  'messaging.message.id': id,
  'messaging.sealmq.message.delivery_attempt': attempt,
})

function endSpan(span: api.Span, { id, failure }: OperationResult): void {
  if (id) span.setAttribute('messaging.message.id', id)
  if (failure) {
    span.setAttribute('error.type', failure)
    span.setStatus({ code: api.SpanStatusCode.ERROR })
  }
  span.end()
}
