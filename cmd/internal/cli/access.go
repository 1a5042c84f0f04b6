package cli

import (
	"encoding/hex"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/ops"
)

// Access returns the operations that change who may do what.
func (a *App) Access(c *client.Client) ops.Access {
	issued := func() map[string]time.Time {
		caDir, err := a.CADir("")
		if err != nil {
			return nil
		}
		all, _ := ca.Certificates(caDir) // A file that cannot be read proves no name.
		return NewestIssued(all, c.Cluster())
	}
	return ops.Access{Client: c, Say: a.Out.Say, Alert: a.Out.Line, Leave: a.Leave, Issued: issued}
}

// NewestIssued returns when the newest of the certificates was issued, for each principal of a cluster.
func NewestIssued(all []ca.Certificate, cluster string) map[string]time.Time {
	newest := map[string]time.Time{}
	for _, c := range all {
		if hex.EncodeToString(c.Name.Cluster[:]) == cluster && c.Issued.After(newest[c.Name.Principal()]) {
			newest[c.Name.Principal()] = c.Issued
		}
	}
	return newest
}
