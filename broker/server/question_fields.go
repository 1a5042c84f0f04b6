package server

import (
	"bytes"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// fields either encodes or decodes the fields of a [question], so that one function describes both directions.
type fields struct {
	out []byte
	in  *codec.Reader // nil when encoding
}

func encodeFields(dst []byte, visit func(*fields)) []byte {
	f := fields{out: dst}
	visit(&f)
	return f.out
}

// decodeFields ignores bytes behind the last field, so that a later version can add fields.
func decodeFields(encoded []byte, visit func(*fields)) error {
	r := codec.NewReader(encoded)
	visit(&fields{in: &r})
	return r.Err()
}

// numberField visits an integer, which is encoded as a varint.
func numberField[T ~uint8 | ~uint16 | ~uint32 | ~uint64 | ~int64](f *fields, v *T) {
	if f.in == nil {
		f.out = codec.AppendUvarint(f.out, uint64(*v))
		return
	}
	n := f.in.Uvarint()
	if *v = T(n); uint64(*v) != n {
		f.in.Fail(codec.ErrLimit)
	}
}

// listField visits a list of at most limit items.
func listField[T any](f *fields, list *[]T, limit int, item func(*T)) {
	if f.in == nil {
		f.out = codec.AppendUvarint(f.out, uint64(len(*list)))
	} else {
		*list = make([]T, f.in.Count(limit, 1))
	}
	for i := range *list {
		item(&(*list)[i])
	}
}

// optionalField visits a value that may be nil.
func optionalField[T any](f *fields, v **T, value func(*T)) {
	present := *v != nil
	if f.flag(&present); !present {
		*v = nil
		return
	}
	if f.in != nil {
		*v = new(T)
	}
	value(*v)
}

// trailingNumber visits a last field that an earlier version does not send. It is left out if it is 0.
func (f *fields) trailingNumber(v *uint32) {
	if f.in == nil && *v != 0 || f.in != nil && f.in.Len() > 0 {
		numberField(f, v)
	}
}

func (f *fields) flag(v *bool) {
	switch {
	case f.in != nil:
		*v = f.in.Length(1) == 1
	case *v:
		f.out = append(f.out, 1)
	default:
		f.out = append(f.out, 0)
	}
}

func (f *fields) id(v *[16]byte) {
	if f.in == nil {
		f.out = append(f.out, v[:]...)
	} else {
		*v = f.in.Array16()
	}
}

func (f *fields) bytes(v *[]byte) {
	if f.in == nil {
		f.out = codec.AppendBytes(f.out, *v)
	} else {
		*v = bytes.Clone(f.in.Bytes(f.in.Len()))
	}
}

func (f *fields) text(v *string) {
	if f.in == nil {
		f.out = codec.AppendBytes(f.out, []byte(*v))
	} else {
		*v = string(f.in.Bytes(f.in.Len()))
	}
}

func (f *fields) target(t *storage.ReceiptTarget) {
	if f.in == nil {
		f.out = t.Append(f.out)
	} else {
		t.Read(f.in)
	}
}

// message visits a message of the client protocol.
func (f *fields) message(m *wire.Message) {
	var of wire.Type
	var payload []byte
	if f.in == nil {
		of, payload = (*m).Type(), (*m).Append(nil)
	}
	numberField(f, &of)
	if f.bytes(&payload); f.in == nil || f.in.Err() != nil {
		return
	}
	var err error
	if *m, err = wire.Decode(of, payload); err != nil {
		f.in.Fail(err)
	}
}
