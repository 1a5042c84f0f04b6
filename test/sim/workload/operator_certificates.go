package workload

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/internal/sys/network"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/renewal"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/test/sim/world"
	"github.com/sealmq/sealmq/wire"
)

var (
	nodeRenewed    = world.Declare("renewed certificate served by a node")
	nodeFetched    = world.DeclareRare("renewed certificate fetched by a node")
	serviceRenewed = world.Declare("renewed certificate presented by a service")
	casReplaced    = world.DeclareRare("CAs replaced")
)

var caKinds = []pki.Kind{pki.Client, pki.Peer, pki.Operator}

// renewal returns one run of "sealmq renew" with the CAs in a directory. The operator first confirms that the guest's
// last block may have ended, by an unblock or a restore. The run notes it again if the cluster still has it.
func (t *turn) renewal(caDir string) *renewal.Renewal {
	t.must("confirming an unblock", ca.OpenRegister(caDir).NoteUnblock(guestName))
	return &renewal.Renewal{
		CA: caDir, Timeout: commandTimeout,
		Say:         func(format string, args ...any) { t.world.Logf("operator: renew: "+format, args...) },
		LoadContext: func() (*client.Context, error) { return client.LoadContext(tree.ContextFile(t.world.Dir)) },
	}
}

// renew repeats "sealmq renew" until no certificate fails. Without names, it renews those that are due.
func (t *turn) renew(caDir string, names ...string) bool {
	if caDir == tree.CADir(t.world.Dir) {
		t.operator.localRenewals++
	}
	return t.repeat("renewing certificates", func(ctx context.Context) error {
		report, err := t.renewal(caDir).Run(ctx, names)
		if err != nil {
			return err
		}
		for _, f := range report.Failed {
			if replaced, ok := errors.AsType[*renewal.ReplacedError](f.Err); ok && t.operator.rekeys[f.Name] > 0 {
				f.Err = t.signSuccessorIfDue(ctx, caDir, replaced)
			}
			if f.Err != nil {
				err = errors.Join(err, fmt.Errorf("%s: %w", f.Name, f.Err))
			}
		}
		return err
	})
}

// signSuccessorIfDue is "sealmq org sign" for a rekeyed service. The operator leaves that until the former key's name
// is due, so that clients must follow the lineage meanwhile.
func (t *turn) signSuccessorIfDue(ctx context.Context, caDir string, replaced *renewal.ReplacedError) error {
	if !replaced.Signed.Due(time.Now()) {
		return nil
	}
	services := slices.Concat(t.senders, t.owners)
	s := services[slices.IndexFunc(services, func(s *service) bool { return s.name == replaced.Signed.Subject })]
	signer, err := ca.OpenOrganisation(caDir)
	if err != nil {
		return err
	}
	signed, err := signer.SignName(s.name, t.readIdentityKey(s), 0)
	if err != nil {
		return err
	}
	return t.admin().PutStatements(ctx, ca.Encode(signed))
}

// renewByName renews the certificates of a node and a service before they are due.
func (t *turn) renewByName() {
	defer t.holdNodes()() // A node that is removed meanwhile would have no certificate to renew.
	n, s := pick(t, t.staying()), pick(t, slices.Concat(t.senders, t.owners))
	world.Sleep(t.ctx, time.Second) // certificates count in seconds, and the new ones must be later
	since := time.Now().Truncate(time.Second)
	names, remote := []string{s.name}, t.chance(50)
	if !remote {
		names = append(names, n.Name)
	}
	if !t.renew(tree.CADir(t.world.Dir), names...) || remote && !t.renewRemotely(n.Name) {
		return
	}
	t.audited("renew")
	t.expectServed(n, since, remote)
	t.checkPresented(s, since)
}

// renewDue is the routine "sealmq renew". Half of the time it runs on a CA machine that has no files of the nodes and
// services. Those then have to fetch their renewals, and a service does so only when its certificate is about to
// expire.
func (t *turn) renewDue() {
	caDir, since := tree.CADir(t.world.Dir), time.Now().Truncate(time.Second)
	before, _ := ca.Certificates(caDir)
	due := func(name string) bool {
		return slices.ContainsFunc(before, func(c ca.Certificate) bool {
			return c.Name.ID == name && len(c.Files) > 0 && c.Due(since)
		})
	}
	remote := t.chance(50)
	// A blocked certificate is not renewed, so the guest's would expire.
	if t.operator.access.blocked && !t.allowGuest() || remote && !t.renewRemotely() || !remote && !t.renew(caDir) {
		return
	}
	for _, n := range t.world.Nodes() {
		if due(n.Name) {
			t.expectServed(n, since, remote)
		}
	}
	if s := pick(t, slices.Concat(t.senders, t.owners)); !remote && due(s.name) {
		t.checkPresented(s, since)
	}
}

