package backup

import (
	"context"
	"crypto/sha256"
	"encoding/binary"

	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/codec"
)

// rowsBytes is the mean size of an object of rows, and so about what one changed row costs the next backup.
const rowsBytes = 512 << 10

// Rows calls fn with the rows of a group in key order.
type Rows func(fn func(key, row []byte) error) error

func appendRow(dst, key, row []byte) []byte {
	return codec.AppendBytes(codec.AppendBytes(dst, key), row)
}

// WriteRows writes the rows of a group that no earlier run has written, and returns the digest of all rows. A keyed
// hash picks the rows at which objects end, so changing a row moves no other boundary. An object's ID is a keyed hash
// of its rows.
func (r *Run) WriteRows(group uint16, rows Rows) ([32]byte, error) {
	digest := sha256.New()
	border, id := atrest.NewKeyedHash(r.o.Secret, "border"), atrest.NewKeyedHash(r.o.Secret, "rows")
	buffer := r.buffer()
	end := func() error {
		content := buffer[atrest.HeaderSize:]
		hashBeside(digest, content)
		id.Reset()
		hashBeside(id, content)
		o := Object{Kind: KindRows, Group: group, ID: ID(id.Sum(nil))}
		if same, ok := r.earlierRows[o.ID]; ok {
			r.Keep(same)
			buffer = buffer[:atrest.HeaderSize]
			return context.Cause(r.ctx)
		}
		err := r.write(o, buffer)
		buffer = r.buffer()
		return err
	}
	var sum [sha256.Size]byte
	err := rows(func(key, row []byte) error {
		buffer = appendRow(buffer, key, row)
		r.worked(len(key) + len(row))
		border.Reset()
		border.Write(key)
		if lot := binary.BigEndian.Uint32(border.Sum(sum[:0])) % rowsBytes; int(lot) < len(key)+len(row) ||
			len(buffer) >= ObjectBytes {
			return end()
		}
		return nil
	})
	if err == nil && len(buffer) > atrest.HeaderSize {
		err = end()
	}
	r.release(buffer)
	return [32]byte(digest.Sum(nil)), err
}

// WriteBodies writes the bodies that the function each adds. These must be all live bodies of a range of consecutive
// entries, in log order. A body with a nil record counts as lost: no node could read it.
func (r *Run) WriteBodies(group uint16, each func(add func(Body) error) error) error {
	var o Object
	var buffer []byte
	err := each(func(b Body) error {
		if len(buffer) >= ObjectBytes && b.Index >= o.To {
			if err := r.write(o, buffer); err != nil {
				return err
			}
			buffer = nil
		}
		if buffer == nil {
			o, buffer = Object{Kind: KindBodies, Group: group, From: b.Index}, r.buffer()
		}
		if o.To = b.Index + 1; b.Record == nil {
			o.Lost++
		} else {
			buffer = b.Append(buffer)
			r.worked(len(b.Record))
		}
		return nil
	})
	if err != nil || buffer == nil {
		return err
	}
	return r.write(o, buffer)
}

// WriteSecrets writes the secrets that the function each adds.
func (r *Run) WriteSecrets(each func(add func(Secret) error) error) error {
	buffer := r.buffer()
	err := each(func(s Secret) (err error) {
		if buffer = s.Append(buffer); len(buffer) >= ObjectBytes {
			err = r.write(Object{Kind: KindSecrets}, buffer)
			buffer = r.buffer()
		}
		return err
	})
	if err != nil {
		return err
	}
	return r.write(Object{Kind: KindSecrets}, buffer)
}
