package broker

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/network"
	"github.com/sealmq/sealmq/internal/pki"
)

// Rehearsal is the result of a successful [Rehearse].
type Rehearsal struct {
	Running bool           // the node is running, so its journal, stores and bound ports were not tested
	Late    []*ListenError // listen addresses that are not assigned to this host
}

// ErrBusy means that the data directory is locked by a process that does not appear to be a node.
var ErrBusy = errors.New("is locked, but no node is listening on the configured addresses")

// Rehearse is a dry run of [Open]. It returns the error that Open or [Options.Check] would return. It changes nothing
// and does not contact other nodes. [ErrBusy] implies that all checks that are possible on a locked directory have
// passed.
func Rehearse(o Options) (r Rehearsal, err error) {
	o.Logger = slog.New(slog.DiscardHandler)
	if err := o.fill(); err != nil {
		return r, err
	}
	if err := o.Check(); err != nil {
		return r, err
	}
	err = node.Rehearse(o.node())
	if r.Running = errors.Is(err, ErrInUse); err != nil && !r.Running {
		node.CorrectCure(err, len(o.Members))
		return r, err
	}
	listens := false
	for _, at := range []struct{ section, address string }{
		{"client", o.Client.Address}, {"peer", o.Peer.Address}, {"operator", o.Operator.Address},
	} {
		if at.address == "" {
			continue
		}
		l, err := bind(at.section, at.address)
		switch refused, _ := errors.AsType[*ListenError](err); {
		case err == nil:
			defer l.Close() // not sooner, because two addresses may overlap
		case refused.Late:
			r.Late = append(r.Late, refused)
		case !refused.Taken || !r.Running:
			return r, err
		default:
			listens = true
		}
	}
	if r.Running && !listens && !node.MarkedRunning(o.DataDir) {
		return r, fmt.Errorf("%s %w", o.DataDir, ErrBusy)
	}
	return r, nil
}

// askWithin is how long [CheckMember] waits for the other nodes.
const askWithin = 5 * time.Second

// CheckMember asks the other nodes whether this node is a member of their cluster, and returns a *ConfigError if one of
// them denies it. Nodes that do not respond are ignored.
func CheckMember(ctx context.Context, o Options) error {
	ids, err := loadIdentities(&o)
	if err != nil {
		return err
	}
	var asking errgroup.Group
	deadline := time.Now().Add(askWithin)
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	for _, m := range o.Members {
		if m.Node == o.Node {
			continue
		}
		admit := func(n pki.Name) error {
			if n != (pki.Name{Kind: pki.Peer, Cluster: o.Cluster, Role: pki.Node, ID: m.Node}) {
				return &strangerError{n, "peer", false}
			}
			return nil
		}
		asking.Go(func() error {
			raw, err := network.DialFrom(ctx, o.Peer.Address, m.Peer)
			if err != nil {
				return nil
			}
			c := tls.Client(raw, ids.peer.Client(admit, peerProtocol))
			defer c.Close()
			if c.HandshakeContext(ctx) != nil || c.SetDeadline(deadline) != nil || !node.Disowned(o.node(), m.Node, c) {
				return nil
			}
			return &ConfigError{Option: "node", Reason: fmt.Sprintf("%s reports that %s is not a member of its "+
				"cluster. To add a node, run: sealmq node add", m.Node, o.Node)}
		})
	}
	return asking.Wait()
}
