package backup

import "github.com/sealmq/sealmq/internal/codec"

// Summary is what a restore has to know before it reads rows. It is sealed.
type Summary struct {
	Format, Level uint8 // of the rows
	Incarnation   uint64
	Node          string // made the backup
	Witness       string // another node that had the same rows; "" in a cluster of one
	LedgerKey     [32]byte
	StoreRows     []byte     // rows that belong to no group
	Digests       [][32]byte // of each group's rows, the control group first: SHA-256 of its objects' contents
}

func (s *Summary) append(dst []byte) []byte {
	dst = codec.AppendU64(append(dst, s.Format, s.Level), s.Incarnation)
	dst = codec.AppendBytes8(codec.AppendBytes8(dst, []byte(s.Node)), []byte(s.Witness))
	dst = codec.AppendBytes(append(dst, s.LedgerKey[:]...), s.StoreRows)
	dst = codec.AppendUvarint(dst, uint64(len(s.Digests)))
	for _, d := range s.Digests {
		dst = append(dst, d[:]...)
	}
	return dst
}

func parseSummary(b []byte) (Summary, error) {
	r := codec.NewReader(b)
	s := Summary{
		Format: r.U8(), Level: r.U8(), Incarnation: r.U64(), Node: string(r.Bytes8()), Witness: string(r.Bytes8()),
		LedgerKey: r.Array32(), StoreRows: r.Bytes(len(b)),
	}
	for range r.Count(len(b), 32) {
		s.Digests = append(s.Digests, r.Array32())
	}
	return s, r.Done()
}
