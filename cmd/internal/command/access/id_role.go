package access

import (
	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/local"
)

// roleFlags are the flags that choose the role of a new identity.
type roleFlags struct{ operator, viewer, verifier, monitor bool }

func (f *roleFlags) addTo(c *cobra.Command) {
	c.Flags().BoolVar(&f.operator, "operator", false,
		"create an operator, which manages grants and mailboxes but cannot send or receive")
	c.Flags().BoolVar(&f.monitor, "monitor", false, "create a monitor, which can only read the nodes' metrics")
	c.Flags().BoolVar(&f.viewer, "viewer", false, "create a viewer, which reads like an operator but changes nothing")
	c.Flags().BoolVar(&f.verifier, "verifier", false, "create a viewer that can also record verifications of backups")
}

func (f *roleFlags) chosen() (local.Role, error) {
	switch *f {
	case roleFlags{}:
		return local.Service, nil
	case roleFlags{operator: true}:
		return local.Operator, nil
	case roleFlags{viewer: true}:
		return local.Viewer, nil
	case roleFlags{verifier: true}:
		return local.Verifier, nil
	case roleFlags{monitor: true}:
		return local.Monitor, nil
	}
	return "", fail.Usage("--verifier, --viewer, --operator and --monitor cannot be combined")
}
