package peerrpc

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/sealmq/sealmq/internal/codec"
)

// Fields either encodes or decodes the fields of a message, so that one function describes both directions. Encoding
// never writes to a field. After a decoding error, all further fields are read as zeros.
type Fields struct {
	out []byte
	in  *codec.Reader // nil when encoding
}

// Encode appends the fields that visit describes.
func Encode(dst []byte, visit func(*Fields)) []byte {
	f := Fields{out: dst}
	visit(&f)
	return f.out
}

// Decode fills in the fields that visit describes, or returns [ErrMalformed]. Unless visit calls [Fields.End], bytes
// after the last field are ignored, so that a later version can add fields.
func Decode(encoded []byte, visit func(*Fields)) error {
	r := codec.NewReader(encoded)
	visit(&Fields{in: &r})
	if err := r.Err(); err != nil {
		return fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	return nil
}

// Decoding reports whether the fields are being read.
func (f *Fields) Decoding() bool { return f.in != nil }

// Fail makes decoding fail, unless err is nil.
func (f *Fields) Fail(err error) {
	if f.Decoding() && err != nil {
		f.in.Fail(err)
	}
}

var errInvalid = errors.New("a field has an invalid value")

// Require makes decoding fail unless a condition holds.
func (f *Fields) Require(valid bool) {
	if !valid {
		f.Fail(errInvalid)
	}
}

// End makes decoding fail if any bytes are left.
func (f *Fields) End() {
	if f.Decoding() {
		f.Fail(f.in.Done())
	}
}

// Trailing reports whether a last, optional field must be visited: when encoding if it is set, and when decoding if any
// bytes are left.
func (f *Fields) Trailing(set bool) bool {
	if f.Decoding() {
		return f.in.Len() > 0
	}
	return set
}

// Version visits the version byte with which a reply begins.
func (f *Fields) Version() {
	v := uint8(version)
	U8(f, &v)
	f.Require(v == version)
}

// Flags visits one byte with up to eight flags, beginning at the lowest bit. Other bits are ignored.
func (f *Fields) Flags(flags ...*bool) {
	var bits uint8
	for i, flag := range flags {
		if *flag {
			bits |= 1 << i
		}
	}
	U8(f, &bits)
	if f.Decoding() {
		for i, flag := range flags {
			*flag = bits&(1<<i) != 0
		}
	}
}

// Bool visits one byte that must be 0 or 1.
func (f *Fields) Bool(v *bool) {
	if f.Decoding() {
		*v = f.in.Length(1) == 1
	} else {
		f.Flags(v)
	}
}

// ID visits 16 bytes.
func (f *Fields) ID(v *[16]byte) { f.Fixed(v[:]) }

// Fixed visits len(v) bytes.
func (f *Fields) Fixed(v []byte) {
	if f.Decoding() {
		copy(v, f.in.Take(len(v)))
	} else {
		f.out = append(f.out, v...)
	}
}

// Unused visits n bytes that are written as zeros, and are ignored when they are read.
func (f *Fields) Unused(n int) {
	if f.Decoding() {
		f.in.Take(n)
	} else {
		f.out = append(f.out, make([]byte, n)...)
	}
}

// Bytes visits a byte string with a uvarint length.
func (f *Fields) Bytes(v *[]byte) {
	if f.Decoding() {
		*v = bytes.Clone(f.in.Bytes(f.in.Len()))
	} else {
		f.out = codec.AppendBytes(f.out, *v)
	}
}

// Text visits a string with a uvarint length.
func (f *Fields) Text(v *string) {
	if f.Decoding() {
		*v = string(f.in.Bytes(f.in.Len()))
	} else {
		f.out = codec.AppendBytes(f.out, []byte(*v))
	}
}

// Text8 visits a string with a u8 length.
func (f *Fields) Text8(v *string) {
	if f.Decoding() {
		*v = string(f.in.Bytes8())
	} else {
		f.out = codec.AppendBytes8(f.out, []byte(*v))
	}
}

// Embed visits a value that has its own encoder and decoder.
func (f *Fields) Embed(encode func([]byte) []byte, decode func(*codec.Reader)) {
	if f.Decoding() {
		decode(f.in)
	} else {
		f.out = encode(f.out)
	}
}

// Bytes16 visits a string with a u16 length. A decoded slice refers to the input.
func Bytes16[T string | []byte](f *Fields, v *T) {
	if f.Decoding() {
		*v = T(f.in.Bytes16(math.MaxUint16))
	} else {
		f.out = codec.AppendBytes16(f.out, []byte(*v))
	}
}

// Rest visits all remaining bytes. A decoded slice refers to the input.
func Rest[T string | []byte](f *Fields, v *T) {
	if f.Decoding() {
		*v = T(f.in.Rest())
	} else {
		f.out = append(f.out, *v...)
	}
}

// U8 visits an integer of one byte.
func U8[T ~uint8 | ~int](f *Fields, v *T) {
	if f.Decoding() {
		*v = T(f.in.U8())
	} else {
		f.out = append(f.out, byte(*v))
	}
}

// U16 visits a big-endian integer of two bytes.
func U16[T ~uint16 | ~int](f *Fields, v *T) {
	if f.Decoding() {
		*v = T(f.in.U16())
	} else {
		f.out = codec.AppendU16(f.out, uint16(*v))
	}
}

// U32 visits a big-endian integer of four bytes.
func U32(f *Fields, v *uint32) {
	if f.Decoding() {
		*v = f.in.U32()
	} else {
		f.out = codec.AppendU32(f.out, *v)
	}
}

// U64 visits a big-endian integer of eight bytes.
func U64[T ~uint64 | ~int64](f *Fields, v *T) {
	if f.Decoding() {
		*v = T(f.in.U64())
	} else {
		f.out = codec.AppendU64(f.out, uint64(*v))
	}
}

// Uvarint visits an integer of variable length.
func Uvarint[T ~uint8 | ~uint16 | ~uint32 | ~uint64 | ~int64 | ~int](f *Fields, v *T) {
	if !f.Decoding() {
		f.out = codec.AppendUvarint(f.out, uint64(*v))
		return
	}
	n := f.in.Uvarint()
	*v = T(n)
	f.Require(uint64(*v) == n)
}

// Millis visits a duration as a uvarint of milliseconds.
func (f *Fields) Millis(v *time.Duration) {
	millis := v.Milliseconds()
	Uvarint(f, &millis)
	if f.Decoding() {
		*v = time.Duration(millis) * time.Millisecond
	}
}

// List visits a uvarint count and at most limit items. Each item must take at least one byte.
func List[T any](f *Fields, list *[]T, limit int, item func(*T)) {
	countedList(f, Uvarint[int], list, limit, item)
}

// countedList is like [List], with any encoding of the count.
func countedList[T any](f *Fields, count func(*Fields, *int), list *[]T, limit int, item func(*T)) {
	n := len(*list)
	count(f, &n)
	if f.Decoding() {
		if n < 0 || n > min(limit, f.in.Len()) {
			f.Fail(codec.ErrLimit)
			n = 0
		}
		*list = make([]T, n)
	}
	for i := range *list {
		item(&(*list)[i])
	}
}

// restList visits at most limit items of itemBytes each, which have no count and fill the rest of the message.
func restList[T any](f *Fields, itemBytes int, list *[]T, limit int, item func(*T)) {
	count := func(f *Fields, n *int) {
		if f.Decoding() {
			*n = f.in.Len() / itemBytes
		}
	}
	countedList(f, count, list, limit, item)
	f.End()
}

// Optional visits a flag and, if it is set, a value.
func Optional[T any](f *Fields, v **T, value func(*T)) {
	present := *v != nil
	f.Bool(&present)
	if f.Decoding() {
		*v = nil
		if present {
			*v = new(T)
		}
	}
	if present {
		value(*v)
	}
}
