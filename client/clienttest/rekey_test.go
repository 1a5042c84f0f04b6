package clienttest_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"path/filepath"
	"slices"
	"testing"
	"testing/iotest"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/tree"
)

// These tests change an identity key in the middle of everything that such a key signs or seals.

const (
	oneDay  = 24 * time.Hour
	longTTL = 300 * oneDay
)

// A service is an identity in a cluster. Its client is connected with its present key.
type service struct {
	*client.Client
	t       *testing.T
	cluster *clienttest.Cluster
	name    string
}

func serviceOf(t *testing.T, cluster *clienttest.Cluster, name string) *service {
	return &service{cluster.Client(name), t, cluster, name}
}

// annAndSam starts a cluster in which ann owns the mailbox "box".
func annAndSam(t *testing.T, settings ...client.Setting) (ann, sam *service) {
	t.Parallel()
	return startAnnAndSam(t, settings...)
}

// startAnnAndSam is like annAndSam, for a test in virtual time, which cannot call Parallel.
func startAnnAndSam(t *testing.T, settings ...client.Setting) (ann, sam *service) {
	cluster := startInMemory(t)
	ann, sam = serviceOf(t, cluster, "ann"), serviceOf(t, cluster, "sam")
	sure(ann.CreateMailbox(t.Context(), "box", client.With(append(settings, client.OpensSetting(client.OpensAll))...)))
	return ann, sam
}

func (s *service) file(name string) string {
	return filepath.Join(sure(client.LoadContext(s.cluster.Context)).IdentityDir(s.name), name)
}

func (s *service) id() *envelope.Identity { return sure(client.ReadIdentity(s.file("identity.key"))) }

func (s *service) restart() {
	s.Close()
	s.Client = s.cluster.Client(s.name)
}

func (s *service) remove(names ...string) {
	for _, name := range names {
		sure(0, files.RemoveAll(s.file(name)))
	}
}

// rekey does what "sealmq id rekey" does, and returns the file with the former key.
func (s *service) rekey() (former string) {
	o := s.cluster.Identity(s.name)
	o.Identity = sure(envelope.NewIdentity(s.name))
	sure(s.HandOver(s.t.Context(), s.cluster.Connect(o)))
	sure(0, client.WriteFormer(s.file(""), o.Identity))
	former = sure(client.SaveFormerKey(s.file("")))
	s.remove("identity.key")
	sure(0, client.WriteIdentity(s.file("identity.key"), o.Identity))
	s.restart()
	return former
}

// replace does what "sealmq id new --replace" does after identity.key and these other files were lost.
func (s *service) replace(lost ...string) {
	s.remove(append(lost, "identity.key", "client.key", "client.crt")...)
	id := sure(envelope.NewIdentity(s.name))
	sure(0, client.WriteIdentity(s.file("identity.key"), id))
	sure(0, ca.IssueReplacing(tree.CADir(filepath.Dir(s.cluster.Context)), s.file(""), s.name, pki.Service, 0,
		pki.Replacement{Key: id.PublicKey(), Millis: s.cluster.Now().UnixMilli() + 1000}))
	s.restart()
	sure(s.ReclaimMailboxes(s.t.Context()))
}

// keyChanges are the two ways to a new key of a mailbox's owner.
var keyChanges = map[string]func(owner, sender *service){
	"rekey":   func(owner, sender *service) { owner.rekey(); sender.restart() },
	"replace": func(owner, sender *service) { owner.replace("keyring"); sender.restart() },
}

// in returns the service in another cluster, with a copy of its keys and pins, but without a keyring directory.
func (s *service) in(cluster *clienttest.Cluster) *service {
	moved := serviceOf(s.t, cluster, s.name)
	s.restart() // writes the pins
	dir := s.file("")
	for _, path := range append(sure(files.Glob(dir, "identity.*")), sure(files.Glob(dir, "pins.*"))...) {
		sure(0, files.WriteFile(moved.file(filepath.Base(path)), sure(files.ReadFile(path)), 0o600))
	}
	moved.remove("keyring")
	moved.putStatements(ca.Encode(sure(moved.organisation().SignName(s.name, s.id().PublicKey(), 0))))
	moved.restart()
	return moved
}

