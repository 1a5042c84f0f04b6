package clidoc

import (
	"testing"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/api"
)

func TestUpgradeIsFinishedOnlyOnOneVersion(t *testing.T) {
	node := func(version string, level int) admin.NodeStatus {
		return admin.NodeStatus{Version: version, Level: level}
	}
	now, before := node("v0.9.0", machine.Level), node("v0.8.0", machine.Level-1)
	for name, test := range map[string]struct {
		nodes []admin.NodeStatus
		level int
		want  string
	}{
		"done":                   {[]admin.NodeStatus{now, now}, machine.Level, "finished"},
		"to be finished":         {[]admin.NodeStatus{now, now}, before.Level, "ready"},
		"half way":               {[]admin.NodeStatus{now, before}, before.Level, "waiting"},
		"not begun":              {[]admin.NodeStatus{before, before}, before.Level, "waiting"},
		"half way, on one level": {[]admin.NodeStatus{now, node("v0.9.1", machine.Level)}, machine.Level, "waiting"},
		"a node is down":         {[]admin.NodeStatus{now, {}}, machine.Level, "waiting"},
	} {
		s := &admin.Status{Nodes: test.nodes, Groups: []admin.GroupStatus{{Level: test.level}}}
		if got := UpgradeOf(s).Strict().State; got != test.want {
			t.Errorf("%s: the state is %s", name, got)
		}
	}
}

// Nodes of the releases up to 0.6.0 name their commit, and are shown with the number of their release.
func TestReleasesAreShownByNumber(t *testing.T) {
	for says, want := range map[string]string{
		"v0.0.0-20261220221524-5ac0023f1717":       "v0.1.0",
		"v0.0.0-20261226025747-994fcfddd8cc":       "v0.2.0",
		"v0.0.0-20261226025747-994fcfddd8cc+dirty": "v0.0.0-20261226025747-994fcfddd8cc+dirty",
		"v0.3.0-dev.20261231074435-4fd92e214bb5":   "v0.3.0",
		"v0.4.0-dev.20270101200112-ef7d85e69295":   "v0.4.0",
		"v0.5.0-dev.20270103021851-cd9466f33470":   "v0.5.0",
		"v0.6.0-dev.20270104143222-30cb4848325b":   "v0.6.0",
		"v0.3.0-dev":                               "v0.3.0-dev",
	} {
		s := &admin.Status{Nodes: []admin.NodeStatus{{Node: "n1", State: "ok", Version: says}}}
		got := [2]string{UpgradeOf(s).Nodes[0].Version, api.StatusOf(s).Nodes[0].Version}
		if got != [2]string{want, want} {
			t.Errorf("%s is shown as %v", says, got)
		}
	}
}
