package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/manage/ca"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// contents returns what the files in a directory hold.
func contents(t *testing.T, dir string) (all []string) {
	files, err := os.ReadDir(dir)
	must(t, err)
	for _, file := range files {
		content, err := os.ReadFile(filepath.Join(dir, file.Name()))
		must(t, err)
		all = append(all, string(content))
	}
	return all
}

// A party is a service with an organisation of its own, which the cluster's operator does not control.
type party struct {
	client.Options
	t       *testing.T
	cluster *clienttest.Cluster
	name    string
	org     *ca.Organisation
}

// newParty does what "sealmq org init", "org sign" and "org title" do for a partner.
func newParty(t *testing.T, cluster *clienttest.Cluster, name string) *party {
	org, err := ca.CreateOrganisation(t.TempDir())
	must(t, err)
	p := &party{t: t, cluster: cluster, org: org}
	p = p.as(name)
	p.signedBy(org)
	return p
}

// as returns a service of the same party with a new key, and with the cluster's certificate for a name.
func (p *party) as(name string) *party {
	other := *p
	identity, err := envelope.NewIdentity(name)
	must(p.t, err)
	other.name, other.Options = name, p.cluster.Identity(name)
	other.Identity, other.Pins, other.Organisations = identity, client.NewPins(), p.Organisations
	return &other
}

// signedBy uploads the party's name and title with the signature of an organisation. That needs no permission.
func (p *party) signedBy(org *ca.Organisation) {
	name, err := org.SignName(p.name, p.Identity.PublicKey(), 0)
	must(p.t, err)
	title, err := org.SignTitle(p.name, p.name+".>", 0)
	must(p.t, err)
	must(p.t, admin.New(p.cluster.Connect(p.Options)).PutStatements(p.t.Context(), ca.Encode(name, title)))
}

// trust does what the flag -partner does.
func (p *party) trust(others ...*party) {
	for _, other := range others {
		must(p.t, (*partners)(&p.Organisations).add(fmt.Sprintf("%s=%x", other.name, other.org.Signer.Key)))
	}
}

func scopes(name string, key [32]byte) []client.Organisation {
	return []client.Organisation{{Names: name, Key: key}, {Names: name + ".>", Key: key}}
}

func (p *party) openInbox() { must(p.t, setUp(p.t.Context(), p.cluster.Connect(p.Options))) }

func (p *party) send(to, text string) error {
	path := filepath.Join(p.t.TempDir(), "invoice.txt")
	must(p.t, os.WriteFile(path, []byte(text), 0o600))
	return run(p.t.Context(), p.Options, "send", to, path)
}

// files serves until nothing waits, and checks what that has filed.
func (p *party) files(want ...string) {
	p.t.Helper()
	ctx, stop := context.WithCancel(p.t.Context())
	dir, ended := p.t.TempDir(), make(chan error, 1)
	go func() { ended <- run(ctx, p.Options, "serve", dir) }()
	p.cluster.WaitIdle(inboxOf(p.name))
	stop()
	must(p.t, <-ended)
	if got := contents(p.t, dir); !slices.Equal(got, want) {
		p.t.Errorf("%s has filed %q, want %q", p.name, got, want)
	}
}

// A document and its receipt pass between partners that never run at the same time, and that have pinned nothing.
// Neither grants nor a signature of the cluster's own organisation make anybody a partner.
func TestExchange(t *testing.T) {
	cluster := clienttest.Start(t)
	acme, bank := newParty(t, cluster, "acme"), newParty(t, cluster, "bank")
	acme.openInbox()
	bank.openInbox()
	if err := acme.send("bank", "100 EUR"); !errors.Is(err, errNoPartner) {
		t.Errorf("sending to an organisation that is not trusted: %v", err)
	}
	acme.trust(bank)
	bank.trust(acme)
	must(t, acme.send("bank", "100 EUR"))
	must(t, acme.send("bank", "100 EUR"))

	stranger := &party{t: t, cluster: cluster, name: "stranger"}
	stranger.Options = client.FromContext(cluster.ContextOf(stranger.name))
	stranger.trust(bank)
	stranger.openInbox()
	must(t, stranger.send("bank", "999 EUR"))

	bank.files("100 EUR")
	acme.files(digest([]byte("100 EUR")))
}

// Each partner in turn signs a key of its own under the other's name, and has the operator's help: a certificate and
// grants for that name. A court trusts both organisations, each for its own names.
func TestNeitherSpeaksForTheOther(t *testing.T) {
	for _, names := range [][2]string{{"acme", "bank"}, {"bank", "acme"}} {
		t.Run(names[0]+" as "+names[1], func(t *testing.T) {
			cluster := clienttest.Start(t)
			liar, victim := newParty(t, cluster, names[0]), newParty(t, cluster, names[1])
			court := newParty(t, cluster, "court")
			court.trust(liar, victim)
			liar.trust(court)
			court.openInbox()
			liar.openInbox()
			forged := liar.as(victim.name)
			forged.signedBy(liar.org)
			forged.openInbox()

			must(t, forged.send("court", "forged"))
			must(t, liar.send("court", "in its own name"))
			court.files("in its own name")
			if err := court.send(victim.name, "confidential"); !errors.Is(err, client.CodeKeyChanged) {
				t.Errorf("sending to an inbox that the other partner has taken: %v", err)
			}
			if box, err := cluster.Admin().ShowMailbox(t.Context(), inboxOf(victim.name)); err != nil || box.Ready > 0 {
				t.Errorf("the inbox has %d messages: %v", box.Ready, err)
			}

			// Only the signer was wrong: the same key is accepted if the right organisation signs it.
			forged.signedBy(victim.org)
			must(t, court.send(victim.name, "confidential"))
		})
	}
}

func TestReceiptOnlyForWhatIsFiled(t *testing.T) {
	for _, tt := range []struct {
		dir, kind, name, sender string
		signed                  bool
		verdict                 client.Verdict
		receipts                int
	}{
		{".", document, "a.txt", "acme", true, client.VerdictDone, 1},
		{".", receipt, "a.txt", "acme", true, client.VerdictDone, 0},
		{"missing", document, "a.txt", "acme", true, client.VerdictFailed, 0},
		{".", document, "../a.txt", "acme", true, client.VerdictNeverAgain, 0},
		{".", "advert", "a.txt", "acme", true, client.VerdictNeverAgain, 0},
		{".", document, "a.txt", "acme", false, client.VerdictNeverAgain, 0},
		{".", document, "a.txt", "stranger", true, client.VerdictNeverAgain, 0},
	} {
		handler := fileIn(filepath.Join(t.TempDir(), tt.dir), scopes("acme", [32]byte{}))
		r := clienttest.Handle(t.Context(), handler, &client.Message{
			Sender: tt.sender, Signed: tt.signed,
			ReplyTo: "acme.inbox", Headers: client.Headers{kindHeader: tt.kind, nameHeader: tt.name},
		})
		if r.Verdict != tt.verdict || len(r.Replies) != tt.receipts {
			t.Errorf("%+v: %+v", tt, r)
		}
	}
}
