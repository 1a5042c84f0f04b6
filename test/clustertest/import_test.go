package clustertest

import (
	"bytes"
	"errors"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/test/testkit"
)

func (b largeBox) export() *bytes.Reader {
	var file bytes.Buffer
	try(b.c.Export(b.t.Context(), &file, client.TransferOptions{Mailboxes: []string{b.name}})).in(b.t)
	return bytes.NewReader(file.Bytes())
}

func (b largeBox) load(export *bytes.Reader) got[[]client.Transfer] {
	return try(b.c.Import(b.t.Context(), export, client.TransferOptions{}))
}

func (b largeBox) set(settings ...client.Setting) {
	try(b.c.SetMailbox(b.t.Context(), b.name, settings...)).in(b.t)
}

func (b largeBox) uploads() []client.UnfinishedUpload {
	return try(client.Collect(b.c.UnfinishedUploads(b.t.Context(), client.UploadFilter{Mailbox: b.name}))).in(b.t)
}

// remove deletes the mailbox, so that an import makes it anew.
func (b largeBox) remove() { check(b.t, b.c.DeleteMailbox(b.t.Context(), b.name)) }

// exportAround sends a body, and returns an export from the middle of that and one from afterwards.
func (b largeBox) exportAround(body []byte) (first, second *bytes.Reader) {
	half := len(body) / 2
	try(b.c.SendReader(b.t.Context(), b.name, io.MultiReader(bytes.NewReader(body[:half]), midway(func() {
		eventually(b.t, "a piece", func() bool { return b.show().Pieces > 0 })
		first = b.export()
	}), bytes.NewReader(body[half:])))).in(b.t)
	return first, b.export()
}

// A cluster at level 3 would lose messages in each of these imports, and report success.
func TestImportAtLevel3(t *testing.T) { simulate(t, testImportAtLevel3) }

func testImportAtLevel3(t *testing.T) {
	testkit.NotUnderRace(t)
	s := newSite(t, 1, 1, withSmallPieces, func(o *broker.Options) { o.Testing.Level = 3 })
	one, two, three, large := []byte("1"), []byte("2"), []byte("3"), sealed(6*smallPiece)

	full := s.largeBox(t, "full")
	for _, body := range [][]byte{one, two, three} {
		full.send(body, io.EOF).in(t)
	}
	full.set(client.MaxMessagesSetting(2), client.DropOldestSetting(true))
	all := full.export()
	full.remove()
	full.load(all).fails(t, client.CodeFull)
	full.drain(one, two)
	full.load(all).in(t)
	full.drain(three)

	short := s.largeBox(t, "short")
	short.send(one, io.EOF).in(t)
	short.set(client.LifeSetting(time.Hour))
	long := short.export()
	short.remove()
	short.load(long).fails(t, client.CodeUnsupported)

	kept := s.largeBox(t, "kept")
	first, second := kept.exportAround(large)
	kept.remove()
	kept.load(first).in(t)
	uploads := kept.uploads()
	if len(uploads) != 1 || uploads[0].Expires.Sub(uploads[0].LastPiece) < 13*24*time.Hour {
		t.Fatalf("the pieces do not wait for the next export: %+v", uploads)
	}
	try(s.owner.DiscardUploads(t.Context(), "kept", uploads[0].Seq)).fails(t, client.CodeUnsupported)
	kept.load(second).in(t)
	kept.drain(large)

	expiring := s.largeBox(t, "expiring", client.LifeSetting(9*time.Minute))
	first, second = expiring.exportAround(large)
	expiring.remove()
	expiring.load(first).in(t)
	expiring.load(second).fails(t, client.CodeUnsupported)

	check(t, s.admin.FinishUpgrade(t.Context()))
	short.load(long).in(t)
	short.drain(one)
	try(s.owner.DiscardUploads(t.Context(), "expiring", expiring.uploads()[0].Seq)).in(t)
	expiring.load(second).in(t)
	expiring.drain(large)
}

// rekey does what "sealmq id rekey" does for the owner.
func (s *site) rekey() {
	t, dir := s.t, filepath.Join(s.ids, siteOwner)
	id := try(envelope.NewIdentity(siteOwner)).in(t)
	o := client.FromContext(dir + ".toml")
	o.Identity = id
	next := try(client.Connect(t.Context(), o)).in(t)
	try(s.owner.HandOver(t.Context(), next)).in(t)
	check(t, errors.Join(next.Close(), s.owner.Close(), client.WriteFormer(dir, id)))
	try(client.SaveFormerKey(dir)).in(t)
	check(t, errors.Join(files.Remove(dir+"/identity.key"), client.WriteIdentity(dir+"/identity.key", id)))
}

// A restore gives a mailbox back to the owner's former key. An export would then lack the private keys, so it fails,
// and tells the owner to take the mailbox over again.
func TestExportAfterARestoreFromBeforeARekey(t *testing.T) {
	testkit.NotInShortRace(t)
	simulate(t, func(t *testing.T) {
		s := newSite(t, 1, 1)
		s.create("box")
		s.send("box", 0, 3, 10)
		s.backUp()
		s.rekey()
		check(t, files.RemoveAll(filepath.Join(s.ids, siteOwner, "keyring")))
		s, _ = s.lose()
		for _, names := range [][]string{nil, {"box"}} {
			_, err := s.owner.Export(t.Context(), io.Discard, client.TransferOptions{Mailboxes: names})
			if !errors.Is(err, client.CodeKeyChanged) || !strings.Contains(err.Error(), "--ensure") {
				t.Errorf("exporting %q before the takeover: %v", names, err)
			}
		}
		try(s.owner.EnsureMailboxes(t.Context(), client.MailboxSpec{Name: "box"})).in(t)
		var file bytes.Buffer
		try(s.owner.Export(t.Context(), &file, client.TransferOptions{})).in(t)

		// The current identity key alone opens the messages.
		id := try(client.ReadIdentity(filepath.Join(s.ids, siteOwner, "identity.key"))).in(t)
		o := client.Options{Identity: id, KeyStore: try(client.OpenKeyStore(tempDir(t))).in(t), Pins: client.NewPins()}
		opened := 0
		check(t, client.Unpack(t.Context(), o, bytes.NewReader(file.Bytes()), client.TransferOptions{},
			func(m *client.Unpacked) error {
				opened++
				return m.Err
			}))
		if opened != 3 {
			t.Errorf("opened %d messages, want 3", opened)
		}
	})
}
