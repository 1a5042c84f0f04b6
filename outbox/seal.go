package outbox

import (
	"cmp"
	"errors"
	"slices"

	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/wire"
)

// An encrypted row has all its content in the column body. Before the encryption, that is the content type, the
// headers, the traceparent and the tracestate, each after its length, then the body's size if it is compressed or else
// 0, and then the body. The headers stay out of the compression, so that they and the body reveal nothing of each
// other.

// maxUncompressedBytes is the size up to which compression saves too little. PostgreSQL begins at about twice this.
const maxUncompressedBytes = 1 << 10

// sealRow appends the encrypted content of a row to dst. All copies of a topic's row can share it.
func (k *dataKeys) sealRow(dst []byte, r *row, destination string) ([]byte, error) {
	body, size := r.body, 0
	if len(body) > maxUncompressedBytes && len(body) <= envelope.MaxBodyBytes {
		if packed := envelope.Compress(body); packed != nil {
			body, size = packed, len(body)
		}
	}
	content := make([]byte, 0, len(body)+len(r.headers)+rowOverheadBytes/4)
	for _, field := range [][]byte{[]byte(r.contentType), r.headers, []byte(r.traceparent), []byte(r.tracestate)} {
		content = codec.AppendBytes(content, field)
	}
	content = append(codec.AppendUvarint(content, uint64(size)), body...)
	// The cipher would grow dst by only as much as it needs, and so copy a batch once for each row.
	dst = slices.Grow(dst, len(content)+rowOverheadBytes/4)
	return k.byID[k.newest].Seal(dst, r.token, cmp.Or(r.topic, destination), content)
}

// These are the only errors of openRow.
var (
	errLacksKey = errors.New("the row is encrypted to an identity key that the relay lacks")
	errDamaged  = errors.New("the row's content, token or destination was changed after its encryption")
)

// openRow gives an encrypted row its content.
func (k *dataKeys) openRow(r *row, destination string) error {
	key := k.byID[*r.dataKey]
	if key == nil {
		return errLacksKey
	} else if r.topic != "" && !wire.Matches(r.topic, destination) {
		return errDamaged
	}
	content, err := key.Open(r.token, cmp.Or(r.topic, destination), r.body)
	if err != nil {
		return errDamaged
	}
	from := codec.NewReader(content)
	readField := func() []byte { return from.Take(int(min(from.Uvarint(), uint64(len(content))))) }
	r.contentType, r.headers = string(readField()), readField()
	r.traceparent, r.tracestate = string(readField()), string(readField())
	size := from.Uvarint()
	if r.body = from.Rest(); size > 0 {
		r.body, err = envelope.Decompress(r.body, size)
	}
	if err != nil || from.Err() != nil {
		return errDamaged
	}
	return nil
}

// sealedRows has the encrypted contents of some rows, one after another. A row's content lies between two offsets,
// which begin at 1.
type sealedRows struct {
	key      int32
	contents []byte
	offsets  []int32
}

// sealedBodySQL finds the content of the row with the number id. $2 has the numbers in ascending order, and $5 and $6
// are the contents and the offsets. A join would take quadratic time whenever the planner expects few rows.
const sealedBodySQL = `substring($5::bytea FROM ($6::int[])[width_bucket(id, $2::bigint[])]
	FOR ($6::int[])[width_bucket(id, $2::bigint[]) + 1] - ($6::int[])[width_bucket(id, $2::bigint[])])`

// sealRows encrypts rows, and frees their readable content.
func (k *dataKeys) sealRows(rows []*row, destination string) (s sealedRows, err error) {
	s = sealedRows{key: k.newest, offsets: append(make([]int32, 0, len(rows)+1), 1)}
	for _, r := range rows {
		if s.contents, err = k.sealRow(s.contents, r, destination); err != nil {
			return s, err
		}
		r.body, r.headers = nil, nil
		s.offsets = append(s.offsets, int32(len(s.contents)+1))
	}
	return s, nil
}
