package clustertest

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/test/sim/bubble"
	"github.com/sealmq/sealmq/test/sim/simnet"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/wire"
)

// TestGarbage sends every type of message with bytes that are no such message. Each must be refused with a code, and
// nothing may break.
func TestGarbage(t *testing.T) { Simulate(t, testGarbage) }

func testGarbage(t *testing.T) {
	c := StartCommon(t)
	unharmed := Bystander(t, c)
	random := rand.New(rand.NewPCG(1, 2))
	payloads := [][]byte{nil, {0}, {255}, make([]byte, 40), make([]byte, 2000)}
	for range 5 {
		b := make([]byte, random.IntN(200))
		for i := range b {
			b[i] = byte(random.Uint32())
		}
		payloads = append(payloads, b)
	}
	conn := c.Dial(t, "n1", "garbage")
	for _, typ := range append(wire.Types(), 0, 8, 50, 150, 255) {
		if slices.Contains(OwnRequests, typ) {
			continue // these have no answer
		}
		for _, payload := range payloads {
			conn.Last++
			b := binary.BigEndian.AppendUint32(nil, uint32(5+len(payload)))
			b = binary.BigEndian.AppendUint32(append(b, byte(typ)), conn.Last)
			conn.Write(append(b, payload...))
			f, err := conn.Read()
			if err != nil {
				t.Fatalf("%v %x: %v", typ, payload, err)
			}
			no, failed := f.Message.(*wire.Failure)
			if failed && f.Request == 0 {
				if _, err := conn.Ended(); !IsEnd(err) {
					t.Errorf("%v: after %v the connection goes on: %v", typ, no.Code, err)
				}
				conn.Close()
				conn = c.Dial(t, "n1", "garbage")
			} else if f.Request != conn.Last {
				t.Fatalf("%v: came %+v", typ, f)
			}
			if failed && no.Code.Outcome() != wire.Definite {
				t.Errorf("%v %x: %v %q", typ, payload, no.Code, no.Detail)
			}
		}
	}
	// A message without bytes is valid if it has nothing but a list.
	Expect[*wire.MailboxCreateReply](t, conn.Call(&wire.MailboxCreate{}))
	unharmed()
}

// TestPipelineWithoutReading checks that the node stops reading from a client that sends requests without reading the
// answers, and that the client loses no answer.
func TestPipelineWithoutReading(t *testing.T) {
	testkit.NotUnderRace(t)
	t.Parallel()
	if testkit.Long(t) {
		pipelineWithoutReading(t, Common.Get(t), 100_000) // The buffers of real sockets hold many megabytes.
		return
	}
	bubble.Run(t, func(t *testing.T) {
		simnet.New(t, simnet.Options{Buffer: 64 << 10})
		pipelineWithoutReading(t, StartCommon(t), 25_000)
	})
}

func pipelineWithoutReading(t *testing.T, c *Cluster, requests int) {
	conn := c.Dial(t, "n1", "greedy")
	// Long enough that the buffers of the sockets cannot hold all requests.
	request := &wire.SlotMap{Options: wire.Options{{Tag: 99, Value: make([]byte, 250)}}}
	var written atomic.Int64
	done := make(chan struct{})
	go func() {
		defer close(done)
		for i := 0; i < requests; i += 100 {
			var b []byte
			for j := range 100 {
				b = wire.AppendFrame(b, uint32(i+j+2), request)
			}
			if _, err := conn.Tls.Write(b); err != nil {
				return
			}
			written.Add(100)
		}
	}()
	unharmed := Bystander(t, c)
	last := int64(-1)
	Eventually(t, "the node to stop listening", func() bool {
		unharmed()
		now := written.Load()
		stalled := now == last && now > 0
		last = now
		time.Sleep(50 * time.Millisecond)
		return stalled
	})
	if last == int64(requests) {
		t.Error("the node took everything in")
	}
	seen := make([]bool, requests)
	for range requests {
		f, err := conn.Read()
		if err != nil {
			t.Fatal(err)
		}
		Expect[*wire.SlotMapReply](t, f.Message)
		if i := f.Request - 2; seen[i] {
			t.Fatalf("request %d was answered twice", f.Request)
		} else {
			seen[i] = true
		}
	}
	<-done
}

func TestTooManyRequestsInFlight(t *testing.T) { Simulate(t, testTooManyRequestsInFlight) }

func testTooManyRequestsInFlight(t *testing.T) {
	c := StartCommon(t)
	c.Grant(t, "flight", wire.ActionManage, "flight.*")
	var boxes []wire.MailboxRef // Ending the pulls that wait for one mailbox takes quadratic time.
	for i := 0; len(boxes) < 8; i++ {
		if name := fmt.Sprint("flight.", i); c.GroupOf(name) == c.GroupOf("flight.box") {
			boxes = append(boxes, c.Mailbox(t, "flight", name))
		}
	}
	Eventually(t, "a leader that stays for a while", func() bool {
		conn := c.Leading(t, "flight", "flight.box")
		defer conn.Close()
		limit := int(conn.Hello.Limits.InFlightRequests)
		m := Pull(boxes[0])
		m.WaitMillis = 60_000
		var b []byte
		for i := range limit + 5 {
			m.Attempt, m.Mailbox = Random16(), boxes[i%len(boxes)]
			b = wire.AppendFrame(b, uint32(i+10), m)
		}
		go conn.Tls.Write(b)
		for range 5 {
			f, err := conn.Read()
			if err != nil {
				t.Fatal(err)
			}
			answer, failed := f.Message.(*wire.Failure)
			if failed && (answer.Code == wire.CodeNotLeader || answer.Code == wire.CodeUnavailable) {
				return false
			}
			if !failed || answer.Code != wire.CodeOverloaded {
				t.Fatalf("came %+v, not overloaded", f.Message)
			}
		}
		Bystander(t, c)()
		return true
	})
}
