package nodes

import (
	"slices"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/manage/fail"
)

func TestPeerPortFollowsTheClientPort(t *testing.T) {
	got, err := ParseMembers([]string{"b=b.example:7420", "a=b.example:7422", "c=[2001:db8::1]:65534"})
	want := []broker.Member{
		{Node: "b", Client: "b.example:7420", Peer: "b.example:7421"},
		{Node: "a", Client: "b.example:7422", Peer: "b.example:7423"},
		{Node: "c", Client: "[2001:db8::1]:65534", Peer: "[2001:db8::1]:65535"},
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestInvalidAndConflictingMembersAreRefused(t *testing.T) {
	for _, second := range []string{
		"", "b:7420", "n2=b", "n2=:7420", "n2=b:0", "n2=b:65535", "n2=b:65536", "n2=b:http", "n2=::1:7420",
		"=b:7420", "N2=b:7420", "../n2=b:7420", "n1=b:7420", "n2=a:7420", "n2=a:7421", "n2=a:7419",
	} {
		_, err := ParseMembers([]string{"n1=a:7420", second})
		wantRefusal(t, err, fail.ExitUsage, "--member "+second+":")
	}
}

func TestNodeNeedsAHostThatOthersCanReach(t *testing.T) {
	for _, text := range []string{"n=192.0.2.1:7420", "n=[2001:db8::1]:7420", "n=A.example.:7420"} {
		if m, err := ParseNode(text); err != nil || "n="+m.Client != text {
			t.Errorf("%s is parsed as %v, %v", text, m, err)
		}
	}
	for _, text := range []string{"n=0.0.0.0:7420", "n=[::]:7420", "n=192.0.2.256:7420", "n=a..b:7420", "n=a"} {
		_, err := ParseNode(text)
		wantRefusal(t, err, fail.ExitUsage, text)
	}
}

func TestAdviceNamesEachClientOnce(t *testing.T) {
	for principals, parts := range map[string][]string{
		"node/n1 person/ann":                           {},
		"shop billing shop":                            {": billing, shop"},
		"viewer/verify operator/verify":                {"sealmq job install verify"},
		"viewer/wall node/n1 verify operator/admin a1": {": a1, verify", ": operator/admin, viewer/wall"},
	} {
		lines := strings.Split(AdviseOnAddresses("the lost address", strings.Fields(principals)), "\n")
		if !strings.Contains(lines[0], "the lost address") || !slices.EqualFunc(lines[1:], parts, strings.Contains) {
			t.Errorf("the advice for %s is %q", principals, lines)
		}
	}
}

// wantRefusal checks the exit code of an error, and that its message names a subject.
func wantRefusal(t *testing.T, err error, exit int, subject string) {
	t.Helper()
	if err == nil || fail.Explain(err).Exit != exit || !strings.Contains(fail.Explain(err).Message, subject) {
		t.Errorf("got %#v, want exit code %d and a message with %q", err, exit, subject)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
