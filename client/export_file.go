package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"hash"
	"io"
	"os"
	"slices"

	"github.com/klauspost/compress/zstd"
	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/client/internal/mailboxkeys"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/export"
	"github.com/sealmq/sealmq/wire"
)

// exportedMailbox is what an export says of a mailbox before its messages.
type exportedMailbox struct {
	info                        wire.MailboxInfo
	rawRecord, signedLife, keys []byte // each may be empty; keys is a sealed keyring
	labels                      []byte // signed, but not verified; may be empty

	// A reader adds these.
	record  *envelope.KeyRecord
	cluster string   // that it was exported from, as in [Client.Cluster]
	source  [16]byte // stands for the run of sequence numbers that the messages are of
	closed  bool     // loadRing has found that keys is sealed to a former identity key, which no file has

	opened *keystore.Ring // what loadRing has found in keys
}

func (m *exportedMailbox) ref() wire.MailboxRef {
	return wire.MailboxRef{Slot: wire.SlotOf(m.info.Name), ID: m.info.ID}
}

// originBytes is the size of a cluster's id and incarnation.
const originBytes = 16 + 8

func parseExportedMailbox(origin, payload []byte) (m *exportedMailbox, err error) {
	r := codec.NewReader(bytes.Clone(payload))
	info := r.Bytes(r.Len())
	m = &exportedMailbox{rawRecord: r.Bytes(r.Len()), signedLife: r.Bytes(wire.NameBytes), keys: r.Bytes(r.Len())}
	if r.Len() > 0 {
		m.labels = r.Bytes(wire.LabelsBytes)
	}
	if err := r.Done(); err != nil {
		return nil, err
	}
	if err := m.info.Decode(info); err != nil {
		return nil, err
	}
	m.cluster = hex.EncodeToString(origin[:16])
	created := codec.AppendU64(nil, uint64(m.info.CreatedMillis))
	sum := sha256.Sum256(codec.PAE("sealmq/export-source/v1", origin, created))
	m.source = [16]byte(sum[:])
	if len(m.rawRecord) == 0 {
		return m, nil
	}
	if m.record, err = envelope.ParseKeyRecord(m.rawRecord); err != nil {
		return nil, err
	}
	if m.record.MailboxID != m.info.ID {
		return nil, envelope.ErrWrongMailbox
	}
	return m, m.record.Verify(m.record.NotAfter, m.info.Name) // an export may be years old
}

// belongedToOtherKey reports whether the mailbox belonged to another key of an identity's name when it was exported.
func (m *exportedMailbox) belongedToOtherKey(id *envelope.Identity) bool {
	return m.record != nil && m.record.Owner().Subject == id.Name() && m.record.Owner().Key != id.PublicKey()
}

// loadRing returns the private keys of the mailbox that an identity has, from the export and from its key store.
func (m *exportedMailbox) loadRing(o *Options) (*keystore.Ring, error) {
	ring := &keystore.Ring{Mailbox: m.info.ID, Name: m.info.Name}
	if opened, err := o.Identity.OpenKeyring(m.info.ID, m.keys); err == nil {
		if ring, err = keystore.ParseRing(opened); err != nil {
			return nil, damagedExport(err)
		}
	} else if m.belongedToOtherKey(o.Identity) && len(m.keys) > 0 { // else they are another identity's
		former, err := o.openFormer(m.record.Owner().Key, m.info.ID, m.keys)
		if former == nil && err == nil { // the keyring in a backup may be newer than the key record
			former, err = o.openAnyFormer(m.info.ID, m.keys)
		}
		if err != nil {
			return nil, err
		}
		m.closed, ring = former == nil, cmp.Or(former, ring)
	}
	m.opened = ring
	local, err := o.KeyStore.store.Look(m.info.ID)
	if err != nil {
		return nil, errs.New(CodeConfig, err, "")
	}
	ring, _ = ring.With(local, m.record)
	if m.belongedToOtherKey(o.Identity) {
		ring = ring.FormerlyOf(m.record)
	}
	if len(ring.Keys) == 0 && m.closed {
		return nil, mailboxkeys.NeedsFormerKey(m.record.Owner().Key)
	}
	if len(ring.Keys) == 0 && m.record != nil {
		e := errs.New(CodeNoKey, nil, "this identity has no keys for a mailbox, in the export or in the key store")
		e.Hint = "Use the identity.key and the keyring directory of the mailbox's owner, " + m.record.Owner().Subject
		return nil, e
	}
	return ring, nil
}

// An exportVisitor is called with each mailbox, and returns what to call with the pages of its messages.
type exportVisitor func(*exportedMailbox) (pageVisitor, error)

type pageVisitor func(*wire.PeekReply) error

func skipPages(*wire.PeekReply) error { return nil }

