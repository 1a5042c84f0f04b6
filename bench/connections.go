package bench

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
	"slices"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/sys/process"
)

// ConnectionsRun is what many connections cost a node, and how they get over a failover.
type ConnectionsRun struct {
	// BytesEach is the memory that the leader of the first mailbox has more than the smallest node, per connection.
	BytesEach float64 `json:"bytes_each"`
	// BackS is the time from the kill of that leader until every service has sent and received a message again.
	BackS      float64 `json:"back_s,omitempty"`
	Handshakes int     `json:"handshakes"` // the most that the services had under way
	// NodesCPUS and ClientCPUS are the CPU time of the nodes and of the services meanwhile.
	NodesCPUS  float64 `json:"nodes_cpu_s,omitempty"`
	ClientCPUS float64 `json:"client_cpu_s,omitempty"`
	// Terms is the most that the Raft term of any group has grown meanwhile. Above 1, there were further elections.
	Terms uint64 `json:"terms,omitempty"`
}

func checkConnections(o *Options, nodes int) error {
	if nodes < failoverNodes {
		return fmt.Errorf("this workload kills a leader, so it needs at least %d nodes", failoverNodes)
	}
	if o.Handshakes < 1 {
		return errors.New("handshakes must be above zero")
	}
	// A service may connect to two nodes, and a node reserves descriptors for its files and for handshakes.
	if need, have := o.Mailboxes+max(o.Mailboxes, 4000), process.FileLimit(); have < need {
		return fmt.Errorf("%d services need an open file limit of %d, and it is %d: raise it with ulimit -n, or "+
			"lower --mailboxes", o.Mailboxes, need, have)
	}
	return nil
}

// Connections measures a cluster with many services that each have a connection, wait for messages, and rarely send.
func Connections(ctx context.Context, t Target, o Options) (*Report, error) {
	o.Senders = 1 // one schedule for all services
	if err := o.checkReceived(); err != nil {
		return nil, err
	}
	target, ours := t.(*SealMQ)
	if o.Nodes == nil || !ours {
		return nil, errNotOwn
	}
	if err := o.Nodes.release(); err != nil { // the load generator has several times the work of a node
		return nil, err
	}
	// This process stands for thousands, and a collection of its garbage delays all of them at once.
	defer debug.SetGCPercent(debug.SetGCPercent(300))
	operator, err := client.Connect(ctx, o.Nodes.operator)
	if err != nil {
		return nil, err
	}
	defer operator.Close()
	all := &services{nodes: o.Nodes, operator: operator, keys: target.Keys, gate: make(gate, o.Handshakes)}
	defer all.Close()
	senders, err := connect(ctx, all, o)
	if err != nil {
		return nil, err
	}
	l, ctx := newLoad(ctx, o, o.Runs, 0, true, true)
	defer l.fail(nil)
	o.Progress("subscribing")
	err = l.receive(ctx, all.Receiver)
	defer l.stopReceivers()
	if err != nil {
		return nil, err
	}
	resume := postponeCollections()
	report, err := l.report(ctx, "connections", senders)
	resume()
	if err != nil {
		return nil, err
	}
	report.Connections, err = l.measureConnections(ctx, all)
	return report, err
}

// postponeCollections collects garbage now, and then only if the process grows by 1 GiB or reaches GOMEMLIMIT, until
// resume is called. Go otherwise collects every two minutes, which delays 10,000 services for a second.
func postponeCollections() (resume func()) {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	limit := debug.SetMemoryLimit(min(debug.SetMemoryLimit(-1), int64(m.Sys-m.HeapReleased)+1<<30))
	percent := debug.SetGCPercent(-1)
	return func() {
		debug.SetGCPercent(percent)
		debug.SetMemoryLimit(limit)
	}
}

// measureConnections compares the memory of the nodes, and then kills the leader of the first mailbox.
func (l *load) measureConnections(ctx context.Context, all *services) (*ConnectionsRun, error) {
	nodes := l.o.Nodes
	leader, _, err := nodes.leader(ctx, all.operator, serviceMailbox(0))
	if err != nil {
		return nil, err
	}
	footprints, err := nodes.footprints()
	if err != nil {
		return nil, err
	}
	own, least := int64(0), footprints[0].RSSBytes
	for i, f := range footprints {
		if least = min(least, f.RSSBytes); nodes.Cluster.Nodes[i].Name == leader {
			own = f.RSSBytes
		}
	}
	r := &ConnectionsRun{BytesEach: float64(own-least) / float64(l.o.Mailboxes), Handshakes: l.o.Handshakes}
	before, err := admin.New(all.operator).Status(ctx)
	if err != nil {
		return nil, err
	}
	runtime.GC() // the postponed collection would otherwise count as part of the failover
	l.o.Progress("killing %s", leader)
	all.counting.Store(true)
	killed, err := takeSample(&l.o)
	if err != nil {
		return nil, err
	}
	if err := nodes.kill(leader); err != nil {
		return nil, err
	}
	sending, stop := context.WithTimeout(ctx, 2*patience)
	defer stop()
	body := make([]byte, l.o.Size)
	new(stamp).put(body)
	for m := range l.o.Mailboxes {
		go all.Send(sending, m, body, "", func(err error) { // it may block while the service looks up keys
			if err != nil && sending.Err() == nil {
				l.fail(fmt.Errorf("a send after the failover failed: %w", err))
			}
		})
	}
	if err := awaitMessages(ctx, &all.heard, int64(l.o.Mailboxes)); err != nil {
		return nil, fmt.Errorf("after the failover: %w", err)
	}
	back, err := takeSample(&l.o)
	if err != nil {
		return nil, err
	}
	r.BackS = back.at.Sub(killed.at).Seconds()
	r.NodesCPUS, r.ClientCPUS = (back.usage.CPU - killed.usage.CPU).Seconds(), (back.client - killed.client).Seconds()
	after, err := admin.New(all.operator).Status(ctx)
	if err != nil {
		return nil, err
	}
	for _, g := range after.Groups {
		if i := slices.IndexFunc(before.Groups, func(b admin.GroupStatus) bool { return b.Group == g.Group }); i >= 0 {
			r.Terms = max(r.Terms, g.Term-before.Groups[i].Term)
		}
	}
	return r, nil
}
