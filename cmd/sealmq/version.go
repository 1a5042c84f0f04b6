package main

import (
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/wire"
)

func newVersion(a *app) *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version of this program",
		Args:  cobra.NoArgs,
		RunE:  func(*cobra.Command, []string) error { return a.out.document(buildVersion()) },
	}
}

// addVersionFlag makes "sealmq --version" the same as "sealmq version".
func addVersionFlag(a *app, root *cobra.Command) {
	asked, otherwise := root.Flags().Bool("version", false, "print the version of this program"), root.RunE
	root.RunE = func(cmd *cobra.Command, args []string) error {
		if *asked {
			return a.out.document(buildVersion())
		}
		return otherwise(cmd, args)
	}
}

// buildVersion returns the version of this program: a tag if it was installed by one, else the commit.
func buildVersion() versionDoc {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		info = &debug.BuildInfo{}
	}
	return versionOf(info)
}

func versionOf(info *debug.BuildInfo) versionDoc {
	d := versionDoc{Kind: "Version", Version: "devel", Commit: "unknown", Go: runtime.Version(), Protocol: wire.Version}
	changes := ""
	if v := info.Main.Version; v != "" && v != "(devel)" {
		d.Version = v
	}
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision":
			d.Commit = s.Value
		case s.Key == "vcs.modified" && s.Value == "true":
			changes = "+changes"
		}
	}
	d.Commit += changes
	return d
}
