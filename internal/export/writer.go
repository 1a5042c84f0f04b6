package export

import (
	"crypto/sha256"
	"hash"
	"io"
	"slices"

	"github.com/klauspost/compress/zstd"

	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/codec"
)

// A Writer writes the blocks of one export. It keeps its first error, and writes nothing after it.
type Writer struct {
	z      *zstd.Encoder
	sum    hash.Hash
	signer *envelope.Identity
	err    error
}

// NewWriter begins an export.
func NewWriter(to io.Writer, signer *envelope.Identity) *Writer {
	w := &Writer{sum: sha256.New(), signer: signer}
	w.z, w.err = zstd.NewWriter(to, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
		zstd.WithWindowSize(Window/2))
	key := signer.PublicKey()
	w.write(slices.Concat([]byte(Magic), []byte{Version}, key[:]))
	return w
}

func (w *Writer) write(b []byte) {
	if w.err == nil {
		w.sum.Write(b)
		_, w.err = w.z.Write(b)
	}
}

// Block writes and signs a block.
func (w *Writer) Block(kind uint8, payload []byte) error {
	w.write(codec.AppendU32([]byte{kind}, uint32(len(payload))))
	w.write(payload)
	signature := w.signer.SignExport([32]byte(w.sum.Sum(nil)))
	w.write(signature[:])
	return w.err
}

// Close finishes the stream. The export is complete only if the last block was a [BlockEnd].
func (w *Writer) Close() error {
	if w.err == nil {
		w.err = w.z.Close()
	}
	return w.err
}
