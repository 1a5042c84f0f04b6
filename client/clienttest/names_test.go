package clienttest_test

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/test/harness"
	"github.com/sealmq/sealmq/wire"
)

func caOf(cluster *clienttest.Cluster) string { return tree.CADir(filepath.Dir(cluster.Context)) }

// forget restarts a service without its pins and keyrings, like a new container.
func (s *service) forget() {
	s.Close()
	s.remove("pins.toml", "pins.seen", "keyring")
	s.Client = s.cluster.Client(s.name)
}

func wantSigned(t *testing.T, messages []*client.Message, want ...string) {
	t.Helper()
	var got []string
	for _, m := range messages {
		got = append(got, fmt.Sprint(m.Trust, " ", m.Signed))
	}
	if !slices.Equal(got, want) {
		t.Fatalf("got %q, want %q", got, want)
	}
}

func TestSignedNamesSurviveNewKeys(t *testing.T) {
	ann, sam := annAndSam(t)
	sam.send("first")
	sam.rekey()
	sam.send("second")
	ann.rekey()
	ann.forget()
	sam.forget()
	sam.send("third") // Both new keys are signed through their predecessors.
	wantSigned(t, ann.gets("first", "second", "third"), "new true", "new true", "new true")

	// Nobody has to accept an identity that the organisation has replaced.
	sam.send("lost with its key")
	sam.replace()
	sam.send("from the new sam")
	ann.restart()
	wantSigned(t, ann.gets("lost with its key", "from the new sam"), "former false", "pinned true")
	ann.replace("keyring")
	sam.restart()
	sam.send("to the new ann")
	ann.gets("to the new ann")
}

// The organisation moves a pin from the first key to the third. Offline, the second must not look like a thief's.
func TestUnpackOfASkippedKeyBlocksNobody(t *testing.T) {
	ann, sam := annAndSam(t, client.KeepSetting(time.Hour))
	sam.send("first")
	ann.gets("first")
	sam.rekey()
	sam.send("second")
	sam.replace()
	sam.send("third")
	ann.restart()
	export := ann.export()
	ann.gets("second", "third")
	ann.Close()
	if got := sure(ann.unpack(export, ann.id().Fingerprint())); !slices.Contains(got, "second") {
		t.Fatalf("unpacked %q", got)
	}
	ann.restart()
	sam.send("fourth")
	ann.gets("fourth")
}

// recertify gives a service the certificate that "sealmq renew" would.
func (s *service) recertify() {
	caDir := caOf(s.cluster)
	c := sure(ca.ReadCertificate(s.file("client.crt")))
	sure(0, sure(c.Renew(caDir, false, 0)).Write(caDir))
	s.restart()
}

// unsignedService returns a service that the organisation has not signed. It sends all the same, as an older program
// does, because another organisation has signed it.
func unsignedService(t *testing.T, cluster *clienttest.Cluster, name string) (*client.Client, [32]byte) {
	e, dir := sure(client.Enrol(name)), filepath.Join(caOf(cluster), "..", name)
	home := sure(ca.OpenOrganisation(caOf(cluster)))
	sure(0, harness.SignElsewhere(t.Context(), cluster.Admin(), e.Identity))
	m := org.Membership{Signer: home.Signer, Enforced: home.Enforced}
	authority := sure(pki.LoadAuthority(caOf(cluster), pki.Client)).WithUnit(m.Unit())
	certificate, _, err := authority.IssueRequest(e.Request, 0)
	o := cluster.Identity("ann")
	o.Identity, o.Pins = e.Identity, client.NewPins()
	o.Certificate = new(sure(tls.X509KeyPair(sure(certificate, err), e.KeyPEM)))
	o.KeyStore = sure(client.OpenKeyStore(filepath.Join(dir, "keyring")))
	cluster.Grant(name, "send", ">")
	return cluster.Connect(o), e.Identity.PublicKey()
}

