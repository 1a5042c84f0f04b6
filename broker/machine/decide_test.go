package machine

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/storage"
)

func TestPatterns(t *testing.T) {
	for _, good := range []string{"a", "*", ">", "a.b", "a.*.c", "a.>", "*.>", "a*", "a>.b", "svc/a", "ünï.x"} {
		if err := CheckPattern(good); err != nil {
			t.Errorf("%q: %v", good, err)
		}
	}
	for _, bad := range []string{"", ".", "a.", ".a", "a..b", ">.a", "a.>.b", strings.Repeat("a", 256)} {
		if CheckPattern(bad) == nil {
			t.Errorf("%q is taken for a pattern", bad)
		}
	}
}

// FuzzMatches compares Matches with a regular expression that means the same as the pattern.
func FuzzMatches(f *testing.F) {
	f.Add("a.*.>", "a.b.c.d")
	f.Add("*", "..")
	f.Add("*", ">")
	f.Add("a.*.*", "a.>b.c>")
	f.Fuzz(func(t *testing.T, pattern, name string) {
		if CheckPattern(pattern) != nil || strings.Contains(name, "\n") || strings.IndexByte(name+pattern, 0) >= 0 ||
			!utf8.ValidString(name+pattern) {
			return
		}
		tokens := strings.Split(pattern, ".")
		for i, token := range tokens {
			switch token {
			case "*":
				tokens[i] = `(?:[^.>][^.]*|>[^.]+)` // The token ">" can stand for several, so "*" does not match it.
			case ">":
				tokens[i] = `(?s:.+)`
			default:
				tokens[i] = regexp.QuoteMeta(token)
			}
		}
		re, err := regexp.Compile("^" + strings.Join(tokens, `\.`) + "$")
		if err != nil {
			return
		}
		if name == "" || strings.HasPrefix(name, ".") || strings.HasSuffix(name, ".") || strings.Contains(name, "..") {
			return // not a valid name of a mailbox or principal
		}
		if got := schema.Matches(pattern, name); got != re.MatchString(name) {
			t.Errorf("Matches(%q, %q) = %v", pattern, name, got)
		}
	})
}

func grantRow(id byte, subject string, actions Actions, resource string) storage.Grant {
	return storage.Grant{ID: [8]byte{id}, Subject: subject, Actions: uint32(actions), Resource: resource}
}

func compile(rows map[[8]byte]storage.Grant, blocks map[string]storage.Block, version uint64) *Grants {
	return &Grants{version: version, grantIndex: newGrantIndex(slices.Collect(maps.Values(rows))), blocks: blocks}
}

func byID(rows ...storage.Grant) map[[8]byte]storage.Grant {
	all := map[[8]byte]storage.Grant{}
	for _, row := range rows {
		all[row.ID] = row
	}
	return all
}

// A block stands before every reason to allow something, and ends only the certificates from before it.
func TestBlocksComeFirst(t *testing.T) {
	blocks := map[string]storage.Block{}
	for _, name := range []string{"ada", "cyd", OperatorPrefix + "eve"} {
		blocks[name] = storage.Block{Subject: name, BeforeMillis: 5_000}
	}
	g := compile(byID(grantRow(9, "ada", ActionStat, ">"), grantRow(8, "*", ActionStat, ">")), blocks, 42)
	for _, tt := range []struct {
		principal string
		issued    int64
		want      DecidedBy
	}{
		{"ada", 4_000, ByBlock}, {"ada", 5_000, ByGrant},
		{"cyd", 0, ByBlock}, {"cyd", 6_000, ByOwner}, // the owner
		{OperatorPrefix + "eve", 4_999, ByBlock}, {OperatorPrefix + "eve", 5_000, ByOperator},
		{"eve", 0, ByGrant}, // another principal
	} {
		got := Decide(g, Caller{Principal: tt.principal, IssuedMillis: tt.issued}, "cyd", ActionStat, "box")
		if got.By != tt.want || got.Allowed != (tt.want != ByBlock) {
			t.Errorf("%s with a certificate of %d: %+v, want by %d", tt.principal, tt.issued, got, tt.want)
		}
	}
}

