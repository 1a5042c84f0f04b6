package client

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/export"
	"github.com/sealmq/sealmq/wire"
)

// storedExport is testdata/export.zst, which every later version must open, with its owner.
type storedExport struct {
	file   []byte
	as     Options
	blocks [][]byte // kind and payload of each

	verifies bool // Only the messages of pinned senders open.
}

func surely[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func loadExport(t testing.TB) *storedExport {
	s := &storedExport{file: surely(os.ReadFile("testdata/export.zst"))}
	key := surely(hex.DecodeString(strings.TrimSpace(string(surely(os.ReadFile("testdata/export_owner.hex"))))))
	s.as = Options{Identity: surely(envelope.ParseIdentity(key)), KeyStore: surely(OpenKeyStore(t.TempDir() + "/k"))}
	plain := surely(surely(zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))).DecodeAll(s.file, nil))
	for rest := plain[len(export.Magic)+1+32:]; len(rest) > 0; {
		end := 5 + binary.BigEndian.Uint32(rest[1:])
		s.blocks = append(s.blocks, slices.Concat(rest[:1], rest[5:end]))
		rest = rest[end+64:]
	}
	return s
}

// unpack returns the bodies, with the code of the error for those that do not open.
func (s *storedExport) unpack(t *testing.T, file []byte) (got string, err error) {
	o := TransferOptions{Unverified: !s.verifies}
	err = Unpack(t.Context(), s.as, bytes.NewReader(file), o, func(m *Unpacked) error {
		if got += string(m.Body); m.Err != nil {
			got += string(errs.As(m.Err).Code)
		}
		got += ";"
		return nil
	})
	return got, err
}

func signedExport(by *envelope.Identity, blocks ...[]byte) []byte {
	var file bytes.Buffer
	w := export.NewWriter(&file, by)
	for _, b := range blocks {
		w.Block(b[0], b[1:])
	}
	w.Close()
	return file.Bytes()
}

func TestStoredExportOpens(t *testing.T) {
	s := loadExport(t)
	if got, err := s.unpack(t, s.file); got != "one;two;" || err != nil {
		t.Fatalf("%q, %v", got, err)
	}
}

func TestUnpackWithoutAnOrganisationNeedsPins(t *testing.T) {
	s := loadExport(t)
	s.as.Pins = NewPins()
	var sender Unpacked
	succeeds(t, Unpack(t.Context(), s.as, bytes.NewReader(s.file), TransferOptions{Unverified: true},
		func(m *Unpacked) error { sender = *m; return nil }))
	s.verifies = true
	if got, err := s.unpack(t, s.file); got != "key_changed;key_changed;" || err != nil {
		t.Fatalf("without a pin: %q, %v", got, err)
	}
	surely(s.as.Pins.Check(sender.Sender, sender.SenderKey))
	if got, err := s.unpack(t, s.file); got != "one;two;" || err != nil {
		t.Fatalf("with a pin: %q, %v", got, err)
	}
}

func TestChangedExportsAreRefused(t *testing.T) {
	s := loadExport(t)
	refused := func(what string, at int, file []byte) {
		if got, err := s.unpack(t, file); got != "" || !errs.Is(err, CodeBadSeal) {
			t.Fatalf("%s %d: %q, %v", what, at, got, err)
		}
	}
	plain := surely(surely(zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))).DecodeAll(s.file, nil))
	z := surely(zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1)))
	for at := 0; at < len(plain); at += 1 + min(at, len(plain)-at)/12 {
		changed := bytes.Clone(plain)
		changed[at] ^= 0x40
		refused("changed at", at, z.EncodeAll(changed, nil))
		refused("cut at", at, s.file[:at*len(s.file)/len(plain)])
	}
	for n := range s.blocks {
		refused("cut after block", n, signedExport(s.as.Identity, s.blocks[:n]...))
	}
	end := len(plain) - 5 - 64
	refused("without block", 2, z.EncodeAll(slices.Concat(plain[:end-4-len(s.blocks[2])-64], plain[end:]), nil))
	refused("twice", 0, slices.Concat(s.file, s.file))
	refused("a byte more", 0, slices.Concat(s.file, []byte{0}))
	refused("signed anew", 0, signedExport(surely(envelope.NewIdentity(s.as.Identity.Name())), s.blocks...))
}

