package provision

import (
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/sys/textfile"
)

// TrustedCAs returns the PEM text of the CAs that a context trusts.
func TrustedCAs(c *client.Context) ([]byte, error) {
	if !c.HasCredentials() {
		return textfile.ReadFile(c.CAFile(), textfile.MaxBytes)
	}
	parts, _, err := credentials.Read(c.Path())
	if err != nil {
		return nil, err
	}
	return textfile.Decode(credentials.CA, parts[credentials.CA])
}
