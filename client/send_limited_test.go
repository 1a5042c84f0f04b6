package client

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/wire"
)

func TestSenderComesBackWhenItIsTold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		bob := f.client(t, "bob")
		mustCreate(t, bob, "box")
		limited := &wire.Failure{Code: wire.CodeRateLimited, RetryAfterMillis: 7000}
		f.onRequest(nth(wire.TypeSend, 1, fault{failure: limited}))
		began := time.Now()
		mustSend(t, bob, "box", "x")
		if took := time.Since(began); took != 7*time.Second {
			t.Errorf("it came back after %v", took)
		}
	})
}
