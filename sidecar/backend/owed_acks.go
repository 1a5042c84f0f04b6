package backend

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/sys/beat"
)

const (
	// maxOwedAcks limits the acks that the backend repeats, and so their memory.
	maxOwedAcks = 10_000
	// repeatAcksEvery is the pause between two rounds of repetitions.
	repeatAcksEvery = time.Second
)

// owedAcks has the handles whose acks have failed in an outage. Few applications repeat an ack for as long as an outage
// lasts, and their finished jobs would run again.
type owedAcks struct {
	mu      sync.Mutex
	handles map[string]struct{}
}

// noteResults adds the handles whose acks did not reach the cluster, and removes the others.
func (o *owedAcks) noteResults(handles []string, results []error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for i, handle := range handles {
		switch {
		case !client.IsOutage(results[i]) || !isHandle(handle):
			delete(o.handles, handle)
		case o.handles == nil:
			o.handles = map[string]struct{}{handle: {}}
		case len(o.handles) < maxOwedAcks:
			o.handles[handle] = struct{}{}
		}
	}
}

func isHandle(text string) bool {
	_, err := client.ParseHandle(text)
	return err == nil
}

func (o *owedAcks) listHandles() []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Sorted(maps.Keys(o.handles))
}

// repeatAcks repeats the owed acks until Close.
func (b *Backend) repeatAcks() {
	for beat.Sleep(b.open, repeatAcksEvery) == nil {
		if handles := b.owed.listHandles(); len(handles) > 0 {
			b.Ack(b.open, handles...)
		}
	}
}

// AwaitOwedAcks waits until the cluster has answered every owed ack, or ctx is done. It returns how many are left.
func (b *Backend) AwaitOwedAcks(ctx context.Context) (left int) {
	for {
		left = len(b.owed.listHandles())
		if left == 0 || beat.Sleep(ctx, repeatAcksEvery/20) != nil {
			return left
		}
	}
}
