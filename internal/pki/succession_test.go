package pki

import (
	"os"
	"path/filepath"
	"testing"
)

// An authority gets a successor. At each step, and also if a step was interrupted, exactly one of both signs, and
// whatever one of them has signed can be renewed.
func TestSuccession(t *testing.T) {
	for _, interrupted := range []bool{false, true} {
		w := newWorld(t)
		ca := filepath.Join(w.dir, "ca")
		old, err := ParseCertificate(must(w.by[Client].IssueService("billing", 0)).CertPEM)
		if err != nil {
			t.Fatal(err)
		}
		states := func(want ...AuthorityState) *Authority {
			t.Helper()
			all, err := AuthoritiesIn(ca, Client)
			if err != nil || len(all) != len(want) {
				t.Fatalf("%v, %v, want %v", all, err, want)
			}
			for i := range all {
				if all[i].State != want[i] {
					t.Errorf("%v, want %v", all, want)
				}
			}
			a, err := LoadAuthority(ca, Client)
			if err != nil {
				t.Fatal(err)
			}
			return a
		}
		if Succeed(ca, Client) == nil {
			t.Error("nobody succeeds")
		}
		key, _ := GenerateKey()
		successor, err := CreateSuccessor(ca, Client, key)
		if err != nil {
			t.Fatal(err)
		}
		states(Signs)
		if err := successor.Save(); err != nil {
			t.Fatal(err)
		}
		if a := states(Signs, Next); !a.Signed(old) {
			t.Error("the successor signs at once")
		}
		if Retire(ca, Client) == nil {
			t.Error("a step was left out")
		}
		var a *Authority
		if interrupted {
			if err := os.Rename(nextKeyFile(ca, Client), KeyFile(ca, Client)); err != nil {
				t.Fatal(err)
			}
			a = states(Old, Signs)
		} else {
			if err := Succeed(ca, Client); err != nil {
				t.Fatal(err)
			}
			a = states(Signs, Old)
		}
		renewed, err := a.Renew(old, false, 0)
		if err != nil {
			t.Fatal(err)
		}
		if now, err := ParseCertificate(renewed.CertPEM); err != nil || !a.Signed(now) || a.Signed(old) {
			t.Errorf("the successor has signed %v, %v", now, err)
		}
		if err := Retire(ca, Client); err != nil {
			t.Fatal(err)
		}
		if _, err := states(Signs).Renew(old, false, 0); err == nil {
			t.Error("what the old authority has signed is renewed when it is not trusted any more")
		}
	}
}