func (s *service) send(body string, opts ...client.SendOption) {
	sure(s.Send(s.t.Context(), "box", []byte(body), opts...))
}

// gets receives and acknowledges these bodies, and no others.
func (s *service) gets(want ...string) []*client.Message {
	s.t.Helper()
	messages, err := s.Receive(s.t.Context(), "box", client.Max(100), client.Large(), client.Lease(time.Hour))
	var got []string
	for _, m := range messages {
		body := m.Open(s.t.Context())
		b, failed := io.ReadAll(body)
		got, err = append(got, string(b)), errors.Join(err, failed, body.Close(), m.Ack(s.t.Context()))
	}
	if err != nil || !slices.Equal(got, want) {
		s.t.Fatalf("received %.20q, want %.20q: %v", got, want, err)
	}
	return messages
}

func (s *service) export() []byte {
	var file bytes.Buffer
	sure(s.Export(s.t.Context(), &file, client.TransferOptions{}))
	return file.Bytes()
}

func (s *service) imports(export []byte, signer string) error {
	_, err := s.Import(s.t.Context(), bytes.NewReader(export), client.TransferOptions{Signer: signer})
	return err
}

func (s *service) unpack(export []byte, signer string, formerKeys ...string) (bodies []string, err error) {
	o := s.cluster.Identity(s.name)
	o.FormerKeyFiles = formerKeys
	err = client.Unpack(s.t.Context(), o, bytes.NewReader(export), client.TransferOptions{Signer: signer},
		func(m *client.Unpacked) error {
			bodies = append(bodies, string(m.Body))
			return m.Err
		})
	return bodies, err
}

// givesTTL checks the TTL that a sender who starts now gives its messages.
func givesTTL(owner, sender *service, want time.Duration) {
	owner.t.Helper()
	sender.restart()
	sender.send("probe")
	if m := owner.gets("probe")[0]; m.Expires.Sub(m.StoredAt).Round(time.Hour) != want {
		owner.t.Fatalf("the TTL is %v, want %v", m.Expires.Sub(m.StoredAt), want)
	}
}

func TestNewKeyKeepsALongTTL(t *testing.T) {
	for name, change := range keyChanges {
		t.Run(name, func(t *testing.T) {
			ann, sam := annAndSam(t, client.TTLSetting(longTTL))
			sam.send("before")
			ann.gets("before")
			change(ann, sam)
			ann.cluster.Advance(2 * oneDay) // the owner does not receive meanwhile
			givesTTL(ann, sam, longTTL)
		})
	}
}

func TestExportFromBeforeRekey(t *testing.T) {
	ann, sam := annAndSam(t, client.TTLSetting(longTTL))
	sam.send("archived")
	ann.replay() // This pins sam.
	export, old := ann.export(), ann.id()
	former := ann.rekey()
	ann.rekey()
	ann.remove("keyring")

	_, err := ann.unpack(export, "")
	wantCode(t, err, client.CodeBadSeal) // a thief of the former key can sign exports too
	if got, err := ann.unpack(export, old.Fingerprint()); err != nil || !slices.Equal(got, []string{"archived"}) {
		t.Errorf("unpacked %q: %v", got, err)
	}

	fresh := startInMemory(t)
	moved := ann.in(fresh)
	for range 2 {
		if err := moved.imports(export, old.Fingerprint()); err != nil {
			t.Fatal(err)
		}
	}
	sender := sam.in(fresh)
	sender.send("new")
	if w := sure(moved.ShowMailbox(t.Context(), "box")).Waiting; len(w) != 2 {
		t.Errorf("a new message is sealed to an epoch key that the former key opens: %+v", w)
	}
	moved.gets("archived", "new")
	givesTTL(moved, sender, longTTL)

	away := ann.file("../away.key")
	sure(0, files.Rename(former, away))
	ann.remove("keyring")
	_, err = ann.unpack(export, old.Fingerprint())
	wantCode(t, err, client.CodeNoKey)
	ann.restart()
	ann.gets("archived") // the keyring directory has the keys again, until their messages are gone
	ann.remove("keyring")
	if got, err := ann.unpack(export, old.Fingerprint(), away); err != nil || len(got) != 1 {
		t.Errorf("with the key named, unpacked %q: %v", got, err)
	}
	_, err = ann.unpack(export, old.Fingerprint(), sam.file("identity.key"))
	wantCode(t, err, client.CodeConfig)
}

