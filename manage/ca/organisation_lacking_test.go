package ca

import (
	"cmp"
	"fmt"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/org"
)

func TestWhatARegisterLacks(t *testing.T) {
	const day = 24 * time.Hour
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	former, err := CreateOrganisation(dir)
	check(err)
	present, err := ReplaceOrganisationKey(dir, false, false)
	check(err)
	successor, err := ReplaceOrganisationKey(dir, false, true)
	check(err)
	stranger, err := CreateOrganisation(t.TempDir())
	check(err)

	// A spec describes a statement about ann, with its times in days before now. Without a key, it is a title.
	type spec struct {
		key                 byte
		since, issued, life time.Duration
		by                  *Organisation
	}
	now := time.Now()
	sign := func(c spec) *org.Statement {
		by, issued := cmp.Or(c.by, present), now.Add(-cmp.Or(c.issued, c.since)*day)
		s := &org.Statement{
			Kind: org.Name, Subject: "ann", Key: [32]byte{c.key}, Signer: by.Signer,
			Since: now.Add(-c.since * day), Issued: issued, Until: issued.Add(cmp.Or(c.life, 365) * day),
		}
		if c.key == 0 {
			s.Kind, s.Resource = org.Title, "news"
		}
		check(s.Sign(by.key))
		return s
	}
	title, renewed, anew := sign(spec{since: 20}), sign(spec{since: 20, issued: 5}), sign(spec{since: 2})
	first, second := sign(spec{key: 1, since: 20}), sign(spec{key: 2, since: 10})
	renewedShort := sign(spec{since: 20, issued: 5, life: 30})
	forged, postdated := *title, *title
	forged.Resource, postdated.Issued = "forged", title.Issued.Add(100*day)

	for name, c := range map[string]struct {
		registered, withdrawn *org.Statement
		marked                bool // The name was withdrawn without a note.
		blocked               time.Time
		reported              [][]byte
		want                  *org.Statement
	}{
		"a title":              {reported: Encode(title), want: title},
		"a name":               {reported: Encode(first), want: first},
		"the newest copy":      {reported: Encode(title, renewed, title), want: renewed},
		"an omitted title":     {registered: title},
		"a renewal":            {registered: title, reported: Encode(renewed)},
		"a later key":          {registered: first, reported: Encode(second, first), want: second},
		"an earlier key":       {registered: second, reported: Encode(first)},
		"expired":              {reported: Encode(sign(spec{since: 366}))},
		"past":                 {reported: [][]byte{title.MarshalPast(now)}},
		"replaced by a past":   {reported: [][]byte{first.Marshal(), second.MarshalPast(now)}},
		"temporary":            {reported: Encode(sign(spec{since: 20, life: 30}))},
		"short, but renewed":   {reported: Encode(renewedShort), want: renewedShort},
		"forged or malformed":  {reported: append(Encode(&forged), []byte("none"), nil)},
		"of the former key":    {reported: Encode(sign(spec{since: 20, by: former}))},
		"taken by a successor": {reported: Encode(title, sign(spec{since: 20, by: successor}))},
		"beside a stranger's":  {reported: Encode(first, sign(spec{key: 2, since: 1, by: stranger})), want: first},
		"withdrawn":            {withdrawn: title, reported: Encode(renewed)},
		"given anew":           {withdrawn: title, reported: Encode(anew), want: anew},
		"a forged withdrawal":  {withdrawn: &postdated, reported: Encode(anew), want: anew},
		"a withdrawn name":     {withdrawn: second, reported: Encode(first)},
		"a name signed anew":   {withdrawn: first, reported: Encode(second), want: second},
		"withdrawn in a kit":   {marked: true, reported: Encode(first)},
		"blocked":              {blocked: now, reported: Encode(first)},
		"signed after a block": {blocked: now.Add(-30 * day), reported: Encode(first), want: first},
	} {
		o := &Organisation{Signer: present.Signer, key: present.key, dir: t.TempDir()}
		if c.registered != nil {
			check(o.registerStatement(c.registered))
		}
		if c.withdrawn != nil {
			check(o.Withdraw(c.withdrawn))
		}
		if c.marked {
			check(o.markWithdrawn("ann"))
		}
		before, err := o.Statements()
		check(err)
		got, err := o.FindLacking(c.reported, OpenRegister(o.dir), map[string]int64{"ann": c.blocked.UnixMilli()})
		check(err)
		var want []*org.Statement
		if c.want != nil {
			want = append(want, c.want)
		}
		if fmt.Sprint(Encode(got...)) != fmt.Sprint(Encode(want...)) {
			t.Errorf("%s: %d statement(s) are lacking, or the wrong one", name, len(got))
		}
		after, err := o.Statements()
		if check(err); fmt.Sprint(Encode(before...)) != fmt.Sprint(Encode(after...)) {
			t.Errorf("%s: the report has changed the register", name)
		}
	}
}
