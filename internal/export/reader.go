package export

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/sealmq/sealmq/wire"
)

// ErrNotExport means that a file does not begin as an export does.
var ErrNotExport = errors.New("the file is not an export")

// VersionError has the format version of an export that this program cannot read.
type VersionError uint8

func (v VersionError) Error() string {
	return fmt.Sprintf("the export has unsupported format version %d", uint8(v))
}

// DamageError means that an export was changed or cut off, or that its signer has broken the format.
type DamageError struct{ Err error }

func (e *DamageError) Error() string { return e.Err.Error() }
func (e *DamageError) Unwrap() error { return e.Err }

// FileError means that the file could not be read, which says nothing about the export.
type FileError struct{ Err error }

func (e *FileError) Error() string { return e.Err.Error() }
func (e *FileError) Unwrap() error { return e.Err }

var errMisplaced = &DamageError{errors.New("a block is out of place")}

// A Reader returns the mailboxes and messages of an export, each after it has verified its signature and its place.
// The caller must check [Reader.Signer], because anybody can change an export and sign it anew.
type Reader struct {
	blocks    *blockReader
	origin    []byte
	inMailbox bool   // A description has been read.
	lastSeq   uint64 // of the present mailbox
	page      wire.PeekReply
}

// NewReader reads the beginning of an export.
func NewReader(from io.Reader) (*Reader, error) {
	blocks, err := newBlockReader(from)
	if err != nil {
		return nil, err
	}
	kind, payload, err := blocks.nextBlock()
	if err != nil {
		return nil, err
	}
	if kind != BlockOrigin || len(payload) != originBytes {
		return nil, errMisplaced
	}
	return &Reader{blocks: blocks, origin: bytes.Clone(payload)}, nil
}

// Signer returns the identity key that has signed the export.
func (r *Reader) Signer() [32]byte { return r.blocks.signer }

// Next returns either the description of the next mailbox, or the next page of the present mailbox's messages. A page
// is valid until the next call. Next returns io.EOF at the end of a complete export.
func (r *Reader) Next() (*Description, *wire.PeekReply, error) {
	kind, payload, err := r.blocks.nextBlock()
	switch {
	case err != nil:
		return nil, nil, err
	case kind == BlockMailbox:
		mailbox, err := parseDescription(r.origin, payload)
		if err != nil {
			return nil, nil, &DamageError{err}
		}
		r.inMailbox = true
		r.lastSeq = 0
		return mailbox, nil, nil
	case kind == BlockMessages && r.inMailbox:
		err := r.page.Decode(payload)
		if err == nil {
			r.lastSeq, err = CheckPage(&r.page, r.lastSeq)
		}
		if err != nil {
			return nil, nil, &DamageError{err}
		}
		return nil, &r.page, nil
	case kind == BlockEnd && len(payload) == 0:
		return nil, nil, io.EOF
	}
	return nil, nil, errMisplaced
}
