package backup

import "github.com/sealmq/sealmq/internal/codec"

// Summary is the information that a restore needs before it reads rows. It is stored encrypted.
type Summary struct {
	Format, Level uint8 // the format and feature level of the rows
	Incarnation   uint64
	Node          string // the node that created the backup
	Witness       string // another node that had the same rows in the control group; "" in a single-node cluster
	LedgerKey     [32]byte
	StoreRows     []byte     // rows that belong to no group; empty if the groups came from several nodes
	Digests       [][32]byte // for each group, the control group first: SHA-256 of the contents of its row objects
	Setup         *Setup     // nil below feature level 4
}

// setupMark begins the field with the store's rows if the setup stands in front of them. No row begins with it, because
// no key is empty. With a field of its own, version 0.2.0 would fail to parse the summary before it sees the level.
const setupMark = 0

func (s *Summary) append(dst []byte) []byte {
	dst = codec.AppendU64(append(dst, s.Format, s.Level), s.Incarnation)
	dst = codec.AppendBytes8(codec.AppendBytes8(dst, []byte(s.Node)), []byte(s.Witness))
	rows := s.StoreRows
	if s.Setup != nil {
		rows = append(codec.AppendBytes([]byte{setupMark}, s.Setup.append(nil)), rows...)
	}
	dst = codec.AppendBytes(append(dst, s.LedgerKey[:]...), rows)
	dst = codec.AppendUvarint(dst, uint64(len(s.Digests)))
	for _, d := range s.Digests {
		dst = append(dst, d[:]...)
	}
	return dst
}

func parseSummary(b []byte) (s Summary, err error) {
	r := codec.NewReader(b)
	s = Summary{
		Format: r.U8(), Level: r.U8(), Incarnation: r.U64(), Node: string(r.Bytes8()), Witness: string(r.Bytes8()),
		LedgerKey: r.Array32(), StoreRows: r.Bytes(len(b)),
	}
	for range r.Count(len(b), 32) {
		s.Digests = append(s.Digests, r.Array32())
	}
	if err := r.Done(); err != nil || len(s.StoreRows) == 0 || s.StoreRows[0] != setupMark {
		return s, err
	}
	r = codec.NewReader(s.StoreRows[1:])
	s.Setup, err = parseSetup(r.Bytes(len(b)))
	s.StoreRows = r.Rest()
	return s, err
}
