package envelope

import (
	"encoding/binary"
	"errors"
	"math"
	"sync"

	"github.com/klauspost/compress/zstd"

	"github.com/sealmq/sealmq/internal/codec"
)

// MaxCompression is how many times longer than its compressed form a body may be. So what a receiver allows in sealed
// bytes also bounds what it unpacks.
const MaxCompression = 32

// Neither has a goroutine, and their options cannot fail.
var (
	compressor = sync.OnceValue(func() *zstd.Encoder {
		z, _ := zstd.NewWriter(nil, zstd.WithEncoderCRC(false), zstd.WithWindowSize(MaxBodyBytes),
			zstd.WithLowerEncoderMem(true), zstd.WithEncoderConcurrency(4))
		return z
	})
	decompressor = sync.OnceValue(func() *zstd.Decoder {
		z, _ := zstd.NewReader(nil, zstd.WithDecodeAllCapLimit(true), zstd.WithDecoderMaxMemory(8*MaxBodyBytes))
		return z
	})
)

// Compress returns the compressed form of a body, or nil if that would not be shorter. Seal it with
// [Options.CompressedFrom]. Its length tells something about the content: never compress a secret together with what an
// adversary can choose.
func Compress(body []byte) []byte {
	const (
		optionBytes    = 5
		skippableMagic = 0x184d2a50
	)
	packed := compressor().EncodeAll(body, nil)
	if lacks := (len(body)+MaxCompression-1)/MaxCompression - len(packed); lacks > 0 {
		packed = binary.LittleEndian.AppendUint32(packed, skippableMagic)
		packed = binary.LittleEndian.AppendUint32(packed, uint32(lacks))
		packed = append(packed, make([]byte, lacks)...)
	}
	if len(packed)+optionBytes >= len(body) {
		return nil
	}
	return packed
}

// Decompress returns the body of size bytes that [Compress] made packed from. It stops as soon as there are more.
func Decompress(packed []byte, size uint64) ([]byte, error) {
	if size > MaxBodyBytes || size > MaxCompression*uint64(len(packed)) {
		return nil, badSeal("compressed body would be too long")
	}
	body, err := decompressor().DecodeAll(packed, make([]byte, 0, size))
	if err != nil || uint64(len(body)) != size {
		return nil, badSeal("compressed body")
	}
	return body, nil
}

// readLength reads the value of an option that is a length.
func readLength(value []byte, into *uint64) error {
	r := codec.NewReader(value)
	if *into = r.Uvarint(); *into == 0 || *into > math.MaxInt64 {
		return errors.New("a length is out of range")
	}
	return r.Done()
}

// appendLength appends an option that is a length, unless that is 0.
func appendLength(dst []byte, tag byte, n uint64) []byte {
	if n == 0 {
		return dst
	}
	return codec.AppendUvarint(append(dst, tag, byte(codec.UvarintLen(n))), n)
}
