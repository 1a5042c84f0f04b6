package envelope

import (
	"encoding/binary"
	"errors"
	"math"
	"sync"

	"github.com/klauspost/compress/zstd"

	"github.com/sealmq/sealmq/internal/codec"
)

// MaxCompression is the maximum ratio between the length of a body and its compressed length. A receiver's limit on
// sealed bytes therefore also limits the decompressed bytes.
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

// Compress returns body compressed with zstd, or nil if compression would not make the message shorter. Seal the result
// with [Options.CompressedFrom] set to the original length.
//
// The compressed length reveals information about the content. Never compress a secret together with data that an
// attacker can choose.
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

// Decompress reverses [Compress]. size is the original length. Decompress never produces more than size bytes, and
// returns an error that wraps [ErrBadSeal] if packed is invalid or decompresses to a different length.
func Decompress(packed []byte, size uint64) ([]byte, error) {
	if size > MaxBodyBytes || size > MaxCompression*uint64(len(packed)) {
		return nil, badSeal("decompressed body would exceed the size limit")
	}
	body, err := decompressor().DecodeAll(packed, make([]byte, 0, size))
	if err != nil || uint64(len(body)) != size {
		return nil, badSeal("invalid compressed body")
	}
	return body, nil
}

// readLengthOption decodes an option's value, which must be a positive uvarint, into *into.
func readLengthOption(value []byte, into *uint64) error {
	r := codec.NewReader(value)
	*into = r.Uvarint()
	if *into == 0 || *into > math.MaxInt64 {
		return errors.New("a length is out of range")
	}
	return r.Done()
}

// appendLengthOption appends an option with the given tag and the value n. It appends nothing if n is 0.
func appendLengthOption(dst []byte, tag byte, n uint64) []byte {
	if n == 0 {
		return dst
	}
	return codec.AppendUvarint(append(dst, tag, byte(codec.UvarintLen(n))), n)
}
