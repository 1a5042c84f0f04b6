// Package export writes export files, both for the client and for exports from a backup. The client reads them.
//
// An export is one zstd stream of blocks, as specified in docs/reference/formats.md. Each block's signature also covers
// all earlier blocks, so a reader never acts on modified data and needs to buffer only one block.
package export

import (
	"crypto/sha256"
	"hash"
	"io"
	"slices"

	"github.com/klauspost/compress/zstd"

	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/wire"
)

// The magic string and version that begin an export, and its maximum zstd window size.
const (
	Magic   = "sealmq export\n"
	Version = 1
	Window  = 8 << 20
)

// The kinds of blocks.
const (
	BlockOrigin   = 1
	BlockMailbox  = 2
	BlockMessages = 3
	BlockEnd      = 4
)

// Origin returns the payload of the first block.
func Origin(cluster []byte, incarnation uint64) []byte {
	return codec.AppendU64(slices.Clone(cluster), incarnation)
}

// Mailbox returns the payload of the block that comes before the messages of a mailbox. The key record, the signed TTL
// and the sealed keyring may each be empty. Empty labels are left out, so that older programs can read the export.
func Mailbox(info *wire.MailboxInfo, record, signedLife, keyring, labels []byte) (payload []byte) {
	for _, field := range [][]byte{info.Append(nil), record, signedLife, keyring} {
		payload = codec.AppendBytes(payload, field)
	}
	if len(labels) > 0 {
		payload = codec.AppendBytes(payload, labels)
	}
	return payload
}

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
