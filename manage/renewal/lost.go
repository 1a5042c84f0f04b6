package renewal

import (
	"context"
	"slices"

	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/wire"
)

// RevokeLost retires and revokes the keys of a service's lost identity, whose replacement must be saved already. It
// needs no block, and can be repeated.
func (r *Renewal) RevokeLost(ctx context.Context, name string, by pki.Replacement) error {
	signer, err := ca.OpenOrganisation(r.CA)
	if err != nil {
		return err
	}
	keys, err := ca.OpenRegister(r.CA).RetireLost(name, by, signer)
	if err != nil {
		return err
	}
	if r.cluster, err = r.reachCluster(); err != nil {
		return err
	}
	defer r.cluster.close()
	if !r.cluster.isReachable(ctx) {
		return errUnreachable
	}
	ctx, cancel := r.withRequestTimeout(ctx)
	defer cancel()
	var known wire.PrincipalListReply // Another copy of the CAs may have issued the lost certificate.
	err = r.cluster.call(ctx, &wire.PrincipalList{Limit: wire.PageItems, Only: name, Certificates: true}, &known)
	if err != nil {
		return err
	}
	for _, item := range known.Items {
		c, err := pki.ParseCertificateDER(item.Certificate)
		if err != nil || c.Name.Principal() != name || !ca.IsLost(c, by) {
			continue
		}
		if key := (&ca.Certificate{Certificate: c}).Key(); !slices.Contains(keys.TLSKeys, key) {
			keys.TLSKeys = append(keys.TLSKeys, key)
		}
	}
	if isEmpty(keys) {
		return nil
	}
	return r.cluster.call(ctx, &keys, new(wire.Done))
}
