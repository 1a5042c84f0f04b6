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

	"github.com/sealmq/sealmq/broker/internal/datadir"
	"github.com/sealmq/sealmq/internal/nodeerr"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/network"
)

// Rehearsal is the result of a successful [Rehearse].
type Rehearsal struct {
	Running bool           // the node is running, so its journal, stores and bound ports were not tested
	Late    []*ListenError // listen addresses that are not assigned to this host
	Waiting bool           // the node has an empty disk: see AwaitData
	// OutOfDate has a *ConfigError for each certificate that clients refuse. The node starts, and fetches its renewal.
	OutOfDate error
}

// ErrBusy means that the data directory is locked by a process that does not appear to be a node.
var ErrBusy = nodeerr.ErrBusy

// Rehearse is a dry run of [Open]. It returns the error that Open would return. It changes nothing
// and does not contact other nodes. [ErrBusy] implies that all checks that are possible on a locked directory have
// passed.
func Rehearse(o Options) (r Rehearsal, err error) {
	o.Logger = slog.New(slog.DiscardHandler)
	if err := o.fillAndValidate(); err != nil {
		return r, err
	}
	r.OutOfDate, err = o.checkFiles()
	if err != nil {
		return r, err
	}
	r.Waiting = IsWaiting(o.DataDir)
	if r.Waiting {
		return r, nil
	}
	err = datadir.Rehearse(o.dirConfig())
	r.Running = errors.Is(err, ErrInUse)
	if err != nil && !r.Running {
		datadir.CorrectCure(err, o.dirConfig())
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
	if r.Running && !listens && !datadir.MarkedRunning(o.DataDir) {
		return r, fmt.Errorf("%s %w", o.DataDir, ErrBusy)
	}
	return r, nil
}

// visitTimeout is how long a command on a stopped node waits for another node.
const visitTimeout = 5 * time.Second

// CheckMember asks the other nodes whether this node is a member of their cluster, and returns a *ConfigError if one of
// them denies it. Nodes that do not respond are ignored.
func CheckMember(ctx context.Context, o Options) error {
	ids, err := loadIdentities(&o)
	if err != nil {
		return err
	}
	var asking errgroup.Group
	for _, m := range o.Members {
		if m.Node == o.Node {
			continue
		}
		asking.Go(func() error {
			c, err := visitPeer(ctx, &o, ids.peer, m.Node, m.Peer)
			if err != nil {
				return nil
			}
			defer c.Close()
			if !datadir.Disowned(o.dirConfig(), m.Node, c) {
				return nil
			}
			return &ConfigError{Option: "node", Reason: fmt.Sprintf("%s reports that %s is not a member of its "+
				"cluster. To add a node, run: sealmq node add NAME=HOST:PORT", m.Node, o.Node)}
		})
	}
	return asking.Wait()
}

// visitorMark is offered beside peerProtocol, and never chosen. It tells a waiting node that the caller is not running.
const visitorMark = "sealmq-visit/1"

// visitPeer connects a stopped node to another node. The connection expires after visitTimeout.
func visitPeer(ctx context.Context, o *Options, own *identity, name, address string) (net.Conn, error) {
	raw, err := network.DialFrom(ctx, o.Peer.Address, address)
	if err != nil {
		return nil, err
	}
	deadline := time.Now().Add(visitTimeout)
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	c := tls.Client(raw, own.Client(func(n pki.Name) error {
		if n != (pki.Name{Kind: pki.Peer, Cluster: o.Cluster, Role: pki.Node, ID: name}) {
			return &strangerError{n, "peer", false}
		}
		return nil
	}, peerProtocol, visitorMark))
	err = c.HandshakeContext(ctx)
	if err == nil {
		err = c.SetDeadline(deadline)
	}
	if err != nil {
		raw.Close()
		return nil, err
	}
	return c, nil
}