// An import stores no messages that the identity could never open. A lost key that is found again opens them.
func TestExportFromBeforeReplace(t *testing.T) {
	ann, sam := annAndSam(t)
	sam.send("archived")
	ann.replay() // This pins sam.
	export, old := ann.export(), ann.id()
	ann.replace("keyring")
	moved := ann.in(startInMemory(t))
	wantCode(t, moved.imports(export, old.Fingerprint()), client.CodePermissionDenied)

	o := moved.cluster.Identity("ann")
	o.FormerKeyFiles = []string{filepath.Join(t.TempDir(), "found.key")}
	sure(0, client.WriteIdentity(o.FormerKeyFiles[0], old))
	moved.Client = moved.cluster.Connect(o)
	if err := moved.imports(export, old.Fingerprint()); err != nil {
		t.Fatal(err)
	}
	moved.restart()
	moved.gets("archived")
}

func TestImportNeedsTheFormerKey(t *testing.T) {
	ann, sam := annAndSam(t)
	sam.send("archived")
	export, old := ann.export(), ann.id()
	sure(0, files.Remove(ann.rekey()))
	moved := ann.in(startInMemory(t))
	wantCode(t, moved.imports(export, old.Fingerprint()), client.CodeNoKey)
}

func TestRekeyBetweenTwoExports(t *testing.T) {
	for _, firstImport := range []string{"before the rekey", "after it"} {
		t.Run(firstImport, func(t *testing.T) {
			ann, sam := annAndSam(t, client.TTLSetting(longTTL))
			sam.send("one")
			first, old, fresh := ann.export(), ann.id(), startInMemory(t)
			if firstImport == "before the rekey" {
				sure(0, ann.in(fresh).imports(first, ""))
			}
			ann.rekey()
			sam.restart()
			sam.send("two")
			moved := ann.in(fresh)
			if firstImport == "after it" {
				if err := moved.imports(first, old.Fingerprint()); err != nil {
					t.Fatal(err)
				}
			}
			if err := moved.imports(ann.export(), ""); err != nil {
				t.Fatal(err)
			}
			moved.rekey()
			sender := sam.in(fresh)
			moved.gets("one", "two")
			givesTTL(moved, sender, longTTL)
		})
	}
}

func TestLineageOfSendersMovesWithMessages(t *testing.T) {
	ann, sam := annAndSam(t)
	sam.send("first")
	ann.gets("first")
	sam.send("old")
	sam.rekey()
	sam.send("new")
	export := ann.export()
	second, third := ann.in(startInMemory(t)), ann.in(startInMemory(t))
	if got, err := ann.unpack(export, ""); err != nil || len(got) != 2 {
		t.Errorf("unpacked %q: %v", got, err)
	}
	sure(0, second.imports(export, ""))
	sure(0, third.imports(second.export(), ""))
	for _, moved := range []*service{second, third} {
		if m := moved.gets("old", "new")[1]; m.Trust != client.TrustPinned || m.Principal != "" {
			t.Errorf("trust %q, principal %q", m.Trust, m.Principal)
		}
	}
}

