package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Call hands a body to a broker, and waits for the answer. It is safe for concurrent use.
type Call func(ctx context.Context, body []byte) error

// CallTarget is a broker that can be called as ordinary services call it. The name of a queue or a topic is new, and
// has only letters, digits and hyphens. Close ends all that these methods start.
type CallTarget interface {
	Target
	// Queue creates a mailbox, with one client that sends to it and another that receives from it.
	Queue(ctx context.Context, name string) (*Queue, error)
	// Topic creates a topic, with one client that publishes and one for each subscriber.
	Topic(ctx context.Context, name string, t Topic) (publish Call, err error)
}

// Queue has the calls of one mailbox.
type Queue struct {
	Send Call
	// Take receives one message, and returns its body when the broker has confirmed the ack.
	Take func(ctx context.Context) ([]byte, error)
}

// Topic describes the subscribers of a topic.
type Topic struct {
	// Handlers has a function for each subscriber, which acknowledges a copy when its function returns.
	Handlers []func(body []byte)
	// Shared lets the subscribers share one stored body. It changes nothing on a broker that always does that.
	Shared bool
	// Route selects the publisher's call. Only SealMQ has more than one.
	Route Route
	// Fail is called if a subscription fails.
	Fail func(error)
}

// Route is a way to give every subscriber a copy. Its value ends the name of a workload.
type Route string

const (
	// ViaPublish publishes to the topic.
	ViaPublish Route = ""
	// ViaFanout names the subscribers' mailboxes in one call, and so needs no listing.
	ViaFanout Route = "-fanout"
	// ViaSenders has a sender for each mailbox, and waits for all copies. It shows what the copies alone cost.
	ViaSenders Route = "-senders"
	// ViaSidecar publishes with the HTTP API of a sidecar.
	ViaSidecar Route = "-sidecar"
)

// PeerWorkload returns the workload that another broker runs beside one of SealMQ. Its publish stands for all routes,
// and its plain messages stand for those with ordering keys.
func PeerWorkload(name string) string {
	name = strings.TrimSuffix(name, withKeys)
	for _, route := range []Route{ViaFanout, ViaSenders, ViaSidecar} {
		name = strings.TrimSuffix(name, string(route))
	}
	return name
}

// RequestTarget is a broker with stored requests and replies.
type RequestTarget interface {
	Target
	// Callers starts a responder that replies with the body of each request, and returns a call for each replica of
	// another service. A call fails if it gets a different body.
	Callers(ctx context.Context, name string, r Callers) ([]Call, error)
}

// Callers describes the replicas of a service that makes requests.
type Callers struct {
	Replicas int
	// Shared gives all replicas the same reply mailbox, instead of one each.
	Shared bool
	// Fail is called if the responder fails.
	Fail func(error)
}

const (
	// callers is how many goroutines call at once, unless a workload's name has that number.
	callers = 16
	// replicas is how many clients make requests.
	replicas = 32
	// requestRunFactor lengthens runs of requests, because a p99 needs many of them and a reply may take seconds.
	requestRunFactor = 3
	// fillers is how many goroutines send the backlog of single receives.
	fillers = 512
)

// TopicWorkloads returns the workloads that compare the routes, with ten subscribers and with one.
func TopicWorkloads() (all []Workload) {
	for _, subscribers := range []int{10, 1} {
		for _, route := range []Route{ViaPublish, ViaSenders, ViaFanout} {
			name := fmt.Sprint("topic-", subscribers, route)
			all = append(all, newCalls(name, publishes(subscribers, Topic{Route: route})))
		}
	}
	return all
}

// CallWorkloads returns the workloads for a [CallTarget]. Those that leave a backlog come last.
func CallWorkloads() []Workload {
	all := []Workload{
		newCalls("request-separate", requests(false)), newCalls("request-shared", requests(true)),
		newCalls("topic-10-shared", publishes(10, Topic{Shared: true})),
		newCalls("topic-10-sidecar", publishes(10, Topic{Route: ViaSidecar})),
	}
	all = append(all, TopicWorkloads()...)
	all = append(all, newCalls("send-16", waitingSends(callers)), newCalls("send-128", waitingSends(128)))
	receives := newCalls("receive-16", singleReceives)
	receives.Fills = true
	return append(all, receives)
}

// callLoad is a load whose goroutines each wait for one call after another.
type callLoad struct {
	*load
	name string
	body []byte
	last atomic.Uint64 // the sequence number of the latest body
}

func newCalls[T Target](name string, measure func(context.Context, T, *callLoad) (*Report, error)) Workload {
	run := func(ctx context.Context, t Target, o Options) (*Report, error) {
		target, ok := t.(T)
		if !ok {
			return nil, errors.New("this broker does not support these calls")
		}
		o.Senders, o.InFlight, o.Mailboxes = 1, 1, 1
		if err := o.checkReceived(); err != nil {
			return nil, err
		}
		defer t.Close()
		l, ctx := newLoad(ctx, o, o.Runs, 0, false, false)
		defer l.fail(nil)
		body := randomBody(rand.New(rand.NewPCG(o.Seed, 0)), o.Size)
		return measure(ctx, target, &callLoad{load: l, name: name, body: body})
	}
	return Workload{
		Name: name, Run: run, Receives: true, Unused: []string{"senders", "inflight", "mailboxes", "keyed", "rate"},
	}
}

