// Package harness has the steps that tests of real clusters share: starting and stopping nodes, creating identities,
// granting, connecting and waiting. They work in real time and in a bubble, on real and on simulated disks.
//
// Most tests should use package clienttest, which is built from these steps. Use them directly if a test needs its own
// node options, disks or processes. Steps that the simulator needs return errors; the others fail the test. Suites that
// test a built program from outside use [Program].
package harness

import (
	"context"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/local"
)

// Patience is how long a test waits for something that must happen. It is long enough for a very busy machine.
const Patience = 2 * time.Minute

// Start starts the nodes of a new cluster and waits until they are ready. They are killed when the test ends.
func Start(t testing.TB, c *local.Cluster) {
	t.Helper()
	t.Cleanup(c.Close)
	StartStopped(t, c)
}

// StartStopped starts the nodes that are not running, and waits until all nodes are ready.
func StartStopped(t testing.TB, c *local.Cluster) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	defer cancel()
	if err := c.Start(ctx); err != nil {
		t.Fatalf("starting the nodes: %v", err)
	}
}

// Connect returns a client that is closed when the test ends.
func Connect(t testing.TB, o client.Options) *client.Client {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	defer cancel()
	c, err := client.Connect(ctx, o)
	if err != nil {
		t.Fatalf("connecting: %v", err)
	}
	t.Cleanup(func() { c.CloseContext(t.Context()) }) // That context has ended, so no Sender delays the test.
	return c
}

// Eventually waits until a condition holds, and fails the test after [Patience].
func Eventually(t testing.TB, what string, holds func() bool) {
	t.Helper()
	if !Poll(holds) {
		t.Fatalf("waited in vain: %s", what)
	}
}

// Poll reports whether a condition holds within [Patience]. The pauses grow, because polling is all that a wait costs
// in virtual time.
func Poll(holds func() bool) bool {
	for began := time.Now(); !holds(); {
		waited := time.Since(began)
		if waited > Patience {
			return false
		}
		time.Sleep(min(5*time.Millisecond+waited/4, 500*time.Millisecond))
	}
	return true
}