// What the old cluster's receiver refuses is refused after a move too.
func TestMoveAcceptsNoOtherKeyOfASender(t *testing.T) {
	for name, otherKey := range map[string]func(sam *service){
		"replaced": func(sam *service) { sam.replace() },
		"a successor under another certificate": func(sam *service) {
			o := sam.cluster.Identity("other")
			o.Identity = sure(envelope.NewIdentity("sam"))
			sure(0, o.Identity.Succeed(sam.id(), time.Now()))
			sam.Client = sam.cluster.Connect(o)
		},
	} {
		t.Run(name, func(t *testing.T) {
			ann, sam := annAndSam(t)
			sam.send("first")
			ann.gets("first")
			otherKey(sam)
			sam.send("second")
			export, moved := ann.export(), ann.in(startInMemory(t))
			_, err := ann.unpack(export, "")
			wantCode(t, err, client.CodeKeyChanged)
			sure(0, moved.imports(export, ""))
			_, err = moved.Receive(t.Context(), "box")
			wantCode(t, err, client.CodeKeyChanged)
		})
	}
}

// An import assigns new storage times. That must not make a former key look stolen to a client that still remembers the
// session from before the import.
func TestRunningReceiverAcceptsAnImportedFormerKey(t *testing.T) {
	ann, sam := annAndSam(t)
	sam.send("before")
	sam.rekey()
	sam.send("after")
	export := ann.export()
	ann.gets("before", "after")
	sure(0, ann.DeleteMailbox(t.Context(), "box"))
	ann.cluster.Advance(2 * oneDay)
	sure(0, ann.imports(export, ""))
	for _, stored := range sure(client.Collect(ann.Peek(t.Context(), client.PeekFilter{Mailbox: "box"}))) {
		if stored.Err != nil {
			t.Errorf("a peek refuses message %d: %v", stored.Seq, stored.Err)
		}
	}
	if m := ann.gets("before", "after")[0]; m.Trust != client.TrustFormer || m.Principal != "" {
		t.Errorf("the trust is %q, and the principal %q", m.Trust, m.Principal)
	}
}

func TestShorterTTLRefusesNoFormerKey(t *testing.T) {
	ann, sam := annAndSam(t, client.TTLSetting(longTTL))
	sam.send("reminder", client.After(20*oneDay))
	sam.rekey()
	sam.send("other")
	ann.gets("other")
	sure(ann.SetMailbox(t.Context(), "box", client.TTLSetting(0)))
	ann.cluster.Advance(21 * oneDay)
	if m := ann.gets("reminder")[0]; m.Trust != client.TrustFormer {
		t.Errorf("trust %q", m.Trust)
	}
}

func largeBody() []byte {
	body := make([]byte, 7<<20)
	rand.Read(body)
	return body
}

func TestUploadIsResumedAfterANewKey(t *testing.T) {
	changes := map[string]func(owner, sender *service){"rekey of the sender": func(_, s *service) { s.rekey() }}
	for name, change := range keyChanges {
		changes[name] = change
	}
	for name, change := range changes {
		t.Run(name, func(t *testing.T) {
			ann, sam := annAndSam(t)
			body := largeBody()
			cut := io.MultiReader(bytes.NewReader(body[:6<<20]), iotest.ErrReader(io.ErrClosedPipe))
			_, err := sam.SendReader(t.Context(), "box", cut, client.Key("k"))
			wantCode(t, err, client.CodeBadRequest)
			change(ann, sam)
			sent := sure(sam.SendReader(t.Context(), "box", bytes.NewReader(body), client.Key("k")))
			if (sent.Resumed > 0) != (name == "rekey") {
				t.Errorf("%d bytes were resumed", sent.Resumed)
			}
			ann.gets(string(body))
		})
	}
}

// interlude is a part of a stream that has no bytes, and does something.
type interlude func()

func (do interlude) Read([]byte) (int, error) { do(); return 0, io.EOF }

