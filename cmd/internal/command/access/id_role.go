package access

import (
	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/fail"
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

func (f *roleFlags) chosen() (pki.Role, error) {
	switch *f {
	case roleFlags{}:
		return pki.Service, nil
	case roleFlags{operator: true}:
		return pki.Human, nil
	case roleFlags{viewer: true}:
		return pki.Viewer, nil
	case roleFlags{verifier: true}:
		return pki.Verifier, nil
	case roleFlags{monitor: true}:
		return pki.Monitor, nil
	}
	return "", fail.Usage("--verifier, --viewer, --operator and --monitor cannot be combined")
}