// renewRemotely runs "sealmq renew" with a copy of the CA directory, and then copies the operator's certificate to its
// identity, as the documentation says.
func (t *turn) renewRemotely(names ...string) bool {
	caDir, machine := tree.CADir(t.world.Dir), t.scratchPath("ca-machine")
	defer files.RemoveAll(machine)
	if !t.must("copying the CAs", copyTree(caDir, tree.CADir(machine))) || !t.renew(tree.CADir(machine), names...) ||
		!t.must("copying the CAs back", copyTree(tree.CADir(machine), caDir)) {
		return false
	}
	all, _ := ca.Certificates(caDir)
	for _, c := range all {
		if c.Name.Role == pki.Human && c.Behind && !t.must("copying a certificate", c.AsRenewal().Write(caDir)) {
			return false
		}
	}
	return true
}

// copyTree copies the files below one directory to another, and replaces those that exist.
func copyTree(from, to string) error {
	return files.WalkDir(from, func(path string, entry fs.DirEntry, err error) error {
		target := to + path[len(from):]
		if err != nil {
			return err
		} else if entry.IsDir() {
			return files.MkdirAll(target, 0o700)
		}
		content, err := files.ReadFile(path)
		if err != nil {
			return err
		}
		return durable.Replace(target, content)
	})
}

// expectServed requires that all certificates that the node presents were issued since the given time. A node looks
// for them once a minute, and when it starts.
func (t *turn) expectServed(n *world.Node, since time.Time, remote bool) {
	localRenewals := t.operator.localRenewals
	t.expect("renewing the certificates of "+n.Name, unlessGone(n, func(ctx context.Context) error {
		served, err := t.servedBy(ctx, n)
		if err != nil {
			return err
		}
		if served.Issued.Before(since) {
			return fmt.Errorf("it serves a certificate of %v", served.Issued)
		}
		info, err := t.nodeStatus(ctx, n)
		if err != nil {
			return err
		}
		for _, c := range info.Info.Certificates {
			if !c.Authority && c.UntilMillis < served.Until.Add(-time.Hour).UnixMilli() {
				return fmt.Errorf("its %s certificate expires at %v", c.Kind, time.UnixMilli(c.UntilMillis))
			}
		}
		if t.world.Count(nodeRenewed); remote && localRenewals == t.operator.localRenewals {
			t.world.Count(nodeFetched)
		}
		return nil
	}))
}

// servedBy returns the certificate that a node presents on its client port, even if it has expired.
func (t *turn) servedBy(ctx context.Context, n *world.Node) (*pki.Certificate, error) {
	signer, err := pki.Signer(tree.CADir(t.world.Dir))
	if err != nil {
		return nil, err
	}
	raw, err := network.Dial(ctx, n.Options().Client.Address)
	if err != nil {
		return nil, err
	}
	defer raw.Close()
	conn := tls.Client(raw, signer.ClientAnyDate(func(pki.Holder) error { return nil }, wire.RenewalALPN))
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	return pki.PeerCertificate(conn.ConnectionState())
}

// nodeStatus returns the status of a node that has answered for itself.
func (t *turn) nodeStatus(ctx context.Context, n *world.Node) (*admin.NodeStatus, error) {
	status, err := t.admin().Status(ctx)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(status.Nodes, func(s admin.NodeStatus) bool { return s.Node == n.Name && s.Info != nil })
	if i < 0 {
		return nil, fmt.Errorf("%s has not answered", n.Name)
	}
	return &status.Nodes[i], nil
}

// checkPresented restarts a service, and requires that the nodes see it connect with a certificate that was issued
// since the given time.
func (t *turn) checkPresented(s *service, since time.Time) {
	s.restart(nil)
	if t.repeat("looking for the new certificate of "+s.name, func(ctx context.Context) error {
		if _, err := s.client().ShowMailbox(ctx, t.anyMailbox().name); err != nil {
			return err
		}
		all, err := t.admin().Principals(ctx, s.name)
		if err != nil {
			return err
		}
		if p := all.ByName[s.name]; p == nil || !slices.ContainsFunc(p.Certificates,
			func(c admin.PrincipalCertificate) bool { return c.Connections > 0 && !c.Issued.Before(since) }) {
			return errors.New("no connection uses it")
		}
		return nil
	}) {
		t.world.Count(serviceRenewed)
	}
}

