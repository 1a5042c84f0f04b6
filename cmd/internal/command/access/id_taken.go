package access

import (
	"context"

	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
)

// confirmSecondIdentity warns if the CAs have issued a certificate to a service of this name, and reports whether they
// have. It asks only on a terminal, because scripts rely on the exit code.
func confirmSecondIdentity(ctx context.Context, a *cli.App, caDir, name string) (taken bool, err error) {
	if len(ca.OpenRegister(caDir).Of(name)) == 0 {
		return false, nil
	}
	a.Out.Line("warning: the name " + name + " is in use, and a second identity cannot open that service's messages. " +
		"To act as the service, pass its credentials file with --context FILE. If its keys are lost, see --replace " +
		"in: sealmq id new --help")
	if a.Yes || !cli.IsTerminal(a.Stdin) {
		return true, nil
	}
	if !a.AskToContinue(ctx, "This creates a second identity with the name %s.", name) {
		return true, fail.Usage("the second identity was not confirmed: nothing was changed")
	}
	return true, nil
}
