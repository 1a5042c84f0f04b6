package backup

import (
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker/layout"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/storage"
)

// The layout is in no backup. Each of its fields is either in the backup's shape, or covered by a listed difference.
func TestEveryClusterSettingComesBackOrIsListed(t *testing.T) {
	differs := map[string]string{
		"Version": "nodes", "Groups": "nodes", "WantedVoters": "nodes", "State": "nodes", "Destroyed": "nodes",
		"Lost": "nodes", "Floor": "nodes", "FormerKey": "nodes", "Zone": "host_settings", "LeaderZone": "host_settings",
	}
	members := []string{"Nodes", "Name", "Peer", "Client"}
	former := storage.Layout{Copies: 5, RepairAfter: time.Hour, MoveRate: 1 << 20}
	var restored storage.Layout
	layout.CopySettings(&restored, layout.Restore(layout.First(make([]layout.Node, 7), 1), &former, 7))
	for _, f := range slices.Concat(reflect.VisibleFields(reflect.TypeFor[storage.Layout]()),
		reflect.VisibleFields(reflect.TypeFor[storage.LayoutNode]())) {
		listed := func(d api.Difference) bool { return d.Name == differs[f.Name] }
		if slices.Contains(members, f.Name) || slices.ContainsFunc(api.RestoreDifferences, listed) {
			continue
		}
		_, inShape := reflect.TypeFor[backup.Shape]().FieldByName(f.Name)
		was, is := reflect.ValueOf(former).FieldByName(f.Name), reflect.ValueOf(restored).FieldByName(f.Name)
		if !inShape || was.IsZero() || !was.Equal(is) {
			t.Errorf("carry %s in backup.Shape, or name the entry of api.RestoreDifferences that covers it", f.Name)
		}
	}
}

func TestManualListsTheDifferences(t *testing.T) {
	var table strings.Builder
	for _, d := range api.RestoreDifferences {
		fmt.Fprintf(&table, "| `%s` | %s |\n", d.Name, d.Text)
	}
	page, err := os.ReadFile("../../../../docs/reference/backups.md")
	if !strings.Contains(string(page), "---|\n"+table.String()+"\n") {
		t.Errorf("backups.md lacks this table (%v):\n%s", err, &table)
	}
}

func TestRestoredCopiesFitTheNodes(t *testing.T) {
	for _, c := range []struct{ formerNodes, formerCopies, nodes, want int }{
		{5, 3, 5, 3}, {7, 7, 7, 7}, {7, 5, 9, 5}, {7, 5, 3, 3}, {1, 3, 5, 5}, {5, 5, 6, 3},
		{3, 1, 3, 3}, {3, 200, 3, 3},
	} {
		former := &storage.Layout{Copies: uint8(c.formerCopies), RepairAfter: 1, MoveRate: -1}
		l := layout.Restore(layout.First(make([]layout.Node, c.nodes), 1), former, c.formerNodes)
		if int(l.Copies) != c.want || l.RepairAfter != layout.DefaultRepairAfter ||
			l.MoveRate != layout.DefaultMoveRate {
			t.Errorf("%+v: %v", c, clusterSettings(l))
		}
	}
}
