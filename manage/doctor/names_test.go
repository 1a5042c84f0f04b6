package doctor

import (
	"crypto/ed25519"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/wire"
)

// Each case has a service with one mailbox, and differs in its certificate and in what the cluster stores.
func TestNameFindings(t *testing.T) {
	now := time.Now()
	_, own, _ := ed25519.GenerateKey(nil)
	_, foreign, _ := ed25519.GenerateKey(nil)
	signer := func(key ed25519.PrivateKey) org.Signer {
		return org.Signer{Key: [32]byte(key.Public().(ed25519.PublicKey))}
	}
	ca, err := pki.CreateAuthority(pki.Client, [16]byte{1})
	if err != nil {
		t.Fatal(err)
	}
	certificateFor := func(a *pki.Authority, lifetime time.Duration) []byte {
		leaf, err := a.IssueService("shop", lifetime)
		if err != nil {
			t.Fatal(err)
		}
		c, err := pki.ParseCertificate(leaf.CertPEM)
		if err != nil {
			t.Fatal(err)
		}
		return c.DER()
	}
	certificate := func(a *pki.Authority) []byte { return certificateFor(a, pki.LeafLifetime) }
	temporary := certificateFor(ca.WithUnit((&org.Membership{Signer: signer(own)}).Unit()), time.Hour)
	member := func(enforced time.Time) []byte {
		return certificate(ca.WithUnit((&org.Membership{Signer: signer(own), Enforced: enforced}).Unit()))
	}
	// signed returns a title, or a signed name if resource is empty. Its times are in days from now.
	signed := func(key ed25519.PrivateKey, subject, resource string, issued, until int) []byte {
		s := org.Statement{Kind: org.Title, Subject: subject, Resource: resource, Signer: signer(key)}
		if resource == "" {
			s.Kind = org.Name
		}
		s.Since, s.Issued, s.Until = now.AddDate(0, 0, issued), now.AddDate(0, 0, issued), now.AddDate(0, 0, until)
		if err := s.Sign(key); err != nil {
			t.Fatal(err)
		}
		return s.Marshal()
	}
	enforcing, name, title := member(now), signed(own, "shop", "", 0, 365), signed(own, "shop", "shop.>", 0, 365)
	for i, test := range []struct {
		want, says  string
		certificate []byte
		stored      [][]byte
	}{
		{"", "", enforcing, [][]byte{name, title}},
		{"names_unsigned", "sealmq org init", certificate(ca), nil},
		{"names_unsigned", "are: sealmq org init", member(time.Time{}), [][]byte{name, title}},
		{"", "", temporary, [][]byte{signed(own, "shop", "", -29, 1), title}},

		{"names_unsigned", "no signed name, such as shop", enforcing, [][]byte{title}},
		{"names_unsigned", "no signed name", enforcing, [][]byte{signed(foreign, "shop", "", 0, 365), title}},
		{"names_unsigned", "no signed name", enforcing, [][]byte{signed(own, "shop", "", -9, -1), title}},
		{"names_unsigned", "that of shop for shop.*", enforcing, [][]byte{name, title[:50]}},
		{"names_unsigned", "title(s)", enforcing, [][]byte{name, signed(own, "shop", "other", 0, 365)}},
		{"", "", enforcing, [][]byte{name, signed(own, "*", wire.OwnName, 0, 365)}},
		{"titles_overlap name_unknown", "of other", enforcing,
			[][]byte{name, title, signed(own, "other", "shop.in", 0, 365)}},

		{"signed_names_end_soon", "about shop", enforcing, [][]byte{signed(own, "shop", "", -300, 59), title}},
		{"signed_names_end_soon", "sealmq renew", enforcing, [][]byte{name, signed(own, "shop", ">", -300, 59)}},
		{"", "", enforcing, [][]byte{signed(own, "shop", "", -300, 61), title}},
		{"", "", enforcing, [][]byte{signed(own, "shop", "", -1, 9), title}},
		{"", "", enforcing, [][]byte{name, title, signed(own, "shop", "unused", -300, 1)}},
	} {
		s, f := newNameSurvey([32]byte{}, [][]byte{test.certificate}, test.stored, now), secure()
		s.addMailbox(&client.Mailbox{Name: "shop.orders", Owner: "shop"},
			[]admin.Grant{{Subject: "shop", Actions: []string{"manage"}, Resource: "shop.*"}})
		f.Security.Names = s.buildResult()
		f.Status.Backups.Kit.Digest = KitDigest("0a", "", nil, f.Security.Names.Rules)
		all := Diagnose(f)
		if ids(all) != test.want || len(all) > 0 && !strings.Contains(all[0].Evidence+all[0].Next, test.says) {
			t.Errorf("%d: found %+v, not %q with %q", i, all, test.want, test.says)
		}
	}
}

// A suggested title makes nobody a reader of another service's mailboxes.
func TestSuggestedTitlesReachNoOtherOwner(t *testing.T) {
	manage := func(subject, resource string) admin.Grant {
		return admin.Grant{Subject: subject, Actions: []string{"manage"}, Resource: resource}
	}
	grants := []admin.Grant{
		manage("shop", "shop.>"), manage("lab", ">"), manage("tool", "shop.>"), manage("tool", "tool.>"),
	}
	s := newNameSurvey([32]byte{}, nil, nil, time.Now())
	s.ensureService("tool").issued = time.Now()
	for name, owner := range map[string]string{"shop.a": "shop", "shop.b": "shop", "x": "lab", "y": "lab"} {
		s.addMailbox(&client.Mailbox{Name: name, Owner: owner}, grants)
	}
	var got []string
	for _, u := range append(s.buildResult().Untitled, s.listUnusedGrants(grants)...) {
		got = append(got, u.Owner+" "+u.Resource)
	}
	if want := "lab x, lab y, shop shop.>, tool tool.>"; strings.Join(got, ", ") != want {
		t.Errorf("suggested %q, want %s", got, want)
	}
}
