package server

import (
	"testing"
	"testing/synctest"
	"time"
)

// 10,000 replicas of a service start at once. After that each principal has a rate, and no other one has to wait for
// it.
func TestSessionRates(t *testing.T) {
	var rates sessionRates
	synctest.Test(t, func(t *testing.T) {
		may := func(principal string, mailbox byte) int {
			for i := range 20_000 {
				if rates.admitSessions(principal, [16]byte{mailbox}, 1) != nil {
					return i
				}
			}
			return 20_000
		}
		if got := may("ada", 1); got != 10_000 {
			t.Errorf("%d sessions at once", got)
		}
		if bob, other := may("bob", 1), may("ada", 2); bob != 10_000 || other != 10_000 {
			t.Errorf("another principal begins %d, and the same one %d in another mailbox", bob, other)
		}
		time.Sleep(10 * time.Second)
		if got := may("ada", 1); got != 500 {
			t.Errorf("%d sessions in ten seconds", got)
		}
		busy := rates.of[sessionsOf{"ada", [16]byte{1}}]
		for i := range maxSessionLimiters + 10 {
			rates.of[sessionsOf{mailbox: [16]byte{byte(i), byte(i >> 8), byte(i >> 16), 9}}] = busy
		}
		if may("cyd", 1); len(rates.of) > maxSessionLimiters {
			t.Errorf("%d rates are remembered", len(rates.of))
		}
	})
}
