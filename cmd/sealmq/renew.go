package main

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/local"
	"github.com/sealmq/sealmq/internal/pki"
)

const renewHelp = `Renews certificates, which end after a year. Run it twice a year, by hand or by cron,
where the authorities of the cluster are: in --ca DIR, or beside the context.

Without arguments, it renews every certificate that these authorities have signed and
that has lived for a third of its time. An argument names a service, a node or
operator/NAME, or is the file of a certificate from elsewhere. Private keys stay as they
are, and where they are.

A certificate keeps its lifetime unless --lifetime gives another. If that of a service or
an operator is less than a year, the certificate is temporary: it is renewed only if you
name it, or if it has not ended and --lifetime is the one that it has.

The cluster keeps the new certificates, and nodes and services fetch them by themselves:
a node within a minute, a service within a day, and at once if its certificate has
ended. What is blocked is not renewed. Operators' certificates are only written into
files here. To stop renewing one for good, delete all files that are listed for it.

With --offline it only writes files, and needs no running cluster: copy the certificates
to their hosts yourself. It does not know who is blocked then: a new certificate gives
the access back.

After a theft, --new-keys makes a new private key as well. First block what the thief
has: see "sealmq block".`

type renewCommand struct {
	*app
	ca      string
	newKeys bool
	offline bool
	life    lifetime
}

func newRenew(a *app) *cobra.Command {
	r := &renewCommand{app: a}
	c := &cobra.Command{
		Use: "renew [NAME|FILE ...]", Short: "Renew certificates", Long: renewHelp,
		Example: `  sealmq renew --ca cluster/ca
  sealmq renew --new-keys billing`,
		RunE: func(cmd *cobra.Command, args []string) error { return r.run(cmd.Context(), args) },
	}
	c.Flags().StringVar(&r.ca, "ca", "", "`DIR` with the authorities of the cluster (else beside the context)")
	c.Flags().Var(&r.life, "lifetime", "let the certificates end after `TIME`, such as 30d (else as before)")
	c.Flags().BoolVar(&r.newKeys, "new-keys", false, "make new private keys, too")
	c.Flags().BoolVar(&r.offline, "offline", false, "only write files here, and leave the cluster alone")
	return c
}

func (r *renewCommand) run(ctx context.Context, args []string) error {
	if r.newKeys && len(args) == 0 {
		return usage("--new-keys needs to know whose: add a NAME")
	}
	var err error
	if r.ca, err = r.caDir(r.ca); err != nil {
		return err
	}
	if _, err := os.Stat(pki.KeyFile(r.ca, pki.Client)); err != nil {
		return noAuthority(r.ca, local.Service, err)
	}
	var results tally
	wanted, err := r.choose(args, &results)
	if err != nil {
		return err
	}
	for i := range wanted {
		if at := wanted[i].Issued; time.Until(at) > time.Minute {
			return usage("the clock of this host is wrong: a certificate was signed here on %s. Set the clock",
				at.UTC().Format(time.RFC3339))
		}
	}
	var cluster *handOver
	if !r.offline && !r.newKeys {
		if cluster, err = r.reachCluster(); err != nil {
			return err
		}
		defer cluster.close()
	} else if r.offline {
		r.out.say("what is blocked is renewed, too: only the cluster knows of that")
	}
	d := certificateListDoc{Kind: "CertificateList", Items: []certificateItem{}}
	for i := range wanted {
		c := &wanted[i]
		item, err := r.renew(ctx, cluster, c, len(args) > 0)
		results.note(strings.Join(append([]string{holder(c.Name)}, c.Files...), " "), err)
		if err == nil {
			d.Items = append(d.Items, item)
		} else if errors.Is(err, errAway) {
			break // the others would fail, too
		}
	}
	if len(d.Items) > 0 || len(wanted) == 0 {
		if err := r.out.document(d); err != nil {
			return err
		}
	}
	return results.err()
}

