package backup

import (
	"bytes"
	"slices"

	"github.com/sealmq/sealmq/internal/codec"
)

const (
	setupVersion = 1
	shapeVersion = 2 // of a setup that ends with a shape

	maxSetupNodes     = 255
	maxSetupItems     = 64   // of one list
	maxAuthorities    = 8192 // more than the files of a node can hold
	maxWordBytes      = 64
	maxRecipientBytes = 4096

	// MaxUnfinished is the maximum number of items that a restored cluster lists as still to be set up.
	MaxUnfinished = 16
	// UnfinishedBackups is the item in that list that refers to the cluster's backups.
	UnfinishedBackups = "backups"
)

// Setup is the cluster's configuration that is not stored in rows. It contains no paths, programs or secrets.
type Setup struct {
	Nodes  []NodeSetup // the node that created the backup comes first
	Silent []string    // the nodes that did not respond

	EveryMillis, RateBytes int64 // the backup schedule
	Recipients             []string
	// Inherited lists the settings that an earlier restore could not carry over and that no operator has dismissed.
	Inherited []string

	Shape *Shape // nil below feature level 5
}

// NodeSetup is the configuration of one node.
type NodeSetup struct {
	Node        string
	Authorities []Authority // the CAs that the node trusted
	Settings    []Setting
	Omitted     []string // the names of the node's settings that Settings does not include
	// Listeners has the values of those omitted settings that say who may connect, and what the node shows to scrapers.
	// [NodeSetup.Append] leaves them out: see [Run.WriteListeners].
	Listeners []Setting
}

// Authority identifies a certificate authority.
type Authority struct {
	Kind       string  // client, peer or operator
	Key        [8]byte // a prefix of the CA's key ID
	FromMillis int64   // when the CA's certificate becomes valid
}

// Setting is a key of a node's configuration, with its value.
type Setting struct{ Key, Value string }

// Unfinished returns the names of the items that must be set up again after a restore.
func (s *Setup) Unfinished() []string {
	names := slices.Clone(s.Inherited)
	for _, n := range s.Nodes {
		names = append(names, n.Omitted...)
	}
	names = slices.DeleteFunc(names, func(name string) bool { return name == UnfinishedBackups })
	slices.Sort(names)
	names = append([]string{UnfinishedBackups}, slices.Compact(names)...)
	return names[:min(len(names), MaxUnfinished)]
}

func (s *Setup) append(dst []byte) []byte {
	version := byte(setupVersion)
	if s.Shape != nil {
		version = shapeVersion
	}
	dst = codec.AppendUvarint(append(dst, version), uint64(len(s.Nodes)))
	for i := range s.Nodes {
		dst = s.Nodes[i].Append(dst)
	}
	dst = codec.AppendU64(codec.AppendU64(appendTexts(dst, s.Silent), uint64(s.EveryMillis)), uint64(s.RateBytes))
	dst = appendTexts(appendTexts(dst, s.Recipients), s.Inherited)
	if s.Shape == nil {
		return dst
	}
	return s.Shape.append(dst)
}

func parseSetup(b []byte) (*Setup, error) {
	r := codec.NewReader(b)
	version := r.U8()
	if version != setupVersion && version != shapeVersion && r.Err() == nil {
		return nil, ErrVersion
	}
	s := new(Setup)
	for range r.Count(maxSetupNodes, 4) {
		s.Nodes = append(s.Nodes, ReadNodeSetup(&r))
	}
	s.Silent = readWords(&r, maxSetupNodes, maxNodeBytes)
	s.EveryMillis, s.RateBytes = int64(r.U64()), int64(r.U64())
	s.Recipients = readWords(&r, MaxRecipients, maxRecipientBytes)
	s.Inherited = readWords(&r, maxSetupItems, maxWordBytes)
	if version == shapeVersion {
		s.Shape = readShape(&r)
	}
	if s.EveryMillis < 0 || s.RateBytes < 0 {
		r.Fail(errValue)
	}
	return s, r.Done()
}

// maxNodeBytes bounds the name of a node.
const maxNodeBytes = 255

// Append appends the encoded setup of a node to dst. Nodes use the same encoding between each other.
func (n *NodeSetup) Append(dst []byte) []byte {
	dst = codec.AppendUvarint(codec.AppendBytes(dst, []byte(n.Node)), uint64(len(n.Authorities)))
	for _, a := range n.Authorities {
		dst = codec.AppendU64(append(codec.AppendBytes(dst, []byte(a.Kind)), a.Key[:]...), uint64(a.FromMillis))
	}
	dst = codec.AppendUvarint(dst, uint64(len(n.Settings)))
	for _, s := range n.Settings {
		dst = codec.AppendBytes(codec.AppendBytes(dst, []byte(s.Key)), []byte(s.Value))
	}
	return appendTexts(dst, n.Omitted)
}

// ReadNodeSetup reads what [NodeSetup.Append] wrote.
func ReadNodeSetup(r *codec.Reader) NodeSetup {
	n := NodeSetup{Node: readWord(r, maxNodeBytes)}
	for range r.Count(maxAuthorities, 1+8+8) {
		n.Authorities = append(n.Authorities, Authority{readWord(r, maxWordBytes), r.Array8(), int64(r.U64())})
	}
	for range r.Count(maxSetupItems, 2) {
		n.Settings = append(n.Settings, Setting{readWord(r, maxWordBytes), readWord(r, maxWordBytes)})
	}
	n.Omitted = readWords(r, maxSetupItems, maxWordBytes)
	return n
}

func appendTexts(dst []byte, texts []string) []byte {
	dst = codec.AppendUvarint(dst, uint64(len(texts)))
	for _, text := range texts {
		dst = codec.AppendBytes(dst, []byte(text))
	}
	return dst
}

func readWords(r *codec.Reader, most, limit int) (words []string) {
	for range r.Count(most, 2) {
		words = append(words, readWord(r, limit))
	}
	return words
}

// readWord reads printable ASCII without spaces, which is safe in a terminal and in a configuration file.
func readWord(r *codec.Reader, limit int) string {
	word := r.Bytes(limit)
	if len(word) == 0 || bytes.ContainsFunc(word, func(c rune) bool { return c <= ' ' || c > '~' }) {
		r.Fail(errValue)
	}
	return string(word)
}
