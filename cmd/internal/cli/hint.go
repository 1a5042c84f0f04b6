package cli

import (
	"path/filepath"
	"strings"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/advice"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/manage/fail"
)

// FitHint adapts a hint that selects another identity to this invocation's context. Only a directory that has such an
// identity gets --as.
func (a *App) FitHint(hint string) string {
	if !strings.Contains(hint, advice.OperatorFlag) && !strings.Contains(hint, advice.ServiceFlag) {
		return hint
	}
	c, err := a.LoadContext()
	if err != nil {
		return hint
	}
	hasService := false
	for _, name := range a.identityNames() {
		principal := readPrincipal(c, name)
		if strings.HasPrefix(principal, fail.OperatorPrefix) && (name == "admin" || !hasAdmin(c)) {
			hint = strings.ReplaceAll(hint, advice.OperatorFlag, "--as "+shell.Quote(name))
		}
		hasService = hasService || principal != "" && !strings.Contains(principal, "/")
	}
	if hasService && strings.Contains(hint, advice.ServiceFlag) && !strings.Contains(hint, "sealmq id ls") {
		hint += "\nfor a service in this context's directory, use --as NAME instead. sealmq id ls lists the identities"
	}
	return hint
}

// hasAdmin reports whether a context has the first operator. Other operators may be the identities of jobs.
func hasAdmin(c *client.Context) bool {
	return strings.HasPrefix(readPrincipal(c, "admin"), fail.OperatorPrefix)
}

// readPrincipal returns the principal of an identity in a context's directory, or "" if it has no certificate.
func readPrincipal(c *client.Context, name string) string {
	certificate, err := pki.ReadCertificate(filepath.Join(c.IdentityDir(name), credentials.Certificate))
	if err != nil {
		return ""
	}
	return certificate.Name.Principal()
}
