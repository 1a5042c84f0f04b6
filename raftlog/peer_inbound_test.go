package raftlog

import (
	"testing"
	"testing/synctest"
	"time"
)

// Silent connections do not keep other nodes out, however many there are. The oldest one is closed once it has taken
// longer than an honest handshake does.
func TestSilentConnectionsMakeRoom(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := newTestNet(t, 0)
		c.start("n1")
		defer c.stop("n1")
		for range GreetingConns {
			defer c.dialRaw("n3", "n1").close(errClosed)
		}
		synctest.Wait()
		time.Sleep(handshakeTimeout / 2)
		r := c.dialRaw("n2", "n1")
		defer r.close(errClosed)
		if w, err := r.greet(helloOf("n2", "n1", channelControl)); err != nil || w.refusal != accepted {
			t.Errorf("a node that says hello is answered by %+v, %v", w, err)
		}
	})
}
