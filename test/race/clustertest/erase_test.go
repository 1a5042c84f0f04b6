package clustertest

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/broker/server"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/storage/diskfs"
	"github.com/sealmq/sealmq/storage/sealedfs"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

// traces returns the directories of a stopped node in which its root key finds one of the secrets, or an entry of
// group 1 up to an index.
func traces(c *Cluster, t *testing.T, name string, index uint64, secrets ...[]byte) (dirs []string) {
	t.Helper()
	must := func(err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	rings, err := broker.ReadRings(c.Nodes[name])
	must(err)
	keyOf := func(path string) (*atrest.Ring, atrest.StoreID) {
		file, _ := files.ReadFile(path)
		h, err := atrest.ParseHeader(file)
		must(err)
		return rings.Ring(atrest.RingKind(h.Key[0])), h.Store
	}
	o := journal.Options{Dir: filepath.Join(c.Nodes[name].DataDir, "journal")}
	o.Ring, o.Store = keyOf(filepath.Join(o.Dir, "mark"))
	must(journal.Walk(o, func(item journal.Item) error {
		if item.What == "entry" && item.Group == 1 && item.Index <= index {
			dirs = append(dirs, "journal")
		}
		return nil
	}))
	tables, _ := files.Glob(c.Nodes[name].DataDir, "*/*.sst")
	for _, path := range tables {
		ring, store := keyOf(path)
		f, err := sealedfs.New(diskfs.Default, ring, store, sealedfs.Options{}).Open(path)
		must(err)
		plain, err := io.ReadAll(f)
		f.Close()
		must(err)
		if slices.ContainsFunc(secrets, func(secret []byte) bool { return bytes.Contains(plain, secret) }) {
			dirs = append(dirs, filepath.Base(filepath.Dir(path)))
		}
	}
	return slices.Compact(dirs)
}

// lameMail is a mail group whose leader gets nothing into the log.
type lameMail struct{ server.Mail }

func (lameMail) Propose(func() bool, ...node.Command) error { return node.ErrBusy }

// The cluster is idle. One node has never heard of the mailbox, and the others crash between the ledger's entry and the
// deletion.
func TestEraseMailbox(t *testing.T) { Simulate(t, testEraseMailbox) }

func testEraseMailbox(t *testing.T) {
	c := StartCluster(t, 3, 1, func(o *broker.Options) { o.RaftTimeout = 500 * time.Millisecond })
	must := func(err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	b := NewBoxes(t, c)
	b.Fill(t, 3, 1)
	kept := []wire.SettingValue{{Setting: wire.SettingKeys, Value: wire.KeysCluster}}
	Expect[*wire.Done](t, b.Call(t, &wire.MailboxSet{Name: "keeper.idle", ID: b.Idle.ID, Settings: kept}))
	Retry[*wire.BlockAddReply](t, c.Leader(t, "operator/admin", 0), &wire.BlockAdd{Subject: "nobody"}) // level 3
	must(c.Stop("n3"))

	const name = "keeper.ada"
	box, keyring := c.Mailbox(t, "keeper", name), Sealed(100)
	Expect[*wire.Done](t, b.Call(t, &wire.MailboxSet{Name: name, ID: box.ID, Settings: kept}))
	Expect[*wire.Done](t, b.Call(t, &wire.KeyringPut{Mailbox: box, Version: 1, Keyring: keyring}))
	leader := c.LeaderOf(t, 1)
	index := c.Node(leader).Mail(1).Status().Commit
	secret, err := c.Node(leader).Mail(1).Rows().Secret(box.ID, node.FirstGeneration)
	must(err)
	must(c.Stop())
	if dirs := traces(c, t, leader, index, secret[:], keyring); len(dirs) != 3 {
		t.Fatalf("before the erasure, the search finds it only in %v", dirs)
	}
	old, sound := map[string]map[atrest.KeyID]string{}, maps.Clone(c.Nodes)
	for n, o := range sound {
		old[n] = dataKeys(c, t, n)
		o.Testing.WrapMail = func(g server.Mail) server.Mail { return lameMail{g} }
		c.Nodes[n] = o
	}
	must(c.Start("n1", "n2"))
	erase, get := &wire.MailboxErase{Name: name, ID: box.ID}, &wire.ErasureGet{Name: name}
	admin := c.Leader(t, "operator/admin", 0)
	Retry[*wire.Done](t, admin, erase)
	if Retry[*wire.ErasureStatement](t, admin, get).Erased || !c.Node(leader).HasKey(1, box.ID) {
		t.Fatal("it is erased before it is deleted")
	}
	c.Kill()

	c.Nodes = sound
	must(c.Start("n1", "n2"))
	admin = c.Dial(t, "n1", "operator/admin")
	Eventually(t, "n1 to wait for n3", func() bool {
		return strings.Contains(Retry[*wire.ErasureStatement](t, admin, get).Doing, "n3")
	})
	if len(dataKeys(c, t, "n1")) != len(old["n1"]) {
		t.Error("n1 has new data keys while its log has the secret, which the journal may write again under them")
	}
	must(c.Start("n3"))
	var statements []*wire.ErasureStatement
	for _, n := range c.Names {
		conn := c.Dial(t, n, "operator/admin")
		Eventually(t, "the erasure on "+n, func() bool {
			return c.Node(n).Metric("sealmq_erasures_pending", "") == 0 &&
				Retry[*wire.ErasureStatement](t, conn, get).Erased
		})
		keysAreGone(c, t, n, old[n])
		statements = append(statements, Retry[*wire.ErasureStatement](t, conn, get))
	}
	again := b.Call(t, &wire.MailboxCreate{Items: []wire.MailboxNew{{Name: name, ID: box.ID}}})
	if code := Expect[*wire.MailboxCreateReply](t, again).Items[0].Code; code != wire.CodeMailboxGone {
		t.Errorf("creating it again with the same id: %v", code)
	}
	Retry[*wire.Done](t, c.Leader(t, "operator/admin", 0), erase) // as after an answer that was lost
	b.Take(t, len(b.Left))
	must(c.Stop())
	for _, n := range c.Names {
		if dirs := traces(c, t, n, index, secret[:], keyring); len(dirs) > 0 {
			t.Errorf("%s has it in %v", n, dirs)
		}
	}
	checkCertificate(t, statements, c.Roots)
}

func checkCertificate(t *testing.T, all []*wire.ErasureStatement, roots *x509.CertPool) {
	verify := func(roots *x509.CertPool, payloads ...[]byte) (*admin.Erasure, error) {
		var text []byte
		for _, p := range payloads {
			text = append(text, pem.EncodeToMemory(&pem.Block{Type: "SEALMQ ERASURE STATEMENT V1", Bytes: p})...)
		}
		return admin.VerifyErasure(text, roots)
	}
	var payloads [][]byte
	for i, s := range all {
		payloads = append(payloads, s.Append(nil))
		if e, err := verify(roots, payloads...); err != nil || len(e.Outstanding()) != len(all)-i-1 {
			t.Errorf("with %d statements: %+v, %v", i+1, e, err)
		}
	}
	if _, err := verify(roots, payloads[0], payloads[0], payloads[1]); err == nil {
		t.Error("a node counts twice")
	}
	if _, err := verify(nil, payloads...); err == nil {
		t.Error("it needs no authority")
	}
	for at := range payloads[0] {
		changed := bytes.Clone(payloads[0])
		changed[at] ^= 1
		if _, err := verify(roots, changed); err == nil {
			t.Errorf("byte %d may be changed", at)
		}
	}
}
