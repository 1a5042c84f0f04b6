package local

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/sealmq/sealmq/broker"
)

// inProcessNode is an instance that runs inside this process.
type inProcessNode struct {
	broker *broker.Broker
	once   sync.Once
	done   chan struct{}
}

// startInProcess opens a node's broker inside this process. It does not wait until the node is ready.
func (c *Cluster) startInProcess(n *Node) (instance, error) {
	o := n.Options
	o.Logger = slog.New(slog.DiscardHandler)
	if c.Logger != nil {
		o.Logger = c.Logger(n.Name)
	}
	if c.Fatal != nil {
		o.Fatal = func(err error) { c.Fatal(n.Name, err) }
	}
	b, err := broker.Open(context.Background(), o)
	if err != nil {
		return nil, err
	}
	return &inProcessNode{broker: b, done: make(chan struct{})}, nil
}

// readyEvery is how often a node in this process is asked whether it is ready. That depends on its groups and on the
// grants together, and there is no event for it.
const readyEvery = 5 * time.Millisecond

func (i *inProcessNode) waitReady(ctx context.Context) error {
	tick := time.NewTicker(readyEvery)
	defer tick.Stop()
	for !i.broker.Ready() {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-i.done:
			return errors.New("the node was stopped")
		case <-tick.C:
		}
	}
	return nil
}

func (i *inProcessNode) stop(ctx context.Context) error {
	var err error
	i.once.Do(func() {
		err = i.broker.Shutdown(ctx)
		close(i.done)
	})
	return err
}

func (i *inProcessNode) kill() {
	i.once.Do(func() {
		i.broker.Close()
		close(i.done)
	})
}

func (i *inProcessNode) ended() <-chan struct{} { return i.done }

func (i *inProcessNode) pid() int { return 0 }
