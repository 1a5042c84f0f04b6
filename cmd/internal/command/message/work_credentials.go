package message

import (
	"os"
	"path/filepath"

	"github.com/sealmq/sealmq/cmd/internal/program"
	"github.com/sealmq/sealmq/internal/credentials"
)

// chooseCredentials removes the variables that lead to credentials from a program's environment. With
// --pass-credentials, the program gets those of this command instead.
func (w *work) chooseCredentials(environment []string) []string {
	own := w.CredentialsFile()
	if w.passCredentials && own == credentials.InVariable {
		return environment
	}
	environment = program.RemoveVariables(environment, credentials.Variable)
	if credentials.AreAt(os.Getenv(program.ContextVariable)) {
		environment = program.RemoveVariables(environment, program.ContextVariable)
	}
	if !w.passCredentials {
		return environment
	}
	if absolute, err := filepath.Abs(own); err == nil {
		own = absolute
	}
	return append(environment, program.ContextVariable+"="+own)
}
