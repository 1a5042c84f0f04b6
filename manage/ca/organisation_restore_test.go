package ca

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/org"
)

func TestBackupAddsNothingToTheRegister(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	_, err := CreateAuthorities(dir, [16]byte{1})
	check(err)
	former, err := OpenOrganisation(dir)
	check(err)
	o, err := ReplaceOrganisationKey(dir, false, false)
	check(err)
	stranger, err := CreateOrganisation(t.TempDir())
	check(err)
	point := time.Now().Add(-time.Hour)
	title := func(by *Organisation, resource string, age time.Duration) *org.Statement {
		at := point.Add(-age)
		s := &org.Statement{
			Kind: org.Title, Subject: "ann", Resource: resource, Since: at, Issued: at, Until: at.Add(24 * time.Hour),
			Signer: by.Signer,
		}
		check(s.Sign(by.key))
		return s
	}
	has := func(all []*org.Statement, err error, want string) {
		t.Helper()
		var got []string
		for _, s := range all {
			got = append(got, s.Resource)
		}
		if slices.Sort(got); strings.Join(got, " ") != want || err != nil {
			t.Fatalf("%v instead of %s: %v", got, want, err)
		}
	}
	both, wrong, forged := title(o, "both", time.Hour), title(o, "wrong", time.Hour), title(o, "x", time.Hour)
	forged.Resource = "forged"
	check(errors.Join(o.registerStatement(both), o.registerStatement(title(o, "withdrawn", time.Hour)),
		o.registerStatement(title(o, "newer", -time.Minute))))
	backup := ClusterState{Statements: append(Encode(both, wrong, forged, title(o, "right", time.Hour),
		title(o, "expired", 48*time.Hour), title(former, "former", time.Hour), title(stranger, "withdrawn", time.Hour)),
		title(o, "erased", time.Hour).MarshalPast(point), []byte("no statement"))}
	backup.IsWithdrawn = func(*org.Statement) bool { return false }

	removed, err := o.Reconcile(backup, point)
	has(removed, err, "withdrawn")
	valid, _, err := o.Renew(OpenRegister(dir))
	has(valid, err, "both newer")
	if _, err := ReplaceOrganisationKey(dir, false, true); !errors.Is(err, ErrUnconfirmed) {
		t.Fatalf("a new key leaves statements behind: %v", err)
	}
	check(o.Remove(wrong))
	waiting, past, err := o.Unconfirmed()
	has(waiting, err, "right")
	check(o.Adopt(waiting, past))
	valid, _, err = o.Renew(OpenRegister(dir))
	has(valid, err, "both newer right")
}
