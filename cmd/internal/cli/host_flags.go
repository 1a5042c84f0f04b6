package cli

import (
	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/cmd/internal/install"
	"github.com/sealmq/sealmq/manage/bundle"
)

// HostFlags are the flags for the settings that all bundles of a cluster share.
type HostFlags struct {
	environment string
	allow       []string
}

// Add adds the flags to a command.
func (f *HostFlags) Add(c *cobra.Command) {
	c.Flags().StringVar(&f.environment, "node-env", "",
		"`FILE` with the nodes' environment variables, for these and all later bundles")
	c.Flags().StringSliceVar(&f.allow, "allow-address", nil,
		"public `RANGE` that the nodes may reach, or any, for these and all later bundles")
}

// Read returns the settings that the flags name.
func (f *HostFlags) Read() (bundle.HostSettings, error) {
	return install.ReadHostSettings(f.environment, f.allow)
}
