package broker

import (
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/internal/sys/share"
)

func TestOperatorPortIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		note := limitConnections(share.NewLobby(operatorPlaces), share.NewLobby(operatorPlaces))
		open := func(c net.Conn) bool { return c.SetDeadline(time.Time{}) == nil }
		come := func(n int, states ...http.ConnState) (stay []net.Conn) {
			for range n {
				c, _ := net.Pipe()
				for _, state := range states {
					note(c, state)
				}
				if open(c) {
					stay = append(stay, c)
				}
			}
			return stay
		}
		asking := []http.ConnState{http.StateNew, http.StateActive, http.StateIdle, http.StateActive}
		known, silent := come(1000, asking...), come(1000, http.StateNew)
		if len(known) != operatorPlaces || len(silent) != operatorPlaces {
			t.Fatalf("%d connections with requests stay, and %d silent ones", len(known), len(silent))
		}
		time.Sleep(share.Patience + 1)
		note(known[1], http.StateClosed)
		if len(come(1, asking...)) != 1 || open(silent[0]) || !open(known[0]) {
			t.Error("a silent connection does not make room for an operator")
		}
	})
}