// moveNow gives a service a certificate which says that the move to signed names has just been finished.
func (s *service) moveNow() {
	time.Sleep(5 * time.Millisecond)
	e := sure(client.Enrol(s.name))
	m := org.Membership{Signer: s.organisation().Signer, Enforced: time.Now()}
	authority := sure(pki.LoadAuthority(caOf(s.cluster), pki.Client)).WithUnit(m.Unit())
	certificate, _, err := authority.IssueRequest(e.Request, 0)
	sure(0, errors.Join(err, files.WriteFile(s.file("client.crt"), certificate, 0o600),
		files.WriteFile(s.file("client.key"), e.KeyPEM, 0o600)))
	s.restart()
}

func TestMailFromBeforeTheMoveStillOpens(t *testing.T) {
	ann, _ := annAndSam(t, client.TTLSetting(longTTL), client.KeepSetting(longTTL))
	ctx, cluster := t.Context(), ann.cluster
	other := startInMemory(t) // Its organisation is older than the messages.
	old, key := unsignedService(t, cluster, "old")
	sure(sure(client.OpenPins(ann.file("pins.toml"))).Check("old", key))
	for _, body := range []string{"pins old", "dies", "waits"} {
		sure(old.Send(ctx, "box", []byte(body)))
	}
	ann.moveNow()
	first := sure(ann.Receive(ctx, "box", client.Max(2)))
	sure(0, first[0].Ack(ctx))
	sure(0, first[1].Nack(ctx, client.Final()))
	export := ann.export()

	opened := func(c *service) (bodies []string) {
		for m, err := range c.Replay(ctx, "box", client.ReplayOptions{}) {
			if sure(m, err).Err == nil && !m.Message.Signed {
				bodies = append(bodies, string(m.Message.Body))
			}
		}
		return bodies
	}
	all := []string{"pins old", "dies", "waits"}
	cluster.Advance(10 * oneDay)
	sure(ann.Requeue(ctx, "box", first[1].Seq))
	cluster.Advance(longTTL - 11*oneDay)
	if got := opened(ann); !slices.Equal(got, all) {
		t.Fatalf("replayed %q", got)
	}
	messages := sure(ann.Receive(ctx, "box", client.Max(2)))
	wantSigned(t, messages, "pinned false", "pinned false")

	// The pin does not admit what is sent now.
	sure(old.Send(ctx, "box", []byte("too late")))
	_, err := ann.Receive(ctx, "box")
	wantCode(t, err, client.CodeKeyChanged)

	// Without a pin, the owner has to consent.
	ann.forget()
	if got := opened(ann); got != nil {
		t.Fatalf("replayed %q without a pin", got)
	}
	sure(sure(client.OpenPins(ann.file("pins.toml"))).Add("old", key, "old"))
	if ann.restart(); !slices.Equal(opened(ann), all) {
		t.Fatalf("replayed %q after the consent", opened(ann))
	}

	signer := ann.id().Fingerprint()
	if got := sure(ann.unpack(export, signer)); !slices.Equal(got, all) {
		t.Fatalf("unpacked %q", got)
	}
	moved := ann.in(other)
	sure(0, moved.imports(export, signer))
	wantSigned(t, moved.gets("waits"), "pinned false")
	var online []string
	sure(0, ann.in(other).Unpack(ctx, bytes.NewReader(export), client.TransferOptions{},
		func(m *client.Unpacked) error { online = append(online, string(m.Body)); return m.Err }))
	if !slices.Equal(online, all) {
		t.Fatalf("unpacked %q under another organisation", online)
	}
}

