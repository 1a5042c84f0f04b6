package clustertest

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/manage/local"
	. "github.com/sealmq/sealmq/test/fixture"
)

// n3 has certificates of the cluster, but n1 was made without it.
func TestCheckMember(t *testing.T) { Simulate(t, testCheckMember) }

func testCheckMember(t *testing.T) {
	c, err := local.Provision(local.Options{Dir: TempDir(t), Nodes: 3, Unformatted: true})
	if err != nil {
		t.Fatal(err)
	}
	n1 := c.Nodes[0].Options
	n1.Members, n1.Logger = n1.Members[:2], slog.New(slog.DiscardHandler)
	if err := broker.Format(n1); err != nil {
		t.Fatal(err)
	}
	b, err := OpenNode(t.Context(), n1)
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	if err := broker.CheckMember(t.Context(), c.Nodes[1].Options); err != nil {
		t.Errorf("a member: %v", err)
	}
	Eventually(t, "n3 to be refused", func() bool {
		err := broker.CheckMember(t.Context(), c.Nodes[2].Options)
		return err != nil && strings.Contains(err.Error(), "n1 reports that n3 is not a member")
	})
}
