package client

import (
	"context"
	"testing"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/client/internal/errs"
)

func TestBadGrants(t *testing.T) {
	f := newFake(t, 1)
	bob := f.client(t, "bob")
	for _, g := range [][3]string{
		{"", "send", "box"}, {"a b", "send", "box"}, {"a", "fly", "box"}, {"a", "", "box"}, {"a", "send", "b*x"},
	} {
		spec := admin.GrantSpec{Subject: g[0], Actions: g[1], Resource: g[2]}
		if _, _, err := admin.New(bob).EnsureGrant(context.Background(), spec); !errs.Is(err, CodeBadRequest) {
			t.Errorf("%q: %v", g, err)
		}
	}
}

func TestStatus(t *testing.T) {
	f := newFake(t, 3)
	bob := f.client(t, "bob")
	operator := admin.New(bob)
	ctx := context.Background()
	s, err := operator.Status(ctx)
	if err != nil || s.Health != "ok" || s.CanLose != 1 || len(s.Nodes) != 3 || len(s.Groups) != 3 ||
		s.Cluster != bob.Cluster() {
		t.Fatalf("%+v, %v", s, err)
	}
	if g := s.Groups[1]; g.Leader != "n2" || g.Term != 3 || g.Commit != 12 || len(g.Applied) != 3 {
		t.Errorf("%+v", g)
	}
	f.setDown("n3", true)
	s, err = operator.Status(ctx) // the others still name n3 as a leader
	if err != nil || s.Health != "no_leader" || s.CanLose != 0 || s.Nodes[2].State != "unreachable" ||
		s.Nodes[0].State != "ok" {
		t.Errorf("%+v, %v", s, err)
	}
}

// TestStatusOfTwoLostNodes has five nodes of which two go before the others notice: the answers still count on both.
func TestStatusOfTwoLostNodes(t *testing.T) {
	f := newFake(t, 5)
	bob := f.client(t, "bob")
	f.setDown("n4", true)
	f.setDown("n5", true)
	s, err := admin.New(bob).Status(context.Background())
	if err != nil || s.Health != "degraded" || s.CanLose != 0 {
		t.Errorf("%+v, %v", s, err)
	}
}