// readExport goes through the chosen mailboxes twice: with check, and if the whole export is in order, with visit.
func readExport(ctx context.Context, file io.ReadSeeker, as *Options, o *TransferOptions,
	check, visit exportVisitor) error {
	if as.Identity == nil {
		return errs.New(CodeConfig, nil, "reading an export needs an identity")
	}
	missing := slices.Clone(o.Mailboxes)
	if err := walkExport(ctx, file, as.Identity, o, func(m *exportedMailbox) (pageVisitor, error) {
		missing = slices.DeleteFunc(missing, func(name string) bool { return name == m.info.Name })
		return check(m)
	}); err != nil {
		return err
	}
	if len(missing) > 0 {
		return errs.New(CodeNotFound, nil, "%d of the selected mailboxes are not in the export", len(missing))
	}
	return walkExport(ctx, file, as.Identity, o, visit)
}

// walkExport reads an export from its start, verifies it, and calls visit for each selected mailbox.
func walkExport(ctx context.Context, file io.ReadSeeker, self *envelope.Identity, o *TransferOptions,
	visit exportVisitor) error {
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return errs.New(CodeConfig, err, "reading the export")
	}
	r, err := newBlockReader(file)
	if err != nil {
		return err
	}
	var (
		origin []byte
		box    *exportedMailbox
		pages  pageVisitor
		page   wire.PeekReply
		last   uint64
	)
	for ctx.Err() == nil {
		kind, payload, err := r.nextBlock()
		switch {
		case err != nil:
		case kind == export.BlockOrigin && origin == nil && len(payload) == originBytes:
			origin, err = bytes.Clone(payload), o.checkSigner(r.signer, self)
		case kind == export.BlockMailbox && origin != nil:
			if box, err = parseExportedMailbox(origin, payload); err != nil {
				return damagedExport(err)
			}
			last, pages = 0, skipPages
			if len(o.Mailboxes) == 0 || slices.Contains(o.Mailboxes, box.info.Name) {
				pages, err = visit(box)
			}
		case kind == export.BlockMessages && box != nil:
			if err = page.Decode(payload); err == nil {
				last, err = checkPage(&page, last)
			}
			if err != nil {
				return damagedExport(err)
			}
			err = pages(&page)
		case kind == export.BlockEnd && origin != nil && len(payload) == 0:
			return nil
		default:
			err = damagedExport(errors.New("a block is out of place"))
		}
		if err != nil {
			return err
		}
	}
	return errs.Ended(context.Cause(ctx), nil, false)
}

// checkPage makes sure that a page has sealed messages in their order, all after last. It returns the new last.
func checkPage(page *wire.PeekReply, last uint64) (uint64, error) {
	for i := range page.Items {
		it := &page.Items[i]
		if _, sealed, err := wire.CutClearHeader(it.Body); err != nil {
			return 0, err
		} else if it.Seq <= last || len(sealed) < wire.SealedMinBytes {
			return 0, errors.New("a message is out of order or too short")
		}
		last = it.Seq
	}
	return last, nil
}

// exportContents is what an import learns about the messages of a mailbox while it checks the export.
type exportContents struct {
	parts      map[uint64]largePart        // the complete large messages and their pieces, by number
	incomplete []uint64                    // the large messages that lack pieces
	scheduled  map[int64]map[[16]byte]bool // the ids of delayed messages by due time; nil if nobody needs them

	uploads map[[16]byte][]exportedPiece // the pieces that no message has followed so far
}

// A largePart has the numbers of the message that a piece belongs to, and of the piece before it. A large message
// belongs to itself.
type largePart struct{ message, previous uint64 }

type exportedPiece struct {
	seq uint64
	id  [16]byte
}

func newExportContents(withScheduled bool) *exportContents {
	x := &exportContents{parts: map[uint64]largePart{}, uploads: map[[16]byte][]exportedPiece{}}
	if withScheduled {
		x.scheduled = map[int64]map[[16]byte]bool{}
	}
	return x
}

// add takes in the next page. It joins pieces by the rules of a mailbox.
func (x *exportContents) add(page *wire.PeekReply) error {
	for i := range page.Items {
		it := &page.Items[i]
		header, _, _ := wire.CutClearHeader(it.Body)
		if it.DueMillis != 0 && x.scheduled != nil {
			if x.scheduled[it.DueMillis] == nil {
				x.scheduled[it.DueMillis] = map[[16]byte]bool{}
			}
			x.scheduled[it.DueMillis][header.ID] = true
		}
		link, ok := header.Link()
		if !ok {
			continue
		}
		pieces := x.uploads[link.Upload]
		follows := link.Index == 0 ||
			int64(link.Index) <= int64(len(pieces)) && pieces[link.Index-1].id == link.Previous
		switch {
		case follows && link.Piece:
			x.uploads[link.Upload] = append(pieces[:link.Index], exportedPiece{it.Seq, header.ID})
		case follows:
			part := largePart{message: it.Seq}
			for _, p := range pieces[:link.Index] {
				x.parts[p.seq], part.previous = part, p.seq
			}
			x.parts[it.Seq] = part
			delete(x.uploads, link.Upload)
		case !link.Piece:
			x.incomplete = append(x.incomplete, it.Seq)
		}
	}
	return nil
}

