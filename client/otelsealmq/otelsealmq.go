// Package otelsealmq adds OpenTelemetry tracing to the SealMQ client:
//
//	c, err := client.Connect(ctx, otelsealmq.Instrument(client.FromContext("sealmq-dev/context.toml")))
//
// Sends, receives, handlers and acks then have spans that follow the messaging conventions, and the trace context
// travels in the encrypted headers of each message. Spans have mailbox names and message IDs. They have no body, no
// application header and no error text.
//
// Only programs that import this package link OpenTelemetry.
package otelsealmq

import (
	"context"
	"net"
	"strconv"
	"strings"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/sealmq/sealmq/client"
)

const scopeName = "github.com/sealmq/sealmq/client/otelsealmq"

// The attributes of the messaging conventions.
const (
	keySystem        = attribute.Key("messaging.system")
	keyOperationName = attribute.Key("messaging.operation.name")
	keyOperationType = attribute.Key("messaging.operation.type")
	keyDestination   = attribute.Key("messaging.destination.name")
	keyTemplate      = attribute.Key("messaging.destination.template")
	keyMessageID     = attribute.Key("messaging.message.id")
	keyBatchSize     = attribute.Key("messaging.batch.message_count")
	keyAttempt       = attribute.Key("messaging.sealmq.message.delivery_attempt")
	keyClientID      = attribute.Key("messaging.client.id")
	keyServerAddress = attribute.Key("server.address")
	keyServerPort    = attribute.Key("server.port")
	keyErrorType     = attribute.Key("error.type")
)

// Option configures [Instrument] and [Extract].
type Option func(*tracing)

// WithTracerProvider replaces the global tracer provider.
func WithTracerProvider(provider trace.TracerProvider) Option {
	return func(t *tracing) { t.tracer = provider.Tracer(scopeName) }
}

// WithPropagator replaces the default, which is the global propagator together with W3C Trace Context.
func WithPropagator(propagator propagation.TextMapPropagator) Option {
	return func(t *tracing) { t.propagator = propagator }
}

// Instrument returns o with tracing. It sets o.Trace, and adds to what o.Propagate does.
func Instrument(o client.Options, opts ...Option) client.Options {
	t, own := newTracing(opts), o.Propagate
	o.Trace = t.startSpan
	o.Propagate = func(ctx context.Context, h client.Headers) {
		t.propagator.Inject(ctx, h)
		if own != nil {
			own(ctx, h)
		}
	}
	return o
}

// Extract returns a context that continues the trace of a message from [client.Client.Receive] or from a batch. If the
// message has no valid trace context, the span in ctx stays the current one.
func Extract(ctx context.Context, m *client.Message, opts ...Option) context.Context {
	return newTracing(opts).propagator.Extract(ctx, m.Headers)
}

type tracing struct {
	tracer     trace.Tracer
	propagator propagation.TextMapPropagator
}

func newTracing(opts []Option) *tracing {
	t := &tracing{
		tracer: otel.Tracer(scopeName),
		// The global propagator does nothing until the program sets one.
		propagator: propagation.NewCompositeTextMapPropagator(otel.GetTextMapPropagator(), propagation.TraceContext{}),
	}
	for _, option := range opts {
		option(t)
	}
	return t
}

func (t *tracing) startSpan(ctx context.Context, op client.Operation) (context.Context, func(client.OperationResult)) {
	links := t.appendLink(nil, op.Headers)
	for _, m := range op.Messages {
		links = t.appendLink(links, m.Headers, describeMessage(m)...)
	}
	kind := trace.SpanKindClient
	switch {
	case op.Name == client.OperationProcess:
		kind = trace.SpanKindConsumer
		// The span that has started the worker is no parent, or its trace would never end.
		ctx = trace.ContextWithSpanContext(ctx, trace.SpanContext{})
		if op.BatchSize == 0 {
			ctx = t.propagator.Extract(ctx, op.Messages[0].Headers)
		}
	case typeOf(op) == "send" && links == nil: // The message carries the context of this span.
		kind = trace.SpanKindProducer
	}
	ctx, span := t.tracer.Start(ctx, strings.TrimSpace(string(op.Name)+" "+op.Destination), trace.WithSpanKind(kind),
		trace.WithTimestamp(op.Began), trace.WithLinks(links...), trace.WithAttributes(describeOperation(op)...))
	return ctx, func(result client.OperationResult) {
		if result.ID != (client.MessageID{}) {
			span.SetAttributes(keyMessageID.String(result.ID.String()))
		}
		if result.Failure != "" {
			span.SetAttributes(keyErrorType.String(result.Failure))
			span.SetStatus(codes.Error, "")
		}
		span.End()
	}
}

// appendLink appends a link to the trace context in h, if it has a valid one.
func (t *tracing) appendLink(links []trace.Link, h client.Headers, attributes ...attribute.KeyValue) []trace.Link {
	link := trace.LinkFromContext(t.propagator.Extract(context.Background(), h), attributes...)
	if !link.SpanContext.IsValid() {
		return links
	}
	return append(links, link)
}

// typeOf returns the type that the messaging conventions give an operation.
func typeOf(op client.Operation) string {
	switch op.Name {
	case client.OperationPublish:
		return "send"
	case client.OperationAck, client.OperationNack:
		return "settle"
	}
	return string(op.Name)
}

func describeOperation(op client.Operation) []attribute.KeyValue {
	all := []attribute.KeyValue{
		keySystem.String("sealmq"), keyOperationName.String(string(op.Name)), keyOperationType.String(typeOf(op)),
		keyClientID.String(op.ClientID),
	}
	if host, port, err := net.SplitHostPort(op.Server); err == nil {
		number, _ := strconv.Atoi(port)
		all = append(all, keyServerAddress.String(host), keyServerPort.Int(number))
	}
	if op.BatchSize > 0 {
		all = append(all, keyBatchSize.Int(op.BatchSize))
	}
	byPattern := typeOf(op) != "send" && client.IsPattern(op.Destination)
	if byPattern {
		all = append(all, keyTemplate.String(op.Destination))
	}
	if len(op.Messages) == 1 {
		return append(all, describeMessage(op.Messages[0])...)
	}
	if op.Destination != "" && !byPattern {
		all = append(all, keyDestination.String(op.Destination))
	}
	return all
}

func describeMessage(m *client.Message) []attribute.KeyValue {
	return []attribute.KeyValue{
		keyDestination.String(m.Mailbox), keyMessageID.String(m.ID.String()), keyAttempt.Int(m.Attempt),
	}
}
