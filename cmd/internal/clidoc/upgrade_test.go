package clidoc

import (
	"testing"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/client/admin"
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
