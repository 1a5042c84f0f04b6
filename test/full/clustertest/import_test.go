package clustertest

import (
	"bytes"
	"errors"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/sys/files"
	. "github.com/sealmq/sealmq/test/fixture"
)

// exportAround sends a body, and returns an export from the middle of that and one from afterwards.
func exportAround(b LargeBox, body []byte) (first, second *bytes.Reader) {
	half := len(body) / 2
	Try(b.C.SendReader(b.T.Context(), b.Name, io.MultiReader(bytes.NewReader(body[:half]), midway(func() {
		Eventually(b.T, "a piece", func() bool { return b.Show().Pieces > 0 })
		first = b.Export()
	}), bytes.NewReader(body[half:])))).In(b.T)
	return first, b.Export()
}

// An import drops no message, shortens no TTL, and stores no message without its pieces.
func TestImportLosesNothing(t *testing.T) { Simulate(t, testImportLosesNothing) }

func testImportLosesNothing(t *testing.T) {
	s := NewSite(t, 1, 1, WithSmallPieces)
	one, two, three, large := []byte("1"), []byte("2"), []byte("3"), Sealed(6*SmallPiece)

	full := s.LargeBox(t, "full")
	for _, body := range [][]byte{one, two, three} {
		full.Send(body, io.EOF).In(t)
	}
	full.Set(client.MaxMessagesSetting(2), client.DropOldestSetting(true))
	all := full.Export()
	full.Remove()
	full.Load(all).Fails(t, client.CodeFull)
	full.Drain(one, two)
	full.Load(all).In(t)
	full.Drain(three)

	short := s.LargeBox(t, "short")
	short.Send(one, io.EOF).In(t)
	short.Set(client.TTLSetting(time.Hour))
	long := short.Export()
	short.Remove()
	short.Load(long).In(t)
	short.Drain(one)

	kept := s.LargeBox(t, "kept")
	first, second := exportAround(kept, large)
	kept.Remove()
	kept.Load(first).In(t)
	if uploads := kept.Uploads(); len(uploads) != 0 {
		t.Fatalf("the import has stored pieces without their message: %+v", uploads)
	}
	kept.Load(second).In(t)
	kept.Drain(large)
}

// A restore gives a mailbox back to the owner's former key. An export would then lack the private keys, so it fails,
// and tells the owner to take the mailbox over again.
func TestExportAfterARestoreFromBeforeARekey(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		s := NewSite(t, 1, 1)
		s.Create("box")
		s.Send("box", 0, 3, 10)
		s.BackUp()
		s.Rekey()
		Check(t, files.RemoveAll(filepath.Join(s.IDs, SiteOwner, "keyring")))
		s, _ = s.Lose()
		for _, names := range [][]string{nil, {"box"}} {
			_, err := s.Owner.Export(t.Context(), io.Discard, client.TransferOptions{Mailboxes: names})
			if !errors.Is(err, client.CodeKeyChanged) || !strings.Contains(err.Error(), "--ensure") {
				t.Errorf("exporting %q before the takeover: %v", names, err)
			}
		}
		Try(s.Owner.EnsureMailboxes(t.Context(), client.MailboxSpec{Name: "box"})).In(t)
		var file bytes.Buffer
		Try(s.Owner.Export(t.Context(), &file, client.TransferOptions{})).In(t)

		// The current identity key alone opens the messages.
		id := Try(client.ReadIdentity(filepath.Join(s.IDs, SiteOwner, "identity.key"))).In(t)
		o := client.Options{Identity: id, KeyStore: Try(client.OpenKeyStore(TempDir(t))).In(t), Pins: client.NewPins()}
		opened := 0
		Check(t, client.Unpack(t.Context(), o, bytes.NewReader(file.Bytes()), client.TransferOptions{},
			func(m *client.Unpacked) error {
				opened++
				return m.Err
			}))
		if opened != 3 {
			t.Errorf("opened %d messages, want 3", opened)
		}
	})
}
