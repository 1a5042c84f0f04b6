package bench

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fake is a target that answers at once, or fails from a certain message on.
type fake struct {
	mailboxes int
	sent      atomic.Int64
	inFlight  atomic.Int64
	most      atomic.Int64
	keys      atomic.Int64
	failFrom  int64
	holds     int64       // this message is answered when the function in held is called
	held      chan func() // nil if every message is answered at once

	queues []chan []byte     // messages of each mailbox, for receivers
	spoil  func([]byte) bool // may change a body, and reports whether it is delivered twice; may be nil
	acked  atomic.Int64
}

func (f *fake) Open(_ context.Context, n int) error {
	f.mailboxes = n
	for range n {
		f.queues = append(f.queues, make(chan []byte, 1<<16))
	}
	return nil
}

func (f *fake) Close() error                           { return nil }
func (f *fake) Sender(context.Context) (Sender, error) { return fakeSender{f}, nil }
func (f *fake) Receiver(_ context.Context, mailbox int) (Receiver, error) {
	return fakeReceiver{f, f.queues[mailbox]}, nil
}

type fakeReceiver struct {
	*fake
	queue chan []byte
}

type fakeMessage []byte

func (m fakeMessage) Body() []byte { return m }

func (r fakeReceiver) Receive(ctx context.Context, most int) (got []Received, err error) {
	select {
	case b := <-r.queue:
		got = append(got, fakeMessage(b))
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	for len(got) < most && len(r.queue) > 0 {
		got = append(got, fakeMessage(<-r.queue))
	}
	return got, nil
}

func (r fakeReceiver) Ack(_ context.Context, messages []Received) error {
	r.acked.Add(int64(len(messages)))
	return nil
}

type fakeSender struct{ *fake }

func (s fakeSender) Send(_ context.Context, mailbox int, body []byte, key string, done func(error)) {
	if mailbox < 0 || mailbox >= s.mailboxes || len(body) == 0 {
		panic("load outside its bounds")
	}
	if key != "" {
		s.keys.Add(1)
	}
	body = slices.Clone(body)
	twice := s.spoil != nil && s.spoil(body)
	s.deliver(mailbox, body)
	if twice {
		s.deliver(mailbox, body)
	}
	n := s.inFlight.Add(1)
	for most := s.most.Load(); n > most && !s.most.CompareAndSwap(most, n); most = s.most.Load() {
	}
	number := s.sent.Add(1)
	if s.held != nil && number == s.holds {
		s.held <- func() { s.answer(number, done) }
		return
	}
	s.answer(number, done)
}

// deliver puts a body into its mailbox. It drops the body if the queue is full, because some workloads only send.
func (f *fake) deliver(mailbox int, body []byte) {
	select {
	case f.queues[mailbox] <- body:
	default:
	}
}

func (f *fake) answer(number int64, done func(error)) {
	f.inFlight.Add(-1)
	if f.failFrom > 0 && number >= f.failFrom {
		done(errFake)
	} else {
		done(nil)
	}
}

var errFake = errors.New("fake failure")

// TestOneIsNotAnswered: a message without an answer must take only one of the places in flight. Those after it must not
// have to wait.
func TestOneIsNotAnswered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := Options{Size: 1, Senders: 1, InFlight: 2, Mailboxes: 1, Rate: 1000, Duration: time.Second, Runs: 1}
		f := &fake{holds: 2, held: make(chan func(), 1)} // the first one opens a session
		var before int64
		answered := make(chan struct{})
		go func() {
			defer close(answered)
			release := <-f.held
			time.Sleep(o.Duration / 2)
			before = f.sent.Load()
			release()
		}()
		if _, err := Send(t.Context(), f, o); err != nil {
			t.Fatal(err)
		}
		<-answered
		if before < 100 {
			t.Errorf("%d messages were sent beside one without an answer", before)
		}
		if n := f.inFlight.Load(); n != 0 {
			t.Errorf("%d messages have no answer at the end", n)
		}
	})
}

// TestSendEndsWithItsContext: when the context ends, Send must not wait for answers that never come.
func TestSendEndsWithItsContext(t *testing.T) {
	o := Options{Size: 1, Senders: 1, InFlight: 2, Mailboxes: 1, Duration: time.Hour, Runs: 1}
	f := &fake{holds: 2, held: make(chan func(), 1)}
	ctx, cancel := context.WithCancel(t.Context())
	go func() { <-f.held; cancel() }()
	if _, err := Send(ctx, f, o); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
}

func TestSend(t *testing.T) {
	f := &fake{}
	o := Options{
		Size: 100, Senders: 3, InFlight: 7, Mailboxes: 20, Keyed: true, Duration: 20 * time.Millisecond, Runs: 3,
		Seed: 1,
	}
	r, err := Send(t.Context(), f, o)
	if err != nil {
		t.Fatal(err)
	}
	var messages int64
	for i, run := range r.Runs {
		messages += run.Messages
		if run.Messages == 0 || run.PerSec <= 0 || run.LatencyUS.Max < run.LatencyUS.P50 || run.Errors != 0 {
			t.Errorf("run %d: %+v", i, run)
		}
		if run.CPUPerMillion != 0 || run.DiskBytesPerPayloadByte != 0 {
			t.Errorf("run %d has figures that nobody measured: %+v", i, run)
		}
	}
	if messages > f.sent.Load() || len(r.Runs) != 3 || r.PerSecMin > r.PerSecMedian || r.PerSecMedian > r.PerSecMax {
		t.Errorf("%d messages counted of %d sent: %+v", messages, f.sent.Load(), r)
	}
	if most := f.most.Load(); most > int64(o.Senders*o.InFlight) {
		t.Errorf("%d in flight", most)
	}
	if f.keys.Load() == 0 {
		t.Error("keyed load without keys")
	}
}

func TestSendStopsAtFailure(t *testing.T) {
	o := Options{Size: 1, Senders: 2, InFlight: 2, Duration: time.Hour, Runs: 1}
	if _, err := Send(t.Context(), &fake{failFrom: 1000}, o); !errors.Is(err, errFake) {
		t.Fatal(err)
	}
	if _, err := Send(t.Context(), &fake{failFrom: 1}, o); !errors.Is(err, errFake) {
		t.Fatal(err)
	}
}

func TestUsage(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "f"), make([]byte, 1<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	u, err := UsageOf([]int{os.Getpid()}, []string{dir})
	if errors.Is(err, errors.ErrUnsupported) {
		t.Skip(err)
	}
	if err != nil || u.RSSBytes < 1<<20 || u.DiskBytes < 1<<19 {
		t.Fatalf("%+v, %v", u, err)
	}
}

func TestLimits(t *testing.T) {
	dir := t.TempDir()
	l, err := MeasureLimits(dir)
	if err != nil || l.FdatasyncP50US <= 0 || l.DiskWriteMBps <= 0 || l.AESGCMMBps <= 0 || l.LoopbackTLSMBps <= 0 ||
		l.MemoryReadNS <= 0 {
		t.Fatalf("%+v, %v", l, err)
	}
	if left, _ := os.ReadDir(dir); len(left) != 0 {
		t.Fatal("left a file behind")
	}
}
