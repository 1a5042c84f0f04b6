package client

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"hash"
	"io"
	"slices"

	"github.com/klauspost/compress/zstd"

	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/wire"
)

// An export is one zstd stream of blocks; docs/FORMATS.md has the bytes. Each block is signed together with all before
// it, so a reader never acts on a byte that was changed, and needs the memory of one block only.
const (
	exportMagic   = "sealmq export\n"
	exportVersion = 1
	exportWindow  = 8 << 20

	blockOrigin   = 1
	blockMailbox  = 2
	blockMessages = 3
	blockEnd      = 4
)

// A blockWriter keeps its first error, and writes nothing after it.
type blockWriter struct {
	z      *zstd.Encoder
	sum    hash.Hash
	signer *envelope.Identity
	err    error
}

func newBlockWriter(to io.Writer, signer *envelope.Identity) *blockWriter {
	w := &blockWriter{sum: sha256.New(), signer: signer}
	w.z, w.err = zstd.NewWriter(to, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
		zstd.WithWindowSize(exportWindow/2))
	key := signer.PublicKey()
	w.write(slices.Concat([]byte(exportMagic), []byte{exportVersion}, key[:]))
	return w
}

func (w *blockWriter) write(b []byte) {
	if w.err == nil {
		w.sum.Write(b)
		_, w.err = w.z.Write(b)
	}
}

func (w *blockWriter) block(kind uint8, payload []byte) error {
	w.write(codec.AppendU32([]byte{kind}, uint32(len(payload))))
	w.write(payload)
	signature := w.signer.SignExport([32]byte(w.sum.Sum(nil)))
	if w.write(signature[:]); kind == blockEnd && w.err == nil {
		w.err = w.z.Close()
	}
	if w.err != nil {
		return definite(CodeConfig, w.err, "writing the export")
	}
	return nil
}

type blockReader struct {
	from    io.Reader
	failed  error // of from, which says nothing about the export
	z       *zstd.Decoder
	sum     hash.Hash
	signer  [32]byte
	payload []byte
}

func newBlockReader(from io.Reader) (r *blockReader, err error) {
	r = &blockReader{from: from, sum: sha256.New()}
	// Without concurrency a decoder has no goroutine, and need not be closed.
	if r.z, err = zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(exportWindow),
		zstd.WithDecoderMaxMemory(exportWindow)); err != nil {
		return nil, definite(CodeInternal, err, "")
	}
	var head [len(exportMagic) + 1]byte
	switch err := r.read(head[:]); {
	case errors.Is(err, zstd.ErrMagicMismatch), err == nil && string(head[:len(exportMagic)]) != exportMagic:
		e := definite(CodeBadSeal, nil, "this is not an export")
		e.Hint = "Give the file as sealmq export wrote it, still compressed"
		return nil, e
	case err != nil:
		return nil, err
	case head[len(exportMagic)] != exportVersion:
		e := definite(CodeBadSeal, nil, "the export has the unknown version %d", head[len(exportMagic)])
		e.Hint = "Update this program"
		return nil, e
	}
	return r, r.read(r.signer[:])
}

// Read feeds the decoder.
func (r *blockReader) Read(p []byte) (int, error) {
	n, err := r.from.Read(p)
	if err != nil && err != io.EOF {
		r.failed = err
	}
	return n, err
}

func (r *blockReader) read(b []byte) error {
	if _, err := io.ReadFull(r.z, b); err != nil {
		return r.explain(err)
	}
	r.sum.Write(b)
	return nil
}

func (r *blockReader) explain(err error) error {
	switch {
	case r.failed != nil:
		return definite(CodeConfig, r.failed, "reading the export")
	case err == nil:
		err = errors.New("something follows its end")
	case err == io.EOF, err == io.ErrUnexpectedEOF:
		err = errors.New("it is cut short")
	}
	return damagedExport(err)
}

func damagedExport(err error) *Error {
	e := definite(CodeBadSeal, err, "the export is damaged or was changed")
	e.Hint = "Copy it again, or export again"
	return e
}

// block returns the next block, whose payload is good until the next call.
func (r *blockReader) block() (kind uint8, payload []byte, err error) {
	var head [5]byte
	if err := r.read(head[:]); err != nil {
		return 0, nil, err
	}
	kind, size := head[0], binary.BigEndian.Uint32(head[1:])
	if size > wire.FrameBytes {
		return 0, nil, damagedExport(codec.ErrLimit)
	}
	r.payload = slices.Grow(r.payload[:0], int(size))[:size]
	if err := r.read(r.payload); err != nil {
		return 0, nil, err
	}
	digest, signature := [32]byte(r.sum.Sum(nil)), [64]byte{}
	if err := r.read(signature[:]); err != nil {
		return 0, nil, err
	}
	if envelope.VerifyExport(r.signer, digest, signature) != nil {
		return 0, nil, damagedExport(envelope.ErrSignature)
	}
	if kind == blockEnd {
		if _, err := io.ReadFull(r.z, head[:1]); err != io.EOF {
			return 0, nil, r.explain(err)
		}
	}
	return kind, r.payload, nil
}