// renew renews a certificate if it is due or was named, and hands it to the cluster, also if it was renewed before:
// that may have been offline.
func (r *renewCommand) renew(ctx context.Context, cluster *handOver, c *local.Certificate, named bool) (
	item certificateItem, err error,
) {
	next := c.Again()
	current, err := c.Current(r.ca)
	if err != nil {
		return item, err
	}
	own, temporary, err := c.Lifetime(r.ca)
	if err != nil {
		return item, err
	}
	renew, ended := named || !current || c.Due(time.Now()), time.Now().After(c.Until)
	if temporary && !named && renew && (ended || time.Duration(r.life) != own) {
		if !ended {
			r.out.say("the certificate of %s is temporary, and ends on %s. To extend it: sealmq renew %[1]s",
				holder(c.Name), c.Until.UTC().Format(time.DateOnly))
		}
		return certificateItem{Name: holder(c.Name), Files: placesOf(c), Until: stamp(c.Until), Temporary: true}, nil
	}
	if renew {
		if next, err = c.Renew(r.ca, r.newKeys, cmp.Or(time.Duration(r.life), own)); err != nil {
			return item, err
		}
	}
	if cluster != nil && c.Name.Role != pki.Human && c.Name.Role != pki.Monitor {
		ctx, cancel := r.request(ctx)
		defer cancel()
		err = cluster.put(ctx, &next.Certificate, c.Issued)
		if errors.Is(err, errBlocked) {
			return certificateItem{Name: holder(c.Name), Files: placesOf(c), Until: stamp(c.Until), Blocked: true}, nil
		}
		if err != nil {
			return item, err
		}
	}
	if renew = renew || c.Behind; renew {
		err = next.Write(r.ca)
	}
	return certificateItem{Name: holder(c.Name), Files: placesOf(c), Until: stamp(next.Until), Renewed: renew}, err
}

// placesOf returns all files that make "renew" know a certificate.
func placesOf(c *local.Certificate) []string {
	if c.Copy == "" {
		return c.Files
	}
	return append(slices.Clone(c.Files), c.Copy)
}

// reachCluster returns a way to give certificates to the nodes that the context beside the authorities names, or else
// the one that commands use.
func (r *renewCommand) reachCluster() (*handOver, error) {
	signer, err := pki.Signer(r.ca)
	if err := noAuthority(r.ca, local.Operator, err); err != nil {
		return nil, err
	}
	c, err := client.LoadContext(local.ContextFile(filepath.Dir(filepath.Clean(r.ca))))
	if err != nil {
		if c, err = r.loadContext(); err != nil {
			return nil, withHint(err, "it says where the nodes are. To only write files here: --offline")
		}
	}
	return &handOver{signer: signer, nodes: c.Nodes}, nil
}

// choose returns the certificates that the arguments name, or all if there are none. Then it notes what it cannot read.
func (r *renewCommand) choose(args []string, results *tally) ([]local.Certificate, error) {
	all, unread := local.Certificates(r.ca)
	if len(args) == 0 {
		for _, err := range unread {
			results.note("unreadable", err)
		}
		return all, nil
	}
	var chosen []local.Certificate
	seen := map[[32]byte]bool{}
	choose := func(c local.Certificate) {
		if !seen[c.Key()] {
			chosen = append(chosen, c)
		}
		seen[c.Key()] = true
	}
	for _, arg := range args {
		if strings.HasSuffix(arg, ".crt") {
			c, err := local.ReadCertificate(arg)
			if err != nil {
				return nil, err
			}
			for _, known := range all {
				if known.Key() == c.Key() && !slices.Contains(known.Files, c.Files[0]) {
					c.Files = append(c.Files, known.Files...)
				}
			}
			choose(c)
			continue
		}
		found := false
		for _, c := range all {
			if holder(c.Name) == arg || c.Name.ID == arg && c.Name.Role == pki.Node {
				choose(c)
				found = true
			}
		}
		if !found {
			return nil, notThere("name the file of its certificate, which may have been copied from its host",
				"these authorities have no certificate of %s", arg)
		}
	}
	return chosen, nil
}

// holder returns how commands name the holder of a certificate.
func holder(n pki.Name) string {
	switch n.Role {
	case pki.Human:
		return operatorPrefix + n.ID
	case pki.Node, pki.Monitor:
		return string(n.Role) + "/" + n.ID
	}
	return n.ID
}
