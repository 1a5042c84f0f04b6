package wire

import "github.com/sealmq/sealmq/internal/codec"

// NodeShow requests a node's own status. The reply is a [NodeInfo]. An operator gets a reply even if the cluster has no
// leader.
type NodeShow struct{ Options Options }

// NodeInfo is the reply to a [NodeShow].
type NodeInfo struct {
	Zone          string
	Votes         bool // the node is a voter in all groups
	StartedMillis int64
	AheadMillis   int64 // how far the node's clock is ahead of the other nodes' clocks; 0 if the difference is small
	FsyncMicros   int64 // 99th percentile of the fsync latency; 0 before the first 100 fsyncs
	// MemoryBytes is the memory that the process uses. MemoryMost is the maximum that its settings allow for.
	MemoryBytes, MemoryMost int64
	// ScrapedMillis is when the metrics were last read by an operator with permission to make changes, or 0 if never.
	ScrapedMillis int64
	Disk          DiskInfo
	Peers         []PeerInfo
	Settings      []NodeSetting // the settings that must be the same on all nodes
	Certificates  []CertificateInfo
	Options       Options
}

// DiskInfo describes the disk that contains a node's data directory. Sizes are in bytes.
type DiskInfo struct {
	Total, Free int64 // Free includes Reserve
	Least       int64 // the cluster refuses sends if Free is below this value
	Reserve     int64 // size of the emergency reserve; 0 after the node has released it
	// Journal is the size of the journal, JournalMost is the setting journal.max, and Live is the size of all live
	// messages.
	Journal, JournalMost, Live int64
	Room                       int64 // space for more messages, including reclaimable journal space
	// Growth is the decrease of Room per day, measured over the last TrendMillis. Both are 0 until there is enough
	// data.
	Growth, TrendMillis int64
}

// PeerInfo is a node's view of another node.
type PeerInfo struct {
	Node        string
	Connected   bool
	Full        bool
	HeardMillis int64 // when the peer's last report arrived; 0 if none has arrived since this node started
}

// NodeSetting is one setting in a node's configuration.
type NodeSetting struct{ Key, Value string }

// CertificateInfo describes a certificate that a node presents, or a CA that the node trusts.
type CertificateInfo struct {
	Kind      string  // client, peer or operator
	Authority bool    // the certificate belongs to a CA
	Signer    [8]byte // first bytes of the key id of the issuing CA
	// FromMillis and UntilMillis are the validity period. Renewal is due from RenewMillis.
	FromMillis, RenewMillis, UntilMillis int64
}

// These limit the settings and the certificates of a NodeInfo, and the value of a setting.
const nodeItems, nodeValueBytes = 256, 64 << 10

// nodeOmitted is the number of an option of NodeInfo.
const nodeOmitted = 20

// SetOmitted adds the names of the node's settings whose values are not included in backups.
func (m *NodeInfo) SetOmitted(names []string) {
	m.Options = m.Options.Set(nodeOmitted, appendTexts(nil, names))
}

// Omitted returns the names that [NodeInfo.SetOmitted] added, or nil.
func (m *NodeInfo) Omitted() (names []string) {
	if !readOption(m.Options, nodeOmitted, func(r *codec.Reader) { names = readTexts(r, "omitted", TextBytes) }) {
		return nil
	}
	return names
}

// Reclaiming describes how a node frees space on a disk that is nearly full. Sizes are in bytes.
type Reclaiming struct {
	Freed   int64 // since the disk became full
	Pending int64 // space that the node is going to free, if it is needed
	// Consume is the size of the messages whose removal lets sends resume, even if they are spread evenly among the
	// others. It is 0 if Pending is enough.
	Consume int64
}

// nodeReclaiming is an option of a NodeInfo: an i64 for each field of a Reclaiming.
const nodeReclaiming = 45

// SetReclaiming adds the progress of freeing space.
func (m *NodeInfo) SetReclaiming(p Reclaiming) {
	var value []byte
	for _, bytes := range []int64{p.Freed, p.Pending, p.Consume} {
		value = codec.AppendU64(value, uint64(bytes))
	}
	m.Options = m.Options.Set(nodeReclaiming, value)
}

// Reclaiming returns the value of [NodeInfo.SetReclaiming]. ok is false if there is none, or if it is malformed.
func (m *NodeInfo) Reclaiming() (p Reclaiming, ok bool) {
	r := codec.NewReader(m.Options.value(nodeReclaiming))
	p = Reclaiming{int64(r.U64()), int64(r.U64()), int64(r.U64())}
	if r.Err() != nil || min(p.Freed, p.Pending, p.Consume) < 0 {
		return Reclaiming{}, false
	}
	return p, true
}

// nodeUncertifiedHost is the number of an option of NodeInfo.
const nodeUncertifiedHost = 32

// SetUncertifiedHost says that the certificate of the node's operator listener is not valid for the node's host.
func (m *NodeInfo) SetUncertifiedHost(host string) {
	m.Options = m.Options.Set(nodeUncertifiedHost, []byte(host))
}

// UncertifiedHost returns the host that [NodeInfo.SetUncertifiedHost] added, or "".
func (m *NodeInfo) UncertifiedHost() string {
	if host, _ := m.Options.Get(nodeUncertifiedHost); CheckPrincipal(string(host)) == nil {
		return string(host)
	}
	return ""
}

// RestartStep selects how much of a restart a [NodeRestart] performs.
type RestartStep uint8

// The steps of a restart. Each step includes the earlier ones.
const (
	RestartLook     RestartStep = 0 // check that the node has all data and can reach the other nodes
	RestartRehearse RestartStep = 1 // check that the installed binary would start
	RestartNow      RestartStep = 2 // restart, provided that all other nodes have all data
)

// NodeRestart restarts the node that receives it, or checks whether that node could restart. The reply is a
// [NodeRestartReply].
type NodeRestart struct {
	Step RestartStep
	// Start is the value from an earlier reply. If the node has restarted since that reply, it treats [RestartNow] as
	// [RestartLook], so the request is safe to retry.
	Start   [16]byte
	Options Options
}

// NodeRestartReply confirms that nothing prevents the requested step.
type NodeRestartReply struct {
	Start     [16]byte // random value that changes each time the node starts
	Running   string   // version of the running binary
	Installed string   // version that the node would run after a restart; empty for RestartLook
	Options   Options
}

// Activity has the counters of a node since it started, and its present number of client connections.
type Activity struct {
	Sent, Delivered, Acknowledged uint64 // messages
	Connections                   uint64
}

// infoActivity is the option of a NodeInfo that has an Activity: four varints.
const infoActivity = 34

// SetActivity adds the node's counters.
func (m *NodeInfo) SetActivity(a Activity) {
	value := codec.AppendUvarint(codec.AppendUvarint(nil, a.Sent), a.Delivered)
	value = codec.AppendUvarint(codec.AppendUvarint(value, a.Acknowledged), a.Connections)
	m.Options = m.Options.Set(infoActivity, value)
}

// Activity returns the node's counters. ok is false if the node does not report them.
func (m *NodeInfo) Activity() (a Activity, ok bool) {
	ok = readOption(m.Options, infoActivity, func(r *codec.Reader) {
		a = Activity{r.Uvarint(), r.Uvarint(), r.Uvarint(), r.Uvarint()}
	})
	return a, ok
}
