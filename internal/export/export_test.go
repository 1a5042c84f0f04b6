package export

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"os"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// linkedItem returns the piece of an upload that ends with the last letter of content, or the message for a dot.
func linkedItem(seq uint64, upload byte, content string) wire.StoredItem {
	id := func(text string) (id [16]byte) { copy(id[:], text); return id }
	index := len(content) - 1
	h := wire.ClearHeader{Type: wire.BodySealed, ID: id(content)}
	h.SetLink(wire.Link{
		Piece: content[index] != '.', Upload: [16]byte{upload}, Index: uint32(index), Previous: id(content[:index]),
	})
	body := append(wire.AppendClearHeader(nil, &h), make([]byte, wire.SealedMinBytes)...)
	return wire.StoredItem{Seq: seq, Body: body}
}

func TestContentsJoinPieces(t *testing.T) {
	x := NewContents(false)
	x.AddPage(&wire.PeekReply{Items: []wire.StoredItem{
		linkedItem(1, 1, "a"), linkedItem(2, 2, "a"), linkedItem(3, 1, "ab"), linkedItem(4, 1, "aX"),
		linkedItem(5, 1, "aX."), linkedItem(6, 1, "a"),
	}})
	want := map[uint64]Part{1: {5, 0}, 4: {5, 1}, 5: {5, 4}}
	if !maps.Equal(x.Parts, want) || len(x.Incomplete) > 0 {
		t.Errorf("parts %v, incomplete %v", x.Parts, x.Incomplete)
	}
}

type block struct {
	kind    uint8
	payload []byte
}

// readAll writes an export of blocks and reads it. It returns the names and sequence numbers that it has found.
func readAll(t *testing.T, blocks ...block) (found string, err error) {
	signer, err := envelope.NewIdentity("ann")
	if err != nil {
		t.Fatal(err)
	}
	var file bytes.Buffer
	w := NewWriter(&file, signer)
	for _, b := range blocks {
		w.Block(b.kind, b.payload)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	r, err := NewReader(&file)
	if err != nil {
		return "", err
	}
	if r.Signer() != signer.PublicKey() {
		t.Error("the reader names another signer")
	}
	for {
		mailbox, page, err := r.Next()
		switch {
		case err != nil:
			return found, err
		case mailbox != nil:
			found += mailbox.Info.Name
		default:
			found += fmt.Sprint(page.Items[0].Seq)
		}
	}
}

// A valid signature does not excuse a block in the wrong place.
func TestReaderChecksTheOrderOfBlocks(t *testing.T) {
	origin, end := block{BlockOrigin, Origin(make([]byte, 16), 0)}, block{BlockEnd, nil}
	mailbox := func(name string) block {
		return block{BlockMailbox, Mailbox(&wire.MailboxInfo{Name: name, Owner: "ann"}, nil, nil, nil, nil)}
	}
	message := func(seq uint64) block {
		return block{BlockMessages, (&wire.PeekReply{Items: []wire.StoredItem{linkedItem(seq, 1, "a")}}).Append(nil)}
	}
	found, err := readAll(t, origin, mailbox("a"), message(1), message(2), mailbox("b"), message(1), end)
	if found != "a12b1" || err != io.EOF {
		t.Errorf("a whole export: %q, %v", found, err)
	}
	for name, blocks := range map[string][]block{
		"no origin":      {mailbox("a"), end},
		"two origins":    {origin, origin, end},
		"no mailbox":     {origin, message(1), end},
		"a number twice": {origin, mailbox("a"), message(1), message(1), end},
		"an unknown one": {origin, {9, nil}, end},
		"no end":         {origin, mailbox("a")},
		"after the end":  {origin, end, end},
	} {
		_, err := readAll(t, blocks...)
		if _, damaged := err.(*DamageError); !damaged {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestReaderTellsAFailingFileFromDamage(t *testing.T) {
	if _, err := NewReader(strings.NewReader("some other file")); err != ErrNotExport {
		t.Errorf("another file: %v", err)
	}
	_, err := NewReader(iotest.ErrReader(os.ErrPermission))
	if failed, ok := err.(*FileError); !ok || failed.Err != os.ErrPermission {
		t.Errorf("a file that cannot be read: %v", err)
	}
}

func TestSpoolReturnsTheLastVersionOfEachPiece(t *testing.T) {
	var s Spool
	defer s.Close()
	mailbox, session := [16]byte{1}, []byte("a session header")
	piece := func(content string) []byte {
		header, sealed, _ := wire.CutClearHeader(linkedItem(1, 7, content).Body)
		header.Session = envelope.SessionID(mailbox, session)
		return append(wire.AppendClearHeader(nil, &header), sealed...)
	}
	for _, content := range []string{"a", "ab", "abc", "aX"} {
		if err := s.AddPiece(mailbox, [][]byte{[]byte("another"), session}, piece(content)); err != nil {
			t.Fatal(err)
		}
	}
	read := s.TakeUpload([16]byte{7})
	for index, want := range [][]byte{piece("a"), piece("aX"), nil} {
		header, body, err := read(uint32(index))
		if err != nil || !bytes.Equal(body, want) || want != nil && !bytes.Equal(header, session) {
			t.Errorf("piece %d: %q, %x, %v", index, header, body, err)
		}
	}
}