func TestDecide(t *testing.T) {
	g := compile(byID(
		grantRow(9, "ada", ActionSend, "team.>"),
		grantRow(3, "*", ActionSend|ActionStat, "team.box"),
		grantRow(5, "ada", ActionReceive, "team.box"),
		grantRow(7, "svc.*", ActionSend, ">"),
		grantRow(8, "root", ActionAdmin, "team.>"),
		grantRow(1, OperatorPrefix+"eve", AllActions, ">"),
	), nil, 42)
	tests := []struct {
		principal, owner string
		actions          Actions
		resource         string
		allowed          bool
		by               DecidedBy
		grant            byte
	}{
		{"ada", "", ActionSend, "team.x", true, ByGrant, 9},
		{"ada", "", ActionSend, "team.box", true, ByGrant, 9},
		{"bob", "", ActionSend, "team.box", true, ByGrant, 3},
		{"bob", "", ActionSend, "team.x", false, ByDefault, 0},
		{"ada", "", ActionSend | ActionReceive, "team.box", true, ByGrant, 5},
		{"ada", "", ActionStat | ActionReceive, "team.box", true, ByGrant, 3},
		{"ada", "", ActionSend | ActionReceive, "team.x", false, ByDefault, 0},
		{"ada", "", ActionReceive, "team.x", false, ByDefault, 0},
		{"svc.a", "", ActionSend, "any.thing", true, ByGrant, 7},
		{"svc.a.b", "", ActionSend, "any.thing", false, ByDefault, 0},
		{"root", "", ActionAdmin | ActionManage | ActionStat, "team.box", true, ByGrant, 8},
		{"root", "", ActionReceive, "team.box", false, ByDefault, 0},
		{"root", "", ActionAdmin, "other", false, ByDefault, 0},
		{"cyd", "cyd", ActionReceive | ActionAck | ActionManage | ActionKeys | ActionPeek, "x", true, ByOwner, 0},
		{"cyd", "cyd", ActionAdmin, "x", false, ByDefault, 0},
		{"cyd", "ada", ActionReceive, "x", false, ByDefault, 0},
		{"root", "root", ActionAdmin | ActionReceive, "team.x", true, ByGrant, 8},
		{"", "", ActionSend, "team.box", false, ByDefault, 0},
		{"ada", "", 0, "team.box", false, ByDefault, 0},
		{"ada", "", 1 << 20, "team.box", false, ByDefault, 0},
		{OperatorPrefix + "eve", "", ActionAdmin | ActionStat | ActionManage, "x", true, ByOperator, 0},
		{OperatorPrefix + "eve", "", ActionReceive, "x", false, ByDefault, 0},
		{OperatorPrefix + "eve", OperatorPrefix + "eve", ActionReceive, "x", false, ByDefault, 0},
		{OperatorPrefix + "eve", "", ActionSend, "x", false, ByDefault, 0},
	}
	for _, tt := range tests {
		var got Decision
		decide := func() { got = Decide(g, Caller{Principal: tt.principal}, tt.owner, tt.actions, tt.resource) }
		if testing.AllocsPerRun(20, decide) > 0 {
			t.Errorf("deciding for %q allocates", tt.principal)
		}
		want := Decision{tt.allowed, tt.by, [8]byte{tt.grant}, 42}
		if got != want {
			t.Errorf("Decide(%q, %q, %b, %q) = %+v, want %+v", tt.principal, tt.owner, tt.actions, tt.resource, got,
				want)
		}
	}
}

func BenchmarkDecide(b *testing.B) {
	var rows []storage.Grant
	for i := range 1000 {
		row := grantRow(byte(i), fmt.Sprint("svc", i), ActionSend, fmt.Sprintf("team%d.>", i))
		row.ID[1] = 1 + byte(i>>8)
		rows = append(rows, row)
	}
	g := compile(byID(append(rows, grantRow(1, "*", ActionStat, ">"))...), nil, 1)
	b.ReportAllocs()
	for b.Loop() {
		if !Decide(g, Caller{Principal: "svc7"}, "", ActionSend, "team7.box").Allowed {
			b.Fatal("denied")
		}
	}
}

// A grant for OwnName covers the principal's name and the names below it, in decisions, listings and rate limits.
func TestDecideOwnName(t *testing.T) {
	own := grantRow(1, "p.*", ActionManage|ActionSend, schema.OwnName)
	own.Limits.Messages = storage.Rate{Count: 1, PerSeconds: 1}
	g := compile(byID(own, grantRow(2, "ann", ActionManage, schema.OwnName)), nil, 42)
	for _, tt := range []struct {
		principal, mailbox string
		allowed            bool
	}{
		{"p.ann", "p.ann", true}, {"p.ann", "p.ann.inbox", true}, {"p.ann", "p.ann.a.b", true},
		{"p.ann", "p.ann2", false}, {"p.ann", "p.ann2.inbox", false}, {"p.ann", "p.ann-x", false},
		{"p.ann2", "p.ann", false}, {"p.ann", "p.bob", false}, {"p.ann", "p", false}, {"p.ann", "x.p.ann", false},
		{"p.ann", schema.OwnName, false}, {"p.ann.lee", "p.ann.lee", false}, {"bob", "bob", false},
		{"ann", "ann.inbox", true}, {"ann", "ann2", false}, {"ann", "p.ann", false},
	} {
		if got := Decide(g, Caller{Principal: tt.principal}, "", ActionManage, tt.mailbox); got.Allowed != tt.allowed {
			t.Errorf("%s on %s: %+v", tt.principal, tt.mailbox, got)
		}
		limited := len(g.AppendLimiting(nil, tt.principal, tt.mailbox)) > 0
		if limited != (tt.allowed && tt.principal != "ann") {
			t.Errorf("%s on %s is limited: %v", tt.principal, tt.mailbox, limited)
		}
	}
	if Decide(g, Caller{Principal: "ann"}, "", ActionSend, "ann").Allowed {
		t.Error("the grant allows an action that it does not name")
	}
	if got := g.Reach("p.ann", ActionManage); !slices.Equal(got, []string{"p.ann", "p.ann.>"}) {
		t.Errorf("the grant reaches %q", got)
	}
}
