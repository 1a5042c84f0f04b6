package api

import (
	"runtime/debug"
	"testing"

	"github.com/sealmq/sealmq/client"
)

// A build knows its version without tags, and says if its sources were changed, whatever the order in which the
// toolchain lists its settings.
func TestVersionOfABuild(t *testing.T) {
	const dev, stamp = "v0.3.0-dev", "20270102030405-abcdef012345"
	revision := debug.BuildSetting{Key: "vcs.revision", Value: "abcdef012345678"}
	modified := debug.BuildSetting{Key: "vcs.modified", Value: "true"}
	for _, tt := range []struct {
		source, module, version, commit string
		settings                        []debug.BuildSetting
	}{
		{dev, "", dev, "unknown", nil},
		{dev, "(devel)", dev, "unknown", nil},
		{dev, "v0.0.0-" + stamp, dev + "." + stamp, "abcdef012345", nil}, // go install
		{dev, "v0.2.1-0." + stamp, dev + "." + stamp, "abcdef012345678", []debug.BuildSetting{revision}},
		{dev, "v0.0.0-" + stamp + "+dirty", dev + "." + stamp + "+dirty", "abcdef012345678+changes",
			[]debug.BuildSetting{revision, modified}},
		{dev, "(devel)", dev + "+dirty", "abcdef012345678+changes", []debug.BuildSetting{modified, revision}},
		{dev, "v0.3.0-rc.1", "v0.3.0-rc.1", "unknown", nil},
		{"v0.3.0", "v0.0.0-" + stamp, "v0.3.0", "abcdef012345", nil},
	} {
		got := versionOf(tt.source, &debug.BuildInfo{Main: debug.Module{Version: tt.module}, Settings: tt.settings})
		if got.Version != tt.version || got.Commit != tt.commit {
			t.Errorf("%+v: version %s, commit %s", tt, got.Version, got.Commit)
		}
	}
}

// Nodes of the releases up to 0.3.0 name their commit, and are shown with the number of their release.
func TestReleasesAreShownByNumber(t *testing.T) {
	for says, want := range map[string]string{
		"v0.0.0-20261220221524-5ac0023f1717":       "v0.1.0",
		"v0.0.0-20261226025747-994fcfddd8cc":       "v0.2.0",
		"v0.0.0-20261226025747-994fcfddd8cc+dirty": "v0.0.0-20261226025747-994fcfddd8cc+dirty",
		"v0.3.0-dev.20261231074435-4fd92e214bb5":   "v0.3.0",
		"v0.3.0-dev":                               "v0.3.0-dev",
	} {
		s := &client.Status{Nodes: []client.NodeStatus{{Node: "n1", State: "ok", Version: says}}}
		if got := [2]string{UpgradeOf(s).Nodes[0].Version, StatusOf(s).Nodes[0].Version}; got != [2]string{want, want} {
			t.Errorf("%s is shown as %v", says, got)
		}
	}
}
