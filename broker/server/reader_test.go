package server

import (
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/wire"
)

// readers returns the ids of the goroutines that read a connection and have made no handshake.
func readers() (ids []string) {
	dump := make([]byte, 1<<22)
	for stack := range strings.SplitSeq(string(dump[:runtime.Stack(dump, true)]), "\n\n") {
		if strings.Contains(stack, "server.(*reader).read(") && !strings.Contains(stack, "(*listener).handle(") {
			ids = append(ids, strings.Fields(stack)[1])
		}
	}
	return ids
}

func TestIdleReaderLeavesItsLargeStack(t *testing.T) {
	_, dial := serve(t, newFakeNode(t))
	c := dial("ada")
	afterPings := func() []string {
		answer[*wire.Pong](c, &wire.Ping{})
		answer[*wire.Pong](c, &wire.Ping{}) // Any move is complete when this one is answered.
		return readers()
	}
	first := afterPings()
	if len(first) != 1 {
		t.Fatalf("after the hello, the readers are %v", first)
	}
	if now := afterPings(); !slices.Equal(now, first) {
		t.Errorf("pings alone moved the reader from %v to %v", first, now)
	}
	answer[*wire.SlotMapReply](c, &wire.SlotMap{})
	if now := afterPings(); len(now) != 1 || slices.Equal(now, first) {
		t.Errorf("after a request, the readers are %v, and were %v", now, first)
	}
}

func TestReaderKeepsBufferedFramesWhenItMoves(t *testing.T) {
	_, dial := serve(t, newFakeNode(t))
	c := dial("ada")
	const requests = 1000
	var frames []byte
	for id := uint32(1); id <= requests; id += 2 {
		frames = wire.AppendFrame(wire.AppendFrame(frames, id, &wire.SlotMap{}), id+1, &wire.Ping{})
	}
	if _, err := c.tls.Write(frames); err != nil {
		t.Fatal(err)
	}
	for want := uint32(1); want <= requests; want++ {
		if m, id, err := c.read(); err != nil || id != want || m.Type() == wire.TypeFailure {
			t.Fatalf("reply %d is %+v for request %d: %v", want, m, id, err)
		}
	}
}
