package server

import (
	"crypto/tls"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/internal/sys/share"
)

// TestStrangersMakeRoom checks that a new connection replaces the oldest stranger if that has had its time, and is
// refused otherwise.
func TestStrangersMakeRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Server{outboxes: &budget{}}
		l := newListener(s, nil, nil)
		var conns []*conn
		come := func() error {
			ours, theirs := net.Pipe()
			if len(conns) == 0 {
				go theirs.Read(make([]byte, 16))
			}
			c := newConn(s, ours, &tls.Config{})
			conns = append(conns, c)
			return l.addStranger(c)
		}
		for i := range Strangers {
			if err := come(); err != nil {
				t.Fatalf("the %dth: %v", i, err)
			}
		}
		if err := come(); !errors.Is(err, errCrowded) {
			t.Errorf("one too many: %v", err)
		}
		answered := conns[0] // the node's answer to its handshake gives it more time
		conns = conns[1:]
		socketOf(answered.tls).Write([]byte("answer"))
		time.Sleep(share.Patience + 1)
		if err := come(); err != nil {
			t.Errorf("later: %v", err)
		}
		closed := func(c *conn) bool { return c.tls.SetDeadline(time.Time{}) != nil }
		if closed(answered) || !closed(conns[0]) || closed(conns[1]) {
			t.Error("not just the first idle one was closed")
		}
		if err := l.admit(conns[2]); err != nil || l.count() != 1 || come() != nil || closed(conns[1]) {
			t.Errorf("admitted: %v; %d clients, and its place must be free", err, l.count())
		}
		for _, c := range append(conns, answered) {
			l.remove(c)
		}
		if l.count() != 0 || len(l.strangers) != 0 {
			t.Errorf("%d clients, %d strangers", l.count(), len(l.strangers))
		}
	})
}

func TestAnsweredHandshakeGetsMoreTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Server{outboxes: &budget{}}
		ours, theirs := net.Pipe()
		c := newConn(s, ours, &tls.Config{})
		if err := newListener(s, nil, nil).addStranger(c); err != nil {
			t.Fatal(err)
		}
		c.tls.SetDeadline(time.Now().Add(time.Second))
		go theirs.Read(make([]byte, 16))
		socketOf(c.tls).Write([]byte("answer"))
		began := time.Now()
		if _, err := ours.Read(make([]byte, 1)); time.Since(began) != share.BegunPatience {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}
