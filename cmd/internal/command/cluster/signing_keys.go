package cluster

import (
	"encoding/hex"

	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/doctor"
)

// findSigningKeys says where a cluster's signing keys are, if this machine has its CA directory. named is the value of
// --ca. The result is nil unless all key files can be read.
func findSigningKeys(a *cli.App, named, cluster string) (found []doctor.SigningKey) {
	dir, err := a.CADir(named)
	if err != nil {
		return nil
	}
	authorities, err := pki.Authorities(pki.CertFile(dir, pki.Client))
	if err != nil || hex.EncodeToString(authorities[0].Cluster[:]) != cluster {
		return nil
	}
	keys, err := ca.ReadSigningKeys(dir)
	if err != nil {
		return nil
	}
	for _, k := range keys {
		found = append(found, doctor.SigningKey{Owner: k.Owner, IsNext: k.IsNext, External: k.ExternalName()})
	}
	return found
}
