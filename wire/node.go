package wire

import "github.com/sealmq/sealmq/internal/codec"

// NodeShow asks a node what it knows of itself. The node needs no leader to answer an operator.
type NodeShow struct{ Options Options }

// Type returns TypeNodeShow.
func (m *NodeShow) Type() Type { return TypeNodeShow }

// Append appends the payload.
func (m *NodeShow) Append(dst []byte) []byte { return appendOptions(dst, m.Options) }

// Decode decodes a payload.
func (m *NodeShow) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypeNodeShow)
}

// NodeInfo answers a [NodeShow].
type NodeInfo struct {
	Zone          string
	Votes         bool // in all groups
	StartedMillis int64
	AheadMillis   int64 // how far its clock is ahead of the others', if that is much
	FsyncMicros   int64 // one in 100 fsyncs took longer; 0 before there were 100
	// MemoryBytes is what the process holds, and MemoryMost what its settings allow for.
	MemoryBytes, MemoryMost int64
	// ScrapedMillis is when an operator that may also change things last read the metrics, 0 if none has.
	ScrapedMillis int64
	Disk          DiskInfo
	Peers         []PeerInfo
	Settings      []NodeSetting // those that all nodes must have alike
	Certificates  []CertificateInfo
	Options       Options
}

// DiskInfo describes the disk of a node's data directory, in bytes.
type DiskInfo struct {
	Total, Free int64 // the reserve counts as free
	Least       int64 // with less than this free, the cluster refuses sends
	Reserve     int64 // 0 once it is spent
	// Journal is the size of the journal, JournalMost the setting journal.max, and Live that of all live messages.
	Journal, JournalMost, Live int64
	Room                       int64 // for more messages, including what the journal would give up for them
	// Growth is how much room went in a day, by the trend of the last TrendMillis. Both are 0 until there is a trend.
	Growth, TrendMillis int64
}

// PeerInfo is what a node knows of another one.
type PeerInfo struct {
	Node        string
	Connected   bool
	Full        bool
	HeardMillis int64 // when its last report came, 0 if none has since this node started
}

// NodeSetting is a line of a node's configuration.
type NodeSetting struct{ Key, Value string }

// CertificateInfo describes a certificate that a node shows, or an authority that it trusts.
type CertificateInfo struct {
	Kind      string  // client, peer or operator
	Authority bool    // it is an authority's own
	Signer    [8]byte // the start of the key id of the authority that signed it
	// It is good from FromMillis until UntilMillis, and should be replaced from RenewMillis on.
	FromMillis, RenewMillis, UntilMillis int64
}

// These limit the settings and the certificates of a NodeInfo, and the value of a setting.
const nodeItems, nodeValueBytes = 256, 64 << 10

// Type returns TypeNodeInfo.
func (m *NodeInfo) Type() Type { return TypeNodeInfo }

func (m *NodeInfo) numbers() [16]*int64 {
	d := &m.Disk
	return [...]*int64{
		&m.StartedMillis, &m.AheadMillis, &m.FsyncMicros, &m.MemoryBytes, &m.MemoryMost, &m.ScrapedMillis,
		&d.Total, &d.Free, &d.Least, &d.Reserve, &d.Journal, &d.JournalMost, &d.Live, &d.Room, &d.Growth,
		&d.TrendMillis,
	}
}

// Append appends the payload.
func (m *NodeInfo) Append(dst []byte) []byte {
	dst = appendSwitch(appendString(dst, m.Zone), m.Votes)
	for _, v := range m.numbers() {
		dst = codec.AppendU64(dst, uint64(*v))
	}
	dst = codec.AppendUvarint(dst, uint64(len(m.Peers)))
	for _, p := range m.Peers {
		dst = appendSwitch(appendSwitch(appendString(dst, p.Node), p.Connected), p.Full)
		dst = codec.AppendU64(dst, uint64(p.HeardMillis))
	}
	dst = codec.AppendUvarint(dst, uint64(len(m.Settings)))
	for _, s := range m.Settings {
		dst = appendString(appendString(dst, s.Key), s.Value)
	}
	dst = codec.AppendUvarint(dst, uint64(len(m.Certificates)))
	for _, c := range m.Certificates {
		dst = append(appendSwitch(appendString(dst, c.Kind), c.Authority), c.Signer[:]...)
		for _, v := range [...]int64{c.FromMillis, c.RenewMillis, c.UntilMillis} {
			dst = codec.AppendU64(dst, uint64(v))
		}
	}
	return appendOptions(dst, m.Options)
}

// Decode decodes a payload.
func (m *NodeInfo) Decode(payload []byte) error {
	r := codec.NewReader(payload)
	m.Zone, m.Votes = readToken(&r, "zone"), readSwitch(&r)
	for _, v := range m.numbers() {
		*v = int64(r.U64())
	}
	m.Peers = readList(&r, m.Peers, Nodes, 11, func(r *codec.Reader, p *PeerInfo) {
		*p = PeerInfo{readNode(r), readSwitch(r), readSwitch(r), int64(r.U64())}
	})
	m.Settings = readList(&r, m.Settings, nodeItems, 2, func(r *codec.Reader, s *NodeSetting) {
		*s = NodeSetting{readToken(r, "key"), readString(r, "value", nodeValueBytes, checkToken)}
	})
	m.Certificates = readList(&r, m.Certificates, nodeItems, 34, func(r *codec.Reader, c *CertificateInfo) {
		c.Kind, c.Authority, c.Signer = readToken(r, "kind"), readSwitch(r), r.Array8()
		c.FromMillis, c.RenewMillis, c.UntilMillis = int64(r.U64()), int64(r.U64()), int64(r.U64())
	})
	m.Options = readOptions(&r, m.Options)
	return finish(&r, TypeNodeInfo)
}
