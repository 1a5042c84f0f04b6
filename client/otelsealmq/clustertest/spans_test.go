// Package clustertest tests package otelsealmq with a cluster. An application downloads whatever the tests of its
// imports need, so these tests stay out of that package.
package clustertest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/client/otelsealmq"
	"github.com/sealmq/sealmq/test/sim/bubble"
	"github.com/sealmq/sealmq/test/sim/simdisk"
	"github.com/sealmq/sealmq/test/sim/simnet"
)

const box, secret = "jobs.a", "hunter2"

var body = []byte(secret)

// world is a cluster in virtual time, with a client that the real SDK traces.
type world struct {
	*testing.T
	cluster  *clienttest.Cluster
	c        *client.Client
	ctx      context.Context // has the program's own span
	recorder *tracetest.SpanRecorder
}

type inMemory struct{ testing.TB }

func (t inMemory) TempDir() string {
	dir, _ := simdisk.TempDir(t)
	return dir
}

func simulate(t *testing.T, test func(*world)) {
	bubble.Run(t, func(t *testing.T) {
		simnet.New(t, simnet.Options{})
		w := &world{T: t, cluster: clienttest.Start(inMemory{t}), recorder: tracetest.NewSpanRecorder()}
		provider := sdk.NewTracerProvider(sdk.WithSpanProcessor(w.recorder))
		w.ctx, _ = provider.Tracer("test").Start(t.Context(), "program")
		o := otelsealmq.Instrument(w.cluster.Identity("shop"), otelsealmq.WithTracerProvider(provider))
		w.c = w.cluster.Connect(o)
		w.must(w.c.CreateMailbox(w.ctx, box, client.With(client.OpensSetting(client.OpensLarge))))
		test(w)
	})
}

