package wire

import "github.com/sealmq/sealmq/internal/codec"

// helloRestoredFrom is the option of a HelloReply that has a [RestoredFrom].
const helloRestoredFrom = 8

// RestoredFrom describes the backup from which the present incarnation of a cluster was restored.
type RestoredFrom struct {
	Incarnation uint64 // that created the backup
	PointMillis int64  // the earliest recovery point of the backup's groups
	Exact       bool
}

// SetRestoredFrom tells the client from which backup the cluster was restored.
func (m *HelloReply) SetRestoredFrom(from RestoredFrom) {
	value := append(codec.AppendU64(codec.AppendU64(nil, from.Incarnation), uint64(from.PointMillis)), 0)
	if from.Exact {
		value[len(value)-1] = 1
	}
	m.Options = m.Options.Set(helloRestoredFrom, value)
}

// RestoredFrom returns the value of [HelloReply.SetRestoredFrom]. It is zero if there is none or it is malformed.
func (m *HelloReply) RestoredFrom() RestoredFrom {
	value, _ := m.Options.Get(helloRestoredFrom)
	r := codec.NewReader(value)
	from := RestoredFrom{Incarnation: r.U64(), PointMillis: int64(r.U64()), Exact: r.U8() == 1}
	if r.Err() != nil || from.PointMillis <= 0 {
		return RestoredFrom{}
	}
	return from
}
