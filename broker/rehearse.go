package broker

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/pki"
)

// Rehearsal is what [Rehearse] has found out about a node that would start.
type Rehearsal struct {
	Running bool           // it runs: its journal, its stores and ports that are taken could not be tried
	Late    []*ListenError // addresses that this host does not have
}

// ErrBusy means that a process which does not look like a node has locked the data directory.
var ErrBusy = errors.New("is locked, and no node listens at its addresses")

// Rehearse tries what [Open] does and returns the error that it would, or one of [Options.Check]. It changes nothing,
// and speaks to no other node. With [ErrBusy], all that can be tried beside a running node is right.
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

// CheckMember returns a *ConfigError if one of the other nodes says that this one is no member of their cluster. Those
// that do not answer are passed over.
func CheckMember(ctx context.Context, o Options) error {
	ids, err := loadIdentities(&o)
	if err != nil {
		return err
	}
	var asking errgroup.Group
	deadline := time.Now().Add(askWithin)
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
			d := tls.Dialer{NetDialer: &net.Dialer{Deadline: deadline}, Config: ids.peer.Client(admit, peerProtocol)}
			c, err := d.DialContext(ctx, "tcp", m.Peer)
			if err != nil {
				return nil
			}
			defer c.Close()
			if c.SetDeadline(deadline) != nil || !node.Disowned(o.node(), m.Node, c) {
				return nil
			}
			return &ConfigError{Option: "node", Reason: fmt.Sprintf("%s says that %s is no member of its cluster. "+
				"Nodes cannot be added, only replaced under the same name", m.Node, o.Node)}
		})
	}
	return asking.Wait()
}