// writeError returns the error for a failed write of an export, or nil.
func writeError(err error) error {
	if err == nil {
		return nil
	}
	return errs.New(CodeConfig, err, "writing the export")
}

// A blockReader reads what an [export.Writer] wrote, and returns no block before it has checked its signature.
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
	if r.z, err = zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(export.Window),
		zstd.WithDecoderMaxMemory(export.Window)); err != nil {
		return nil, errs.New(CodeInternal, err, "")
	}
	var head [len(export.Magic) + 1]byte
	switch err := r.readAndHash(head[:]); {
	case errors.Is(err, zstd.ErrMagicMismatch), err == nil && string(head[:len(export.Magic)]) != export.Magic:
		e := errs.New(CodeBadSeal, nil, "the file is not an export")
		e.Hint = "Use the file exactly as sealmq export wrote it, without decompressing it"
		return nil, e
	case err != nil:
		return nil, err
	case head[len(export.Magic)] != export.Version:
		e := errs.New(CodeBadSeal, nil, "the export has unsupported format version %d", head[len(export.Magic)])
		e.Hint = "Update this program"
		return nil, e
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
		return errs.New(CodeConfig, r.failed, "reading the export")
	case err == nil:
		err = errors.New("unexpected data after the end")
	case err == io.EOF, err == io.ErrUnexpectedEOF:
		err = errors.New("the file is truncated")
	}
	return damagedExport(err)
}

func damagedExport(err error) *Error {
	e := errs.New(CodeBadSeal, err, "the export is damaged or was modified")
	e.Hint = "Copy the file again, or create a new export"
	return e
}

// nextBlock returns the next block, whose payload is good until the next call.
func (r *blockReader) nextBlock() (kind uint8, payload []byte, err error) {
	var head [5]byte
	if err := r.readAndHash(head[:]); err != nil {
		return 0, nil, err
	}
	kind, size := head[0], binary.BigEndian.Uint32(head[1:])
	if size > wire.FrameBytes {
		return 0, nil, damagedExport(codec.ErrLimit)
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
		return 0, nil, damagedExport(envelope.ErrSignature)
	}
	if kind == export.BlockEnd {
		if _, err := io.ReadFull(r.z, head[:1]); err != io.EOF {
			return 0, nil, r.explainError(err)
		}
	}
	return kind, r.payload, nil
}

// linkOf returns the link of a body that checkPage has passed, the zero one if it has none.
func linkOf(body []byte) wire.Link {
	header, _, _ := wire.CutClearHeader(body)
	link, _ := header.Link()
	return link
}

// countMessages counts the items that are not pieces.
func countMessages(items []wire.StoredItem) (n int) {
	for i := range items {
		if !linkOf(items[i].Body).Piece {
			n++
		}
	}
	return n
}

// A spool keeps the pieces of an export in a temporary file, still sealed, until their message comes.
type spool struct {
	file    *os.File
	end     int64
	uploads map[[16]byte][]spooled
}

// spooled is where a session header and the piece behind it are in the file.
type spooled struct {
	at         int64
	init, body int
}

// add keeps a piece of a mailbox. The header of its session is among inits.
func (s *spool) add(mailbox [16]byte, inits [][]byte, body []byte) (err error) {
	if s.file == nil {
		if s.file, err = os.CreateTemp("", "sealmq-pieces-"); err != nil {
			return spoolError(err)
		}
		os.Remove(s.file.Name()) // where the system allows it, so that a crash leaves nothing
	}
	if len(s.uploads) == 0 {
		s.end, s.uploads = 0, map[[16]byte][]spooled{}
	}
	header, _, _ := wire.CutClearHeader(body)
	link, _ := header.Link()
	pieces := s.uploads[link.Upload]
	for _, init := range inits {
		if envelope.SessionID(mailbox, init) == header.Session && int64(link.Index) <= int64(len(pieces)) {
			s.uploads[link.Upload] = append(pieces[:link.Index], spooled{s.end, len(init), len(body)})
			n, err := s.file.WriteAt(slices.Concat(init, body), s.end)
			s.end += int64(n)
			return spoolError(err)
		}
	}
	return nil // its message does not open then
}

// takeUpload returns the function that reads the pieces of an upload, until the next call of add.
func (s *spool) takeUpload(upload [16]byte) func(index uint32) (init, body []byte, err error) {
	pieces := s.uploads[upload]
	delete(s.uploads, upload)
	return func(index uint32) (init, body []byte, err error) {
		if int64(index) >= int64(len(pieces)) {
			return nil, nil, nil
		}
		p := pieces[index]
		b := make([]byte, p.init+p.body)
		_, err = s.file.ReadAt(b, p.at)
		return b[:p.init], b[p.init:], spoolError(err)
	}
}

func (s *spool) close() {
	if s.file != nil {
		s.file.Close()
		os.Remove(s.file.Name())
	}
}

func spoolError(err error) error {
	if err == nil {
		return nil
	}
	e := errs.New(CodeConfig, err, "buffering the pieces of a large message")
	e.Hint = "Set TMPDIR to a directory with enough free space"
	return e
}