func (w *world) must(_ any, err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

// takeSpans returns the spans since the last call. want has the kind, the name and any error type of each.
func (w *world) takeSpans(want ...string) []sdk.ReadOnlySpan {
	w.Helper()
	time.Sleep(100 * time.Millisecond)
	spans := w.recorder.Ended()
	w.recorder.Reset()
	var got []string
	for _, s := range spans {
		failure := valueOf(s, "error.type")
		got = append(got, strings.TrimSpace(fmt.Sprint(s.SpanKind(), " ", s.Name(), " ", failure)))
		whole := fmt.Sprint(s.Attributes(), s.Links(), s.Events(), s.Status())
		if strings.Contains(whole, secret) || !strings.Contains(whole, "sealmq") ||
			(s.Status().Code == codes.Error) != (failure != "") {
			w.Errorf("%s has %s", s.Name(), whole)
		}
	}
	if strings.Join(got, ",") != strings.Join(want, ",") {
		w.Fatalf("the spans are %q, want %q", got, want)
	}
	return spans
}

func valueOf(s sdk.ReadOnlySpan, key attribute.Key) string {
	set := attribute.NewSet(s.Attributes()...)
	if v, found := set.Value(key); found {
		return fmt.Sprint(v.AsInterface())
	}
	return ""
}

func (w *world) wantValues(s sdk.ReadOnlySpan, want map[attribute.Key]string) {
	w.Helper()
	for key, value := range want {
		if got := valueOf(s, "messaging."+key); got != value {
			w.Errorf("%s has the %s %q, want %q", s.Name(), key, got, value)
		}
	}
}

func (w *world) wantSame(what string, got, want trace.SpanContext) {
	w.Helper()
	if !got.WithRemote(false).Equal(want) {
		w.Errorf("%s is %v, want %v", what, got.SpanID(), want.SpanID())
	}
}

func (w *world) receive() *client.Message {
	w.Helper()
	messages, err := w.c.Receive(w.ctx, box, client.Large())
	w.must(nil, err)
	w.must(nil, messages[0].Ack(w.ctx))
	return messages[0]
}

// workOnce runs a worker until it has handled one message.
func (w *world) workOnce(from string, handle client.Handler) {
	ctx, stop := context.WithCancel(w.ctx)
	defer stop()
	hooks := client.Hooks{End: func(client.Handled) { stop() }}
	if err := w.c.Work(ctx, from, handle, client.Observe(hooks)); err != nil {
		w.Error(err)
	}
}

func TestEverySendHasOneSpan(t *testing.T) {
	simulate(t, func(w *world) {
		check := func(name string) sdk.ReadOnlySpan {
			w.Helper()
			send := w.takeSpans("producer " + name)[0]
			carried := trace.SpanContextFromContext(otelsealmq.Extract(w.ctx, w.receive()))
			receive := w.takeSpans("client receive jobs.a", "client ack jobs.a")[0]
			w.wantSame("the parent", send.Parent(), trace.SpanContextFromContext(w.ctx))
			w.wantSame("the context of the message", carried, send.SpanContext())
			w.wantSame("the link", receive.Links()[0].SpanContext, send.SpanContext())
			return send
		}
		told := make(chan client.Sent, 1)
		w.must(w.c.Sender(box).Send(w.ctx, body, client.Then(func(s client.Sent, _ error) { told <- s })).Wait(w.ctx))
		span, sent := check("send jobs.a"), <-told
		w.wantValues(span, map[attribute.Key]string{
			"system": "sealmq", "operation.name": "send", "destination.name": box, "message.id": sent.ID.String(),
		})
		w.must(w.c.Send(w.ctx, box, make([]byte, 1<<20), client.Header("password", secret)))
		check("send jobs.a")
		w.must(w.c.Fanout(w.ctx, []string{box}, body))
		w.wantValues(check("send"), map[attribute.Key]string{"batch.message_count": "1"})
		w.must(w.c.Publish(w.ctx, "jobs.*", body))
		w.wantValues(check("publish jobs.*"), map[attribute.Key]string{"operation.type": "send"})

		traced, err := w.c.SendReader(w.ctx, box, bytes.NewReader(make([]byte, 1<<20+1)))
		w.must(nil, err)
		check("send jobs.a")
		w.must(w.c.Receive(w.ctx, box))
		w.c.Send(w.ctx, "missing", body)
		w.c.Sender(box).Send(w.ctx, body, client.Key(""))
		w.c.Receive(w.ctx, "missing")
		w.takeSpans("producer send missing not_found", "producer send jobs.a bad_request",
			"client receive missing not_found")
		plain, err := w.cluster.Client("shop").SendReader(w.ctx, box, bytes.NewReader(make([]byte, 1<<20+1)))
		if more := traced.SealedBytes - plain.SealedBytes; err != nil || more > 100 {
			w.Errorf("the trace adds %d bytes to a large message: %v", more, err)
		}
	})
}

func TestSendKeepsWhatIsThere(t *testing.T) {
	simulate(t, func(w *world) {
		own := client.Headers{}
		propagation.TraceContext{}.Inject(w.ctx, own)
		w.must(w.c.Send(w.ctx, box, body, client.Key("k"), client.WithHeaders(own)))
		again, err := w.c.Send(w.ctx, box, body, client.Key("k"))
		send := w.takeSpans("client send jobs.a", "producer send jobs.a")[0]
		w.wantSame("the link", send.Links()[0].SpanContext, trace.SpanContextFromContext(w.ctx))
		if m := w.receive(); err != nil || !again.Duplicate || m.Headers["traceparent"] != own["traceparent"] {
			w.Error(again, err, m.Headers)
		}

		o := w.cluster.Identity("shop")
		o.Propagate = func(_ context.Context, h client.Headers) { h.Set("tenant", "acme") }
		c := w.cluster.Connect(otelsealmq.Instrument(o, otelsealmq.WithPropagator(propagation.Baggage{})))
		w.must(c.Send(w.ctx, box, body))
		if h := w.receive().Headers; len(h) != 1 || h["tenant"] != "acme" {
			w.Error(h)
		}
	})
}

func TestHandlerSpans(t *testing.T) {
	simulate(t, func(w *world) {
		later, cause := client.Delay(time.Hour), errors.New(secret)
		for _, c := range []struct {
			failure string
			handle  func(*client.Message) error
		}{
			{"", func(*client.Message) error { return nil }},
			{"", func(*client.Message) error { return client.NotNow(time.Hour) }},
			{" failed", func(*client.Message) error { return client.NackWith(cause, client.Fail(0), later) }},
			{" never_again", func(*client.Message) error { return client.NeverAgain(cause) }},
			{" panic", func(*client.Message) error { panic(cause) }},
		} {
			w.must(w.c.Send(w.ctx, box, body))
			var active trace.SpanContext
			w.workOnce("jobs.*", func(ctx context.Context, m *client.Message) error {
				active = trace.SpanContextFromContext(ctx)
				return c.handle(m)
			})
			spans := w.takeSpans("producer send jobs.a", "consumer process jobs.*"+c.failure)
			w.wantSame("the parent", spans[1].Parent(), spans[0].SpanContext())
			w.wantSame("the handler's span", active, spans[1].SpanContext())
			w.wantValues(spans[1], map[attribute.Key]string{
				"destination.name": box, "destination.template": "jobs.*", "sealmq.message.delivery_attempt": "1",
			})
		}
	})
}

func TestSettlingHasSpans(t *testing.T) {
	simulate(t, func(w *world) {
		const send, receive = "producer send jobs.a", "client receive jobs.a"
		w.must(w.c.Send(w.ctx, box, body))
		w.workOnce(box, func(ctx context.Context, m *client.Message) error { return m.Nack(ctx, client.Final()) })
		spans := w.takeSpans(send, "client nack jobs.a", "consumer process jobs.a never_again")
		w.wantSame("the parent", spans[1].Parent(), spans[2].SpanContext())
		w.wantSame("the link", spans[1].Links()[0].SpanContext, spans[0].SpanContext())
		w.wantValues(spans[1], map[attribute.Key]string{"operation.type": "settle", "destination.name": box})
		for _, key := range []attribute.Key{"messaging.client.id", "server.address", "server.port"} {
			if value := valueOf(spans[0], key); value == "" || value != valueOf(spans[1], key) {
				w.Errorf("%s is %q and %q", key, value, valueOf(spans[1], key))
			}
		}

		w.must(w.c.Send(w.ctx, box, body))
		messages, err := w.c.Receive(w.ctx, box)
		w.must(nil, err)
		w.c.AckAll(w.ctx, messages...)
		w.c.AckAll(w.ctx)
		w.c.Handles(messages[0].Handle()).Nack(w.ctx)
		w.takeSpans(send, receive, "client ack jobs.a", "client nack lease_lost")
	})
}

func TestMalformedTraceAndBatchStartNewTraces(t *testing.T) {
	simulate(t, func(w *world) {
		const send = "producer send jobs.a"
		w.must(w.c.Send(w.ctx, box, body, client.Header("traceparent", "00-\x00")))
		w.workOnce(box, func(context.Context, *client.Message) error { return nil })
		w.wantSame("the parent", w.takeSpans(send, "consumer process jobs.a")[1].Parent(), trace.SpanContext{})

		w.must(w.c.Send(w.ctx, box, body))
		w.must(w.c.Send(w.ctx, box, body))
		ctx, stop := context.WithCancel(w.ctx)
		defer stop()
		w.must(nil, w.c.WorkBatch(ctx, box, func(_ context.Context, messages []*client.Message) error {
			defer stop()
			defer clear(messages)
			return client.BatchError{messages[1]: client.NeverAgain(nil)}
		}))
		spans := w.takeSpans(send, send, "consumer process jobs.a never_again")
		w.wantSame("the parent", spans[2].Parent(), trace.SpanContext{})
		for i := range 2 {
			w.wantSame("a link", spans[2].Links()[i].SpanContext, spans[i].SpanContext())
		}
	})
}

func TestRequestAndReplyShareATrace(t *testing.T) {
	simulate(t, func(w *world) {
		w.must(w.c.CreateMailbox(w.ctx, "replies"))
		go w.workOnce(box, func(ctx context.Context, m *client.Message) error {
			time.Sleep(time.Second) // The pauses give the spans a fixed order.
			_, err := m.Reply(ctx, body, client.After(time.Second))
			return err
		})
		w.must(w.c.Request(w.ctx, box, body, client.ReplyTo("replies")))
		spans := w.takeSpans("producer send jobs.a", "producer send replies", "consumer process jobs.a",
			"client receive replies")
		w.wantSame("the parent of the reply", spans[1].Parent(), spans[2].SpanContext())
		w.wantSame("the parent of the wait", spans[3].Parent(), spans[0].Parent())
		w.wantSame("the link", spans[3].Links()[0].SpanContext, spans[1].SpanContext())
	})
}