// The signature of an export vouches for no message in it.
func TestExporterCannotForge(t *testing.T) {
	s := loadExport(t)
	var page wire.PeekReply
	surely(0, page.Decode(s.blocks[2][1:]))
	page.Items[0].Body[60] ^= 1
	if got, err := s.unpack(t, signedExport(s.as.Identity, s.blocks...)); got != "bad_seal;two;" || err != nil {
		t.Fatalf("%q, %v", got, err)
	}
	s.as.Pins = NewPins()
	surely(s.as.Pins.Check("you", s.as.Identity.PublicKey()))
	if got, err := s.unpack(t, s.file); got != "key_changed;key_changed;" || err != nil {
		t.Fatalf("with another key pinned: %q, %v", got, err)
	}
}

// FuzzExport signs what it is given, or nothing would get past the first block.
func FuzzExport(f *testing.F) {
	s := loadExport(f)
	f.Add(s.file, s.blocks[1][1:], s.blocks[2][1:])
	f.Fuzz(func(t *testing.T, file, mailbox, page []byte) {
		s.unpack(t, file)
		s.unpack(t, signedExport(s.as.Identity, s.blocks[0], append([]byte{export.BlockMailbox}, mailbox...),
			append([]byte{export.BlockMessages}, page...), s.blocks[3]))
	})
}

// An old backup is read with the secrets of a later one, whose keyring may be sealed to a later identity key.
func TestKeyringNewerThanKeyRecord(t *testing.T) {
	s := loadExport(t)
	described, _, err := surely(export.NewReader(bytes.NewReader(s.file))).Next()
	m := &exportedMailbox{Description: surely(described, err)}
	first := s.as.Identity
	second, third := surely(envelope.NewIdentity(first.Name())), surely(envelope.NewIdentity(first.Name()))
	surely(0, errors.Join(second.Succeed(first, time.Now()), third.Succeed(second, time.Now())))
	ring := surely(m.loadRing(&s.as)).Formerly(first.PublicKey())
	keys := surely(second.SealKeyring(m.Info.ID, ring.Marshal()))
	s.blocks[1] = append([]byte{export.BlockMailbox}, export.Mailbox(&m.Info, m.RawRecord, m.SignedTTL, keys, nil)...)
	s.as.Identity, s.as.FormerKeyFiles = third, []string{t.TempDir() + "/second.key"}
	surely(0, WriteIdentity(s.as.FormerKeyFiles[0], second))
	if got, err := s.unpack(t, signedExport(third, s.blocks...)); got != "one;two;" || err != nil {
		t.Fatalf("%q, %v", got, err)
	}
}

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

// The importer has no client here, so it cannot have sent anything.
func TestImportNamesIncompleteMessages(t *testing.T) {
	page := &wire.PeekReply{Items: []wire.StoredItem{
		linkedItem(1, 1, "a"), linkedItem(3, 1, "abc"), linkedItem(4, 1, "abc."), linkedItem(5, 2, "a"),
		linkedItem(6, 2, "X."),
	}}
	in := &importer{o: &TransferOptions{}, counts: &Transfer{}, contents: export.NewContents(false)}
	in.exportedMailbox = &exportedMailbox{Description: new(export.Description)}
	in.contents.AddPage(page)
	if err := in.importPage(t.Context(), page); err != nil || *in.counts != (Transfer{}) {
		t.Fatalf("%+v: %v", in.counts, err)
	}
	if err := in.finish(t.Context()); !errs.Is(err, CodeBadSeal) || !strings.Contains(err.Error(), "[4 6]") {
		t.Error(err)
	}
}
