package client

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"strconv"
	"strings"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/wire"
)

// cursorTagBytes is the length of the hash with which a cursor names its mailbox.
const cursorTagBytes = 8

// A Cursor is a replay position that names its mailbox; see [ReplayOptions.Cursor]. Every other mailbox refuses it,
// including one that was created again or imported under the same name. Store it as text, which all clients share.
//
// A Cursor that has only a Seq is a bare position. The first replay ties it to its mailbox.
type Cursor struct {
	Seq uint64 // the first sequence number that has not been read
	tag string // see cursorTagOf; empty for a bare position
}

// ParseCursor parses the result of [Cursor.String], or a bare sequence number.
func ParseCursor(text string) (Cursor, error) {
	number, tag, tagged := strings.Cut(text, "@")
	seq, err := strconv.ParseUint(number, 10, 64)
	if err != nil || tagged && (len(tag) != 2*cursorTagBytes || strings.Trim(tag, "0123456789abcdef") != "") {
		return Cursor{}, errs.New(CodeBadRequest, nil, "a cursor must have the form 1200@0123456789abcdef")
	}
	return Cursor{seq, tag}, nil
}

// String returns text such as "1200@0123456789abcdef".
func (c Cursor) String() string {
	return strings.TrimSuffix(strconv.FormatUint(c.Seq, 10)+"@"+c.tag, "@")
}

// MarshalText implements [encoding.TextMarshaler].
func (c Cursor) MarshalText() ([]byte, error) { return []byte(c.String()), nil }

// UnmarshalText implements [encoding.TextUnmarshaler].
func (c *Cursor) UnmarshalText(text []byte) (err error) {
	*c, err = ParseCursor(string(text))
	return err
}

// cursorTagOf identifies a mailbox's sequence numbers. The id is not enough, because an import keeps it.
func cursorTagOf(info *wire.MailboxInfo) string {
	sum := sha256.Sum256(binary.BigEndian.AppendUint64(info.ID[:], uint64(info.CreatedMillis)))
	return hex.EncodeToString(sum[:cursorTagBytes])
}

// foreignCursorError returns the error for a cursor of another mailbox.
func foreignCursorError() *Error {
	e := errs.New(CodePreconditionFailed, nil, "the cursor belongs to another mailbox")
	e.Hint = "If this mailbox was created again or imported, its messages have new numbers. Replay it from the " +
		"start, and skip the message ids that you have seen"
	return e
}