// newBody returns a body with the next sequence number.
func (l *callLoad) newBody() []byte {
	body := slices.Clone(l.body)
	s := stamp{load: l.id, sequence: l.last.Add(1)}
	s.put(body)
	return body
}

// repeatCalls has a number of goroutines call until the last run ends, and notes each call in m. It reports what the
// load's own meter has counted. The first call that fails ends the load.
func (l *callLoad) repeatCalls(
	ctx context.Context, goroutines int, m *meter, call func(goroutine int) error,
) (*Report, error) {
	l.o.InFlight = goroutines / l.o.Senders
	for goroutine := range goroutines {
		l.flowing.Go(func() {
			for ctx.Err() == nil && l.over.Load() == 0 {
				began := time.Now()
				if err := call(goroutine); err != nil {
					l.fail(err)
					return
				}
				m.note(int(l.run.Load()), time.Since(began), nil)
			}
		})
	}
	runs, err := l.measure(ctx)
	if err != nil {
		l.fail(err)
	}
	if err := l.wait(ctx); err != nil {
		return nil, err
	}
	return l.finish(newReport(l.name, l.o), runs), nil
}

// waitingSends measures goroutines of one client that each wait for their send.
func waitingSends(goroutines int) func(context.Context, CallTarget, *callLoad) (*Report, error) {
	return func(ctx context.Context, t CallTarget, l *callLoad) (*Report, error) {
		q, err := t.Queue(ctx, l.name)
		if err != nil {
			return nil, err
		}
		return l.repeatCalls(ctx, goroutines, l.meters[0], func(int) error { return q.Send(ctx, l.newBody()) })
	}
}

// singleReceives measures goroutines of one client that each receive one message of a backlog and acknowledge it.
func singleReceives(ctx context.Context, t CallTarget, l *callLoad) (*Report, error) {
	q, err := t.Queue(ctx, l.name)
	if err != nil {
		return nil, err
	}
	var unsent, left atomic.Int64
	unsent.Store(l.o.Backlog / int64(l.o.Size))
	left.Store(unsent.Load())
	for range fillers {
		l.flowing.Go(func() {
			for ctx.Err() == nil && unsent.Add(-1) >= 0 {
				if err := q.Send(ctx, l.newBody()); err != nil {
					l.fail(err)
				}
			}
		})
	}
	if err := l.wait(ctx); err != nil {
		return nil, err
	}
	var taken arrivals
	return l.repeatCalls(ctx, callers, l.meters[0], func(int) error {
		if left.Add(-1) < 0 {
			return errors.New("the backlog ran out: use a larger --backlog or a shorter --duration")
		}
		body, err := q.Take(ctx)
		if err != nil {
			return err
		}
		first, err := taken.noteBody(body)
		if err == nil && !first {
			return errors.New("a message arrived again")
		}
		return err
	})
}

// publishes measures goroutines of one client that each wait for their publish. A copy counts when its subscriber gets
// it for the first time, and the latency is that of the call. Every copy must arrive.
func publishes(subscribers int, kind Topic) func(context.Context, CallTarget, *callLoad) (*Report, error) {
	return func(ctx context.Context, t CallTarget, l *callLoad) (*Report, error) {
		l.o.Mailboxes = subscribers
		calls, copies := newMeter(l.o.Runs), l.meters[0]
		var delivered atomic.Int64
		topic := kind
		topic.Fail = l.fail
		for range subscribers {
			var got arrivals
			topic.Handlers = append(topic.Handlers, func(body []byte) {
				if first, err := got.noteBody(body); err != nil {
					l.fail(err)
				} else if first {
					copies.note(int(l.run.Load()), 0, nil)
					delivered.Add(1)
				}
			})
		}
		publish, err := t.Topic(ctx, l.name, topic)
		if err != nil {
			return nil, err
		}
		report, err := l.repeatCalls(ctx, callers, calls, func(int) error { return publish(ctx, l.newBody()) })
		if err != nil {
			return nil, err
		}
		for i := range report.Runs {
			report.Runs[i].LatencyUS = latency(calls.histograms[i])
		}
		return report, awaitMessages(ctx, &delivered, int64(l.last.Load())*int64(subscribers))
	}
}

// requests measures the replicas of a service, which each make one request at a time.
func requests(shared bool) func(context.Context, RequestTarget, *callLoad) (*Report, error) {
	return func(ctx context.Context, t RequestTarget, l *callLoad) (*Report, error) {
		l.o.Senders = replicas
		l.o.Duration *= requestRunFactor
		calls, err := t.Callers(ctx, l.name, Callers{Replicas: replicas, Shared: shared, Fail: l.fail})
		if err != nil {
			return nil, err
		}
		return l.repeatCalls(ctx, replicas, l.meters[0], func(i int) error { return calls[i](ctx, l.newBody()) })
	}
}

// arrivals are the sequence numbers of the bodies that a receiver has got.
type arrivals struct {
	mu   sync.Mutex
	seen []bool
}

// noteBody checks a body, and reports whether it has arrived for the first time.
func (a *arrivals) noteBody(body []byte) (first bool, err error) {
	s, err := readStamp(body)
	if err != nil {
		return false, fmt.Errorf("receiving failed: %w", err)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for uint64(len(a.seen)) <= s.sequence {
		a.seen = append(a.seen, false)
	}
	first = !a.seen[s.sequence]
	a.seen[s.sequence] = true
	return first, nil
}
