package api

import (
	"runtime/debug"
	"testing"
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
