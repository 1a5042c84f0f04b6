// Package export writes and reads export files, both for the client and for exports from a backup. It opens no
// message and no keyring.
//
// An export is one zstd stream of blocks, as specified in docs/reference/formats.md. Each block's signature also covers
// all earlier blocks, so a reader never acts on modified data and needs to buffer only one block.
package export

import (
	"slices"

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

// originBytes is the size of a cluster's id and incarnation.
const originBytes = 16 + 8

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
