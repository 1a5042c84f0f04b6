package nodes

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/network"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/provision"
	"github.com/sealmq/sealmq/wire"
)

// FirstStart gives the waiting nodes of a new cluster their first replicas. It does so only if every node says that it
// is waiting, so no node that remembers a vote is left. It can be repeated after any failure.
type FirstStart struct {
	Operator *pki.Credentials
	Nodes    map[string]string // client addresses by node; the nodes name those that are missing
	Address  string            // leads to any node; used if Nodes is empty

	// Permit is a [provision.StartPermit]. It is spent after all nodes are prepared, and before the first one may run.
	Permit interface {
		Check() error
		Spend(nodes []string) error
	}
	// AskMembers returns the client addresses that a running node names.
	AskMembers func(context.Context) (map[string]string, error)

	released, metRunning bool
}

// MetRunning reports whether a node was running that [FirstStart.Run] has not started.
func (s *FirstStart) MetRunning() bool { return s.metRunning }

// Run tries until ctx is done, and reports whether it has started any node.
func (s *FirstStart) Run(ctx context.Context) (started bool, err error) {
	var cause error
	for {
		err := s.tryStart(ctx)
		if e, ok := errors.AsType[*ca.Error](err); !ok || e.Kind != ca.Unreachable {
			return s.released, err
		}
		if cause == nil || ctx.Err() == nil {
			cause = err
		}
		select {
		case <-ctx.Done():
			return s.released, cause
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// tryStart makes one attempt at the first start. If no node is running, it prepares all nodes and spends the permit. It
// then releases every prepared node.
func (s *FirstStart) tryStart(ctx context.Context) error {
	addresses, replies, err := s.askAllNodes(ctx)
	if err != nil {
		return err
	}
	names := slices.Sorted(maps.Keys(replies))
	if !slices.ContainsFunc(names, func(name string) bool { return replies[name] == nil }) {
		if err := s.prepareAll(ctx, addresses, replies); err != nil {
			return err
		}
		if err := s.Permit.Spend(names); err != nil {
			return fmt.Errorf("no node was started, because the permit cannot be spent: %w", err)
		}
	}
	for _, name := range names {
		if replies[name] == nil || !replies[name].Prepared {
			continue
		}
		s.released = true
		if _, err := s.sendStep(ctx, name, addresses[name], broker.StartRelease); err != nil {
			return err
		}
	}
	return nil
}

// askAllNodes asks every node that the context or another node names for its state. It returns their addresses and
// replies by name. The reply of a running node is nil.
func (s *FirstStart) askAllNodes(ctx context.Context) (map[string]string, map[string]*broker.StartReply, error) {
	if len(s.Nodes) == 0 {
		first, err := s.sendStep(ctx, "", s.Address, broker.StartAsk)
		if err != nil {
			return nil, nil, err
		} else if first != nil {
			s.Nodes = first.Members
		}
	}
	addresses, replies := map[string]string{}, map[string]*broker.StartReply{}
	if err := s.askNewNodes(ctx, s.Nodes, addresses, replies); err != nil {
		return nil, nil, err
	}
	if len(replies) > 0 && !s.metRunning {
		return addresses, replies, nil
	}
	members, err := s.AskMembers(ctx)
	if err != nil {
		return nil, nil, err
	}
	if err := s.askNewNodes(ctx, members, addresses, replies); err != nil {
		return nil, nil, err
	}
	return addresses, replies, nil
}

// askNewNodes asks the named nodes that are not in addresses yet, and then the nodes that those name. It adds the
// results to addresses and replies. It asks in parallel, so that a node that hangs does not hide a running one.
func (s *FirstStart) askNewNodes(ctx context.Context, named, addresses map[string]string,
	replies map[string]*broker.StartReply) error {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(named)), func(name string) bool {
		_, asked := addresses[name]
		return asked
	})
	got, failures := make([]*broker.StartReply, len(names)), make([]error, len(names))
	var asking sync.WaitGroup
	for i, name := range names {
		asking.Go(func() { got[i], failures[i] = s.sendStep(ctx, name, named[name], broker.StartAsk) })
	}
	asking.Wait()
	more := map[string]string{}
	for i, name := range names {
		addresses[name], replies[name] = named[name], got[i]
		if got[i] != nil {
			maps.Copy(more, got[i].Members)
		} else if failures[i] == nil && !s.released {
			s.metRunning = true
		}
	}
	if err := cmp.Or(failures...); err != nil || len(more) == 0 {
		return err
	}
	return s.askNewNodes(ctx, more, addresses, replies)
}

// prepareAll tells every waiting node to prepare its first replicas, and updates replies. It first checks the permit,
// that no node has seen the cluster running, and that all name the same members.
func (s *FirstStart) prepareAll(ctx context.Context, addresses map[string]string,
	replies map[string]*broker.StartReply) (err error) {
	names := slices.Sorted(maps.Keys(replies))
	for _, name := range names {
		if replies[name].HasRun {
			return &ca.Error{Kind: ca.Conflict,
				Message: name + " has seen this cluster running", Hint: provision.RejoinHint}
		}
		if err := s.Permit.Check(); err != nil && !replies[name].Prepared {
			return err
		}
		if listed := slices.Sorted(maps.Keys(replies[name].Members)); !slices.Equal(listed, names) {
			return &ca.Error{Kind: ca.Refused,
				Message: fmt.Sprintf("%s was created for a cluster of %v, not of %v", name, listed, names),
				Hint:    "only the nodes of sealmq init can start a cluster. If it has run before, restore a backup"}
		}
	}
	for _, name := range names {
		if replies[name], err = s.sendStep(ctx, name, addresses[name], broker.StartPrepare); err != nil {
			return err
		} else if replies[name] == nil {
			return newNoAnswerError(addresses[name], errors.New("it has started in the meantime"))
		}
	}
	return nil
}

// sendStep sends a step to a node, or to any node if name is empty. The reply is nil if the node is running.
func (s *FirstStart) sendStep(ctx context.Context, name, address string, step broker.StartStep,
) (*broker.StartReply, error) {
	raw, err := network.Dial(ctx, address)
	if err != nil {
		return nil, newNoAnswerError(address, err)
	}
	defer raw.Close()
	defer context.AfterFunc(ctx, func() { raw.Close() })()
	c := tls.Client(raw, s.Operator.Client(func(n pki.Name) error {
		if n.Role != pki.Node || name != "" && n.ID != name {
			return fmt.Errorf("it has the bundle of %s, not of %s", n.ID, name)
		}
		return nil
	}, broker.StartALPN, wire.ALPN))
	if err := c.Handshake(); err != nil {
		return nil, newNoAnswerError(address, err)
	}
	if c.ConnectionState().NegotiatedProtocol == wire.ALPN {
		return nil, nil
	}
	reply := new(broker.StartReply)
	if _, err = c.Write([]byte{byte(step)}); err == nil {
		err = json.NewDecoder(io.LimitReader(c, 1<<16)).Decode(reply)
	}
	if err != nil {
		return nil, newNoAnswerError(address, err)
	}
	if reply.Error != "" {
		return nil, fmt.Errorf("the node at %s cannot start: %q", address, reply.Error)
	}
	return reply, nil
}

// newNoAnswerError returns the error for a node that has not answered. [FirstStart.Run] retries after it.
func newNoAnswerError(address string, err error) error {
	return &ca.Error{Kind: ca.Unreachable,
		Message: fmt.Sprintf("no answer from the node at %s: %v", address, err),
		Hint:    "a first start needs all nodes. Install the node's bundle or read its log, and run this command again"}
}