func TestOneGrantForEveryOwnName(t *testing.T) {
	t.Parallel()
	cluster := clienttest.StartWith(inMemory{t}, clienttest.Options{NoGrants: true})
	ctx, clinic := t.Context(), cluster.Client("clinic")
	cluster.Grant("patients.*", "manage", wire.OwnName)
	cluster.Grant("clinic", "send", "patients.>")
	ann := cluster.Client("patients.ann")
	for _, name := range []string{"patients.ann", "patients.ann.results"} {
		sure(ann.CreateMailbox(ctx, name))
		sure(clinic.Send(ctx, name, nil))
	}
	for _, name := range []string{"patients.anne", "patients.bob.results", "patients", "clinic"} {
		_, err := ann.CreateMailbox(ctx, name)
		wantCode(t, err, client.CodePermissionDenied)
	}
	operator := admin.New(cluster.Admin())
	g := sure(client.Collect(operator.Grants(ctx, admin.GrantFilter{Subject: "patients.*"})))
	if g[0].Resource != "{self}" {
		t.Errorf("listed as %q", g[0].Resource)
	}

	err := ca.Issue(caOf(cluster), t.TempDir(), "patients.ann.results", pki.Service, 0)
	if !errors.As(err, new(*ca.NestedError)) {
		t.Errorf("a name below ann's: %v", err)
	}
	for subject, code := range map[string]client.Code{
		"patients.>": client.CodeBadRequest, "*": client.CodePreconditionFailed,
		"patients": client.CodePreconditionFailed, "patients.*.*": client.CodePreconditionFailed,
	} {
		spec := admin.GrantSpec{Subject: subject, Actions: "manage", Resource: wire.OwnName}
		_, _, err := operator.EnsureGrant(ctx, spec)
		wantCode(t, err, code)
	}
}

func TestWhoMayStoreStatements(t *testing.T) {
	ann, sam := annAndSam(t)
	ctx := t.Context()
	partner := sure(ca.CreateOrganisation(filepath.Join(caOf(ann.cluster), "..", "partner")))
	own := sure(partner.SignTitle("sam", "partner.>", 0))
	sure(0, admin.New(sam).PutStatements(ctx, ca.Encode(own)))
	wantCode(t, admin.New(ann).PutStatements(ctx, ca.Encode(own)), client.CodePermissionDenied)
	wantCode(t, admin.New(ann).WithdrawTitles(ctx, ca.Encode(own)), client.CodePermissionDenied)
	_, err := admin.New(sam).Statements(ctx)
	wantCode(t, err, client.CodePermissionDenied)

	// A statement that only claims its signer must not displace that signer's.
	forged := *sure(sure(ca.OpenOrganisation(caOf(ann.cluster))).Name("sam"))
	forged.Issued = forged.Issued.Add(time.Hour)
	for _, bad := range [][]byte{forged.Marshal(), own.Marshal()[:50], {}} {
		wantCode(t, admin.New(sam).PutStatements(ctx, [][]byte{bad}), client.CodeBadRequest)
	}

	// A renewal replaces its statement, and an older one does not come back.
	renewed := sure(partner.SignTitle("sam", "partner.>", 0))
	operator := admin.New(ann.cluster.Admin())
	sure(0, operator.PutStatements(ctx, ca.Encode(renewed, own)))
	stored := func() (found []*org.Statement) {
		for _, b := range sure(operator.Statements(ctx)) {
			if s := sure(org.Parse(b)); s.SaysSame(own) {
				found = append(found, s)
			}
		}
		return found
	}
	if got := stored(); len(got) != 1 || !got[0].Issued.Equal(renewed.Issued) {
		t.Fatalf("stored: %v", got)
	}
	if sure(0, admin.New(sam).WithdrawTitles(ctx, ca.Encode(own))); stored() != nil {
		t.Fatal("the title is still there")
	}

	// One organisation refuses to sign more titles than a cluster stores, so two share them.
	signers := []*ca.Organisation{partner, sure(ca.CreateOrganisation(filepath.Join(caOf(ann.cluster), "..", "other")))}
	many := make([]*org.Statement, 1024)
	for i := range many {
		many[i] = sure(signers[i%2].SignTitle("sam", fmt.Sprint("box-", i), 0))
	}
	wantCode(t, operator.PutStatements(ctx, ca.Encode(many...)), client.CodeFull)
	if n := len(sure(operator.Statements(ctx))); n <= 3*wire.StatementItems {
		t.Errorf("%d statements are listed", n)
	}
}