// replaceCAs performs the next step of "Replace the CAs" in docs/operating/keys.md, so that other operations
// and faults happen between the steps.
func (t *turn) replaceCAs() {
	caDir := tree.CADir(t.world.Dir)
	all, err := pki.AuthoritiesIn(caDir, pki.Client)
	switch {
	case !t.must("reading the CAs", err):
	case len(all) == 1:
		t.changeCAs("authority new", func() error { return ca.AddAuthorities(caDir) })
	case slices.ContainsFunc(all, func(a pki.AuthorityInfo) bool { return a.State == pki.Next }):
		if t.awaitTrusted(2) {
			t.changeCAs("authority switch", func() error { return ca.SwitchAuthorities(caDir) })
			t.renewAll()
		}
	default:
		t.retireCAs()
	}
}

// renewAll renews all certificates of a former CA in the files of their holders. A blocked one would be left out.
func (t *turn) renewAll() bool {
	return (!t.operator.access.blocked || t.allowGuest()) && t.renew(tree.CADir(t.world.Dir)) &&
		t.must("deploying the credentials", t.world.DeployAll())
}

// retireCAs is "sealmq authority finish". Afterwards the nodes must trust only the new CAs.
func (t *turn) retireCAs() {
	ca := tree.CADir(t.world.Dir)
	release, ok := t.world.Exclude(t.ctx, fileFaults)
	if !ok {
		return
	}
	ok = t.renewAll() && t.repeat("authority finish", func(ctx context.Context) error {
		defer t.holdPower()()
		t.reloadNodes()
		finish := t.renewal(ca)
		finish.Force = true // The renewal has replaced the files of all services, including those that are idle.
		return finish.RetireAuthorities(ctx)
	})
	if release(); ok && t.awaitTrusted(1) {
		t.world.Count(casReplaced)
	}
}

// fileFaults are the faults that can lose a file which the operator copies to a node.
const fileFaults = world.Outages | world.Disks | world.DataLoss

// changeCAs runs a step that changes the CAs and copies their certificates to all hosts.
func (t *turn) changeCAs(step string, run func() error) {
	if release, ok := t.world.Exclude(t.ctx, fileFaults); ok {
		defer release()
		defer t.holdPower()()
		t.fleet.caSteps.Add(1)
		t.must(step, errors.Join(run(), t.world.DeployAll()))
	}
}

// reloadNodes is SIGHUP for all running nodes. It saves the minute that they would take to notice changed files.
func (t *turn) reloadNodes() {
	for _, n := range t.world.Nodes() {
		if b := n.Broker(); b != nil {
			if err := b.Reload(); err != nil {
				t.world.Logf("operator: reloading the certificates of %s: %v", n.Name, err)
			}
		}
	}
}

// awaitTrusted waits until each node trusts exactly the CAs of the CA directory, which must have count of each kind.
func (t *turn) awaitTrusted(count int) bool {
	var want []pki.Life
	for _, kind := range caKinds {
		lives, err := pki.LivesIn(pki.CertFile(tree.CADir(t.world.Dir), kind))
		if err == nil && len(lives) != count {
			err = fmt.Errorf("there are %d %s CAs instead of %d", len(lives), kind, count)
		}
		if !t.must("reading the CAs", err) {
			return false
		}
		want = append(want, lives...)
	}
	for _, n := range t.world.Nodes() {
		if !t.repeat("waiting until "+n.Name+" has loaded the CAs", unlessGone(n, func(ctx context.Context) error {
			t.reloadNodes()
			status, err := t.nodeStatus(ctx, n)
			if err != nil {
				return err
			}
			var trusted []pki.Life
			for _, c := range status.Info.Certificates {
				if c.Authority {
					trusted = append(trusted, pki.Life(c))
				}
			}
			if len(trusted) != len(want) ||
				slices.ContainsFunc(want, func(l pki.Life) bool { return !slices.Contains(trusted, l) }) {
				return fmt.Errorf("it trusts %v instead of %v", trusted, want)
			}
			return nil
		})) {
			return false
		}
	}
	return true
}