func TestOwnerIsReplacedDuringAnUpload(t *testing.T) {
	ann, sam := annAndSam(t)
	body, uploader := largeBody(), sam.cluster.Client("sam")
	stream := io.MultiReader(bytes.NewReader(body[:6<<20]), interlude(func() {
		keyChanges["replace"](ann, sam)
		ann.cluster.Advance(2 * time.Hour) // the uploader's session ends
	}), bytes.NewReader(body[6<<20:]))
	_, err := uploader.SendReader(t.Context(), "box", stream, client.Key("k"))
	wantCode(t, err, client.CodeKeyChanged)
	sure(uploader.SendReader(t.Context(), "box", bytes.NewReader(body), client.Key("k")))
	ann.gets(string(body))
}

// The keys of the first pieces are lost, but the identity is the same, so the sender cannot tell.
func TestPieceWithoutKeyBlocksNothing(t *testing.T) {
	ann, sam := annAndSam(t, client.KeysSetting(false))
	body := largeBody()
	cut := io.MultiReader(bytes.NewReader(body[:6<<20]), iotest.ErrReader(io.ErrClosedPipe))
	sam.SendReader(t.Context(), "box", cut, client.Key("k"))
	ann.remove("keyring")
	ann.restart()
	sure(ann.SetMailbox(t.Context(), "box", client.KeysSetting(true)))
	sam.restart()
	sure(sam.SendReader(t.Context(), "box", bytes.NewReader(body), client.Key("k")))
	sam.send("behind")

	m := sure(ann.Receive(t.Context(), "box", client.Large()))[0]
	opened := m.Open(t.Context())
	defer opened.Close()
	_, err := io.ReadAll(opened)
	wantCode(t, err, client.CodeNoKey)
	m.Nack(t.Context(), client.Release()) // as a program does that cannot read a body
	ann.gets("behind")
	if dead := sure(ann.ShowMailbox(t.Context(), "box")).Dead; dead != 1 {
		t.Errorf("%d dead letters", dead)
	}
}

// Dead letters, delayed messages, fan-outs and large messages stay readable while the owner has their epoch keys.
func TestWaitingMessagesOutliveANewKey(t *testing.T) {
	for name, change := range map[string]func(ann, sam *service){
		"rekey of both":                      func(ann, sam *service) { ann.rekey(); sam.rekey(); ann.rekey() },
		"replace with the keyring directory": func(ann, _ *service) { ann.replace() },
	} {
		t.Run(name, func(t *testing.T) {
			ann, sam := annAndSam(t)
			sure(ann.CreateMailbox(t.Context(), "other", client.With(client.OpensSetting(client.OpensAll))))
			sam.send("dead")
			sure(0, sure(ann.Receive(t.Context(), "box"))[0].Nack(t.Context(), client.Final()))
			sam.send("delayed", client.After(time.Hour))
			large := largeBody()[:2<<20]
			sure(sam.Fanout(t.Context(), []string{"box", "other"}, large[:64<<10]))
			sure(sam.SendReader(t.Context(), "box", bytes.NewReader(large)))
			change(ann, sam)
			ann.gets(string(large[:64<<10]), string(large))
			ann.cluster.Advance(2 * time.Hour)
			ann.gets("delayed")
			sure(ann.RequeueDead(t.Context(), "box", 1))
			ann.gets("dead")
		})
	}
}

func TestExpiresFollowsAShortTTLOfTheMailbox(t *testing.T) {
	ann, sam := annAndSam(t, client.TTLSetting(oneDay))
	givesTTL(ann, sam, oneDay)
	sam.send("earlier")
	sure(ann.SetMailbox(t.Context(), "box", client.TTLSetting(2*time.Hour)))
	if m := ann.gets("earlier")[0]; m.Expires.Sub(m.StoredAt).Round(time.Hour) != oneDay {
		t.Errorf("a later setting has changed the TTL to %v", m.Expires.Sub(m.StoredAt))
	}
}
