package broker

import (
	"cmp"
	"fmt"
	"net"
	runtimemetrics "runtime/metrics"
	"slices"
	"strconv"
	"strings"

	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/wire"
)

// alikeSettings returns the settings that must be identical on all nodes, although a difference does not prevent a
// start. Nodes compare them by their positions in this list, so add only at its end.
func (o *Options) alikeSettings() []node.Setting {
	var members []string
	for _, m := range o.Members {
		members = append(members, fmt.Sprintf("%s=%s/%s", m.Node, m.Peer, m.Client))
	}
	slices.Sort(members)
	all := [node.MaxAlike]node.Setting{
		{Key: "cluster.members", Value: strings.Join(members, ",")},
		{Key: "raft.timeout", Value: o.RaftTimeout.String()},
		{Key: "journal.grace", Value: o.JournalGrace.String()},
		{Key: "limits.body", Value: strconv.Itoa(o.BodyBytes) + "B"},
		{Key: "limits.mailboxes", Value: strconv.Itoa(o.Mailboxes)},
		{Key: "limits.share", Value: o.shareText()},
		{Key: "metrics.mailboxes", Value: cmp.Or(strings.Join(o.MetricsMailboxes, ","), "-")},
		{Key: "metrics.max_mailboxes", Value: strconv.Itoa(cmp.Or(o.MaxMetricsMailboxes, DefaultMetricsMailboxes))},
	}
	return all[:]
}

// Alike returns the settings that must be identical on all nodes, in the form in which a running node reports them.
func (o *Options) Alike() (all []wire.NodeSetting) {
	for _, s := range o.alikeSettings() {
		all = append(all, wire.NodeSetting(s))
	}
	return all
}

// Inherited returns the settings that a new node copies, so that it treats clients as the others do.
func (o *Options) Inherited() []wire.NodeSetting {
	provider, _ := atrest.SplitSource(o.RootKey)
	return append(slices.Concat(o.Alike()[1:], o.addressLists()),
		wire.NodeSetting{Key: "cluster.id", Value: fmt.Sprintf("%x", o.Cluster)},
		wire.NodeSetting{Key: "cluster.incarnation", Value: strconv.FormatUint(max(o.Incarnation, 1), 10)},
		wire.NodeSetting{Key: "cluster.groups", Value: strconv.Itoa(o.Groups)},
		wire.NodeSetting{Key: "client.post_quantum", Value: strconv.FormatBool(!o.ClassicalClients)},
		wire.NodeSetting{Key: "client.listen", Value: cmp.Or(o.Client.Address, "-")},
		wire.NodeSetting{Key: "operator.listen", Value: cmp.Or(o.Operator.Address, "-")},
		wire.NodeSetting{Key: "limits.connections", Value: strconv.Itoa(o.Connections)},
		wire.NodeSetting{Key: "limits.memory", Value: strconv.FormatInt(o.MemoryBytes, 10) + "B"},
		wire.NodeSetting{Key: "journal.segment", Value: sizeText(o.JournalSegmentBytes)},
		wire.NodeSetting{Key: "journal.max", Value: o.journalText()},
		wire.NodeSetting{Key: "operator.post_quantum", Value: strconv.FormatBool(o.HybridOperators)},
		wire.NodeSetting{Key: "log.format", Value: cmp.Or(o.LogFormat, "auto")},
		wire.NodeSetting{Key: "log.names", Value: strconv.FormatBool(o.LogNames)},
		wire.NodeSetting{Key: "root_key.kind", Value: cmp.Or(strings.TrimSuffix(provider, ":"), "file")},
	)
}

// describeNode returns this node's resources, settings, certificates and peer connections, for an operator's status
// request.
func (b *Broker) describeNode() *wire.NodeInfo {
	info := &wire.NodeInfo{
		Zone: b.o.Zone, StartedMillis: b.node.Opened().UnixMilli(), AheadMillis: b.node.ClockAhead().Milliseconds(),
		FsyncMicros: b.node.SlowFsync().Microseconds(), Disk: wire.DiskInfo(b.node.Disk()),
		MemoryBytes: memoryHeld(), MemoryMost: b.maxMemoryBytes(),
		ScrapedMillis: b.scrapedMillis.Load(), Settings: b.o.Alike(),
	}
	if b.node.LayoutVersion() > 0 {
		info.Settings = info.Settings[1:] // cluster.members
	}
	for _, m := range b.node.MemberStatuses() {
		if m.Node == b.o.Node {
			info.Votes = !m.NoVote
			continue
		}
		info.Peers = append(info.Peers, wire.PeerInfo{
			Node: m.Node, Connected: m.Reachable, Full: m.Full, HeardMillis: m.HeardMillis,
		})
	}
	for _, id := range b.identities.all() {
		for _, life := range id.Lives() {
			if c := wire.CertificateInfo(life); !slices.Contains(info.Certificates, c) {
				info.Certificates = append(info.Certificates, c)
			}
		}
	}
	if omitted := b.node.Setup().Omitted; len(omitted) > 0 {
		info.SetOmitted(omitted)
	}
	if progress := b.node.Reclaiming(); progress != nil {
		info.SetReclaiming(wire.Reclaiming(*progress))
	}
	if host := b.uncertifiedHost(); host != "" {
		info.SetUncertifiedHost(host)
	}
	return info
}

// uncertifiedHost returns this node's host if Prometheus would refuse the certificate there. Only the operator listener
// matters, because clients and other nodes verify the name of a node and not its address.
func (b *Broker) uncertifiedHost() string {
	own := b.o.Members[slices.IndexFunc(b.o.Members, func(m Member) bool { return m.Node == b.o.Node })]
	host, _, _ := net.SplitHostPort(own.Client)
	listens, _, _ := net.SplitHostPort(b.o.Operator.Address)
	if id := b.identities.operator; id == nil || id.ValidFor(host) || id.ValidFor(listens) {
		return ""
	}
	return host
}

// maxMemoryBytes returns how much memory the node may use with its settings and its present load.
func (b *Broker) maxMemoryBytes() int64 {
	load := schema.NodeLoad{
		LimitBytes: b.o.MemoryBytes, KeyedBytes: b.o.keyedBytes(),
		Connections: b.server.Connections(), Subscriptions: b.server.Subscriptions(),
	}
	for _, g := range b.node.Mail() {
		load.Mailboxes += g.Mailboxes()
	}
	return load.MaxMemoryBytes()
}

// memoryHeld returns how much memory Go has from the system, and has not given back.
func memoryHeld() int64 {
	s := []runtimemetrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	runtimemetrics.Read(s)
	return int64(s[0].Value.Uint64() - s[1].Value.Uint64())
}
