package export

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

// A blockReader reads what an [Writer] wrote, and returns no block before it has checked its signature.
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
	if r.z, err = zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(Window),
		zstd.WithDecoderMaxMemory(Window)); err != nil {
		return nil, err
	}
	var head [len(Magic) + 1]byte
	switch err := r.readAndHash(head[:]); {
	case errors.Is(err, zstd.ErrMagicMismatch), err == nil && string(head[:len(Magic)]) != Magic:
		return nil, ErrNotExport
	case err != nil:
		return nil, err
	case head[len(Magic)] != Version:
		return nil, VersionError(head[len(Magic)])
	}
	return r, r.readAndHash(r.signer[:])
}

// Read feeds the decoder.
func (r *blockReader) Read(p []byte) (int, error) {
	n, err := r.from.Read(p)
	if err != nil && err != io.EOF {
		r.failed = err
	}
	return n, err
}

// readAndHash fills b with decompressed bytes, and adds them to the hash that the signatures cover.
func (r *blockReader) readAndHash(b []byte) error {
	if _, err := io.ReadFull(r.z, b); err != nil {
		return r.explainError(err)
	}
	r.sum.Write(b)
	return nil
}

// explainError turns a decoder's error into one about reading the file or about damage. A nil err stands for data after
// the end.
func (r *blockReader) explainError(err error) error {
	switch {
	case r.failed != nil:
		return &FileError{r.failed}
	case err == nil:
		err = errors.New("unexpected data after the end")
	case err == io.EOF, err == io.ErrUnexpectedEOF:
		err = errors.New("the file is truncated")
	}
	return &DamageError{err}
}

// nextBlock returns the next block, whose payload is good until the next call.
func (r *blockReader) nextBlock() (kind uint8, payload []byte, err error) {
	var head [5]byte
	if err := r.readAndHash(head[:]); err != nil {
		return 0, nil, err
	}
	kind, size := head[0], binary.BigEndian.Uint32(head[1:])
	if size > wire.FrameBytes {
		return 0, nil, &DamageError{codec.ErrLimit}
	}
	r.payload = slices.Grow(r.payload[:0], int(size))[:size]
	if err := r.readAndHash(r.payload); err != nil {
		return 0, nil, err
	}
	digest, signature := [32]byte(r.sum.Sum(nil)), [64]byte{}
	if err := r.readAndHash(signature[:]); err != nil {
		return 0, nil, err
	}
	if envelope.VerifyExport(r.signer, digest, signature) != nil {
		return 0, nil, &DamageError{envelope.ErrSignature}
	}
	if kind == BlockEnd {
		if _, err := io.ReadFull(r.z, head[:1]); err != io.EOF {
			return 0, nil, r.explainError(err)
		}
	}
	return kind, r.payload, nil
}
