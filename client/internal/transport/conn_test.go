package transport

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"os"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/wire"
)

// Some requests wait for long while others come and go, also when the ids wrap around.
func TestRequests(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	r := requests{last: ^uint32(0) - 500}
	if r.find(7) != nil || len(r.waiters()) != 0 {
		t.Fatal("something waits")
	}
	waiting := map[uint32]Waiter{}
	for i := range 20_000 {
		if len(waiting) == 0 || random.IntN(len(waiting)+200) < 150 {
			n, w := r.nextID(), new(Call)
			if n == 0 || waiting[n] != nil {
				t.Fatalf("number %d is not free", n)
			}
			r.put(n, w, i)
			waiting[n] = w
		}
		for n, w := range waiting { // take one at random
			u := r.find(n)
			if u == nil || u.waiter != w {
				t.Fatalf("request %d: %v", n, u)
			}
			if n%97 != 0 && random.IntN(2) == 0 {
				r.remove(u)
				delete(waiting, n)
				if r.find(n) != nil {
					t.Fatalf("request %d waits again", n)
				}
			}
			break
		}
		if r.taken != len(waiting) || 2*r.taken > len(r.slots)+1 {
			t.Fatalf("%d of %d slots for %d requests", r.taken, len(r.slots), len(waiting))
		}
		if i%1000 == 0 && len(r.waiters()) != len(waiting) {
			t.Fatalf("%d wait, not %d", len(r.waiters()), len(waiting))
		}
	}
	if len(waiting) < 20 {
		t.Errorf("only %d requests waited at the end", len(waiting))
	}
	for n := range uint32(2000) {
		if u := r.find(n); (u != nil) != (waiting[n] != nil) {
			t.Errorf("request %d: %v", n, u)
		}
	}
}

// lateSource makes a frame while something happens to its connection.
type lateSource struct {
	meanwhile func()
	answers   []error
}

func (s *lateSource) Frame(dst []byte, _ *Conn, _ uint32) ([]byte, Waiter, bool) {
	s.meanwhile()
	return append(dst, "a request"...), s, false
}

func (s *lateSource) Dropped(*Conn, error) {}
func (s *lateSource) Subscribed() bool     { return false }

func (s *lateSource) Answer(_ *Conn, _ wire.Type, _ []byte, err error) {
	s.answers = append(s.answers, err)
}

type noPacker struct{}

func (noPacker) Pack(buf []byte, _ int, _ Waiter) ([]byte, bool) { return buf, false }
func (noPacker) Flush(dst []byte) []byte                         { return dst }

// A request that the client reports as not sent must not be written, even if its frame was already made when the
// connection ended or the node sent a GoAway. Frames before it in the buffer are still written.
func TestNotSentIsNotWritten(t *testing.T) {
	for name, meanwhile := range map[string]func(*Conn){
		"the connection ends": func(c *Conn) {
			c.mu.Lock()
			c.err = errs.ErrConnLost
			c.mu.Unlock()
		},
		"the node goes away": func(c *Conn) { c.handleNotice(wire.TypeGoAway, nil) },
	} {
		c := &Conn{packer: noPacker{}, wake: make(chan struct{}, 1), dead: make(chan struct{})}
		c.lastLook.born = time.Now()
		c.Hello.Limits.InFlightRequests, c.Hello.Limits.InFlightBytes = 1000, 1<<20
		s := &lateSource{meanwhile: func() { meanwhile(c) }}
		if !c.Enqueue(s) {
			t.Fatal(name)
		}
		buf := c.gatherFrames([]byte("before"))
		if len(s.answers) != 1 || !errors.Is(s.answers[0], errs.ErrNotSent) {
			t.Errorf("%s: its waiter was told %v", name, s.answers)
		}
		if string(buf) != "before" {
			t.Errorf("%s: %q is written", name, buf)
		}
	}
}

// silentSource has nothing to send.
type silentSource struct{}

func (silentSource) Frame(dst []byte, _ *Conn, _ uint32) ([]byte, Waiter, bool) {
	return dst, nil, false
}
func (silentSource) Dropped(*Conn, error) {}

// countingPacker counts how often the writer has finished gathering.
type countingPacker struct {
	sources, writes int
}

func (p *countingPacker) Pack(buf []byte, _ int, _ Waiter) ([]byte, bool) {
	p.sources++
	return buf, false
}

func (p *countingPacker) Flush(dst []byte) []byte {
	p.writes += min(p.sources, 1)
	p.sources = 0
	return dst
}

// On a busy connection, the requests of all runnable goroutines share a write. On a quiet one, the first request waits
// for nobody. Go's scheduler sometimes departs from its order, hence the margin.
func TestOnlyABusyWriterYields(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	for pause, wantShared := range map[time.Duration]bool{time.Millisecond: true, 20 * time.Millisecond: false} {
		synctest.Test(t, func(t *testing.T) {
			var p countingPacker
			c := &Conn{packer: &p, wake: make(chan struct{}, 1), dead: make(chan struct{})}
			c.lastLook.born = time.Now()
			defer close(c.dead)
			go c.writeLoop()
			const rounds = 400
			for range rounds {
				time.Sleep(pause)
				for range 4 {
					go c.Enqueue(silentSource{})
				}
				synctest.Wait()
			}
			if shared := p.writes <= rounds*5/4; shared != wantShared || p.writes < rounds {
				t.Errorf("%d bursts of requests, %v apart, made %d writes", rounds, pause, p.writes)
			}
		})
	}
}

// A dial that fails slowly is not a refusal, because the node may be there.
func TestSlowDialIsNoRefusal(t *testing.T) {
	for _, tt := range []struct {
		err     error
		refused bool
	}{
		{errors.New("connection refused"), true},
		{&net.OpError{Op: "dial", Err: os.ErrDeadlineExceeded}, false},
		{context.DeadlineExceeded, false},
	} {
		tr := new(Transport)
		tr.Dial = func(context.Context, string) (net.Conn, error) { return nil, tt.err }
		err := tr.newAttempt("n1", "n1:7420").run(t.Context(), nil, nil)
		failure, _ := errors.AsType[*stepError](err)
		if got := failure.isRefusal(); got != tt.refused || !errors.Is(err, tt.err) {
			t.Errorf("%v: refused %v", tt.err, got)
		}
	}
}

func TestSuspensionIsNotTheNodesSilence(t *testing.T) {
	now := time.Now()
	asked := pingWait{sent: now, looked: now}
	asked.addElapsed(now.Add(time.Hour), time.Second/4)
	if asked.open >= AnswerTimeout-AskAfter {
		t.Errorf("the ping counts as unanswered for %v", asked.open)
	}
}

// A subscription makes no request that could find out, so the connection must end by itself.
func TestConnectionEndsAfterAFreeze(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, _ := net.Pipe()
		c := &Conn{lookEvery: time.Second / 4, dead: make(chan struct{})}
		c.tls = &tlsConn{gather: &gatherConn{Conn: near}}
		c.lastLook.born = time.Now()
		time.Sleep(65 * time.Second)
		c.lastRead.born = time.Now() // What has waited in the socket is read first.
		go c.keepAliveLoop()
		time.Sleep(time.Second)
		select {
		case <-c.dead:
		default:
			t.Error("the connection has not ended")
			close(c.dead)
		}
	})
}
