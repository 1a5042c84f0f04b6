// Package renewal renews and retires the certificates of a cluster's CAs, and uploads them to the cluster, where nodes
// and services fetch them. It also performs the last step of a CA replacement, which depends on those renewals.
//
// [Renewal.Run] opens the register of the CA directory, and completes it with the cluster's certificates and blocks. It
// then renews the chosen certificates one by one, revokes the keys that were replaced under a block, and renews the
// organisation's statements. A renewal is uploaded before it is written to its files, so that none is kept for a holder
// that the cluster has blocked. A run is sequential, and the package has no locks.
//
// The package does not depend on the command line. It reports the failures that an operator can act on as a
// [ca.Error].
package renewal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/signing"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/wire"
)

// Renewal renews or retires certificates and uploads them to the cluster. Use a new Renewal for each run.
type Renewal struct {
	CA      string        // the directory of the certificate authorities
	NewKeys bool          // also generate new private keys
	Offline bool          // only write files, and do not contact the cluster
	Retire  bool          // retire the named certificates instead of renewing them
	Life    time.Duration // lifetime of the new certificates; 0 keeps each certificate's lifetime
	Hosts   []string      // if set, these DNS names and IP addresses replace those in the certificates of one node

	Unattended *bool // if set, marks the named certificates as unattended, or removes the mark
	Force      bool  // retire the old CAs even if clients have not connected with their renewals

	Timeout time.Duration                    // limits each request to the cluster
	Say     func(format string, args ...any) // reports something that the operator should know

	// LoadContext returns the context that lists the nodes. It is called only if there is no context next to CA.
	LoadContext func() (*client.Context, error)
	// ConnectOperator returns a client that may list the mailboxes, which show rekeys elsewhere. It may be nil.
	ConnectOperator func(context.Context) (*client.Client, error)

	register *ca.Register
	signer   *ca.Organisation   // nil if the directory has none
	cluster  *clusterLink       // nil if only files are written
	surveyed *certificateSurvey // nil if the cluster was not asked, or cannot tell
	report   Report
}

func (r *Renewal) withRequestTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, r.Timeout)
}

// RetireAuthorities stops trusting the old CAs. It fails if a node or a client is known to depend on them.
func (r *Renewal) RetireAuthorities(ctx context.Context) (err error) {
	r.register = ca.OpenRegister(r.CA)
	if !r.Offline {
		if r.cluster, err = r.reachCluster(); err != nil {
			return err
		}
		defer r.cluster.close()
		if r.cluster.isReachable(ctx) {
			if r.surveyed, err = r.surveyCluster(ctx); err != nil {
				return err
			}
		}
	}
	left, err := ca.ListNotRenewed(r.register)
	if err != nil {
		return err
	}
	if len(left) > 0 {
		return &ca.Error{
			Kind:    ca.Refused,
			Message: "these certificates from the old CAs have not been renewed yet: " + strings.Join(left, ", "),
			Hint: "run sealmq renew, which also fetches the list of blocked principals. To stop renewing a " +
				"certificate: sealmq renew --retire NAME",
		}
	}
	if r.Offline {
		return ca.RetireAuthorities(r.CA)
	}
	if err := r.checkHandedOver(); err != nil {
		return err
	}
	authority, err := pki.LoadAuthority(r.CA, pki.Client)
	if err != nil {
		return err
	}
	if behind := r.cluster.findUnrenewedNodes(ctx, authority); len(behind) > 0 {
		return newRefusal("these nodes are unreachable or still use a certificate from the old CA: %s. Start them "+
			"and wait a minute. To stop trusting the old CAs without checking the nodes, add --offline",
			strings.Join(behind, ", "))
	}
	if err := r.checkHeld(); err != nil {
		return err
	}
	return ca.RetireAuthorities(r.CA)
}

// checkHandedOver returns an error if a service has a renewal here, but cannot fetch it.
func (r *Renewal) checkHandedOver() error {
	if r.surveyed == nil {
		return nil
	}
	var services []string
	for _, c := range r.register.All() {
		if err := r.checkBlockKept(c); err != nil && time.Now().Before(c.Until) {
			return err
		}
		kept, ok := r.surveyed.kept[string(c.PublicKey())]
		if !ok || c.Blocked || c.Retired {
			continue
		}
		renewed, _ := c.Current(r.CA)
		if arrived, _ := (&ca.Certificate{Certificate: kept.Certificate}).Current(r.CA); arrived || !renewed {
			continue
		}
		if c.Name.Role == pki.Service {
			services = append(services, c.Name.Principal())
		}
	}
	if len(services) > 0 {
		return &ca.Error{Kind: ca.Refused, Hint: "upload them with: sealmq renew",
			Message: "the cluster does not have the renewed certificates of: " + strings.Join(services, ", ")}
	}
	return nil
}

// Run renews the certificates that args name by principal or file, or all that are due if args is empty. The report
// lists the failures of single certificates, so they do not make Run fail.
func (r *Renewal) Run(ctx context.Context, args []string) (_ *Report, err error) {
	if _, err := files.Stat(pki.KeyFile(r.CA, pki.Client)); err != nil {
		return nil, ca.NoAuthority(r.CA, pki.Service, err)
	}
	if len(args) == 0 { // Months may pass before a key is needed, so every routine run tries them all.
		if err := ca.ProbeKeys(r.CA, ca.AnyKey); err != nil {
			return nil, err
		}
	}
	r.register = ca.OpenRegister(r.CA)
	if r.signer, err = ca.OpenOrganisation(r.CA); err != nil {
		return nil, err
	}
	if !r.Offline && !r.NewKeys {
		if r.cluster, err = r.reachCluster(); err != nil {
			return nil, err
		}
		defer r.cluster.close()
	}
	if err := r.loadSurvey(ctx, args); err != nil {
		return nil, cmp.Or(checkClock(r.register.All()), err)
	}
	wanted, err := r.chooseCertificates(args)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(r.setHosts(wanted), r.setUnattended(wanted)); err != nil {
		return nil, err
	}
	if err := checkClock(wanted); err != nil && !r.Retire {
		return nil, err
	}
	if err := cmp.Or(r.register.CopyAll(), r.signer.KeepEnforcing(r.register)); err != nil {
		return nil, err
	}
	if err := r.learnSuccessors(ctx, wanted, len(args) > 0); err != nil {
		r.report.addOutcome("signed names and titles", err)
	}
	// A service that gets the organisation's next key refuses the former key's statements, so the new ones go first.
	if r.surveyed != nil && slices.ContainsFunc(wanted, r.namesFormerOrgKey) {
		_ = r.renewStatements(ctx) // The second call reports a failure.
	}
	r.report.Selected = len(wanted)
	r.report.Items = r.renewAll(ctx, wanted, len(args) > 0)
	if r.NewKeys {
		r.revokeFormerKeys(ctx, wanted)
	}
	r.revokeAllReplaced(ctx)
	if len(args) == 0 {
		r.report.Items = append(r.report.Items, r.reportMissingCertificates()...)
	}
	if err := r.renewStatements(ctx); err != nil {
		r.report.addOutcome("signed names and titles", err)
	}
	r.reportReplaced(len(args) > 0)
	r.checkRegister(ctx, len(args) > 0)
	if len(args) == 0 { // This comes last, because it waits for the nodes that are down.
		r.report.Items = append(r.report.Items, r.reportMissingMembers(ctx)...)
	}
	return &r.report, nil
}

// namesFormerOrgKey reports whether a certificate that is in use names the predecessor of the organisation's key.
func (r *Renewal) namesFormerOrgKey(c *ca.Certificate) bool {
	had, _ := org.MembershipOf(c.X509())
	return r.signer != nil && had != nil && !c.Retired && !c.Blocked && had.Signer.Key != r.signer.Signer.Key &&
		r.signer.Signer.SpeaksFor(had.Signer.Key)
}

// renewStatements renews the organisation's statements that are due, and gives the cluster all of them. It may lack
// some, because they were signed offline or after the backup that it was restored from.
func (r *Renewal) renewStatements(ctx context.Context) error {
	if r.signer == nil || r.Retire {
		return nil
	}
	valid, _, err := r.signer.Renew(r.register)
	if r.Offline && len(valid) > 0 {
		r.Say(UploadAdvice)
	}
	if err != nil || r.surveyed == nil {
		return err
	}
	var withdrawn []admin.WithdrawnTitle
	unfit, err := PutWhatFits(ca.Encode(valid...), func(batch [][]byte) error {
		refused, err := r.putStatements(ctx, batch)
		withdrawn = append(withdrawn, refused...)
		return err
	})
	if err != nil {
		return err
	}
	past, err := r.signer.PastStatements(valid)
	if err == nil {
		_, err = r.putStatements(ctx, past)
	}
	return cmp.Or(err, ExplainWithdrawn(withdrawn), ExplainUnfit(unfit))
}

// putStatements uploads encoded statements in batches, and returns the titles that the cluster reports as withdrawn.
func (r *Renewal) putStatements(ctx context.Context, all [][]byte) (withdrawn []admin.WithdrawnTitle, err error) {
	for some := range slices.Chunk(all, wire.StatementItems) {
		m, reply := &wire.StatementPut{Statements: some}, new(wire.Done)
		m.SetListsWithdrawn()
		ctx, cancel := r.withRequestTimeout(ctx)
		err := r.cluster.call(ctx, m, reply)
		cancel()
		if err != nil {
			return nil, err
		}
		for _, t := range reply.Withdrawn(m) {
			withdrawn = append(withdrawn, admin.WithdrawnTitle{Statement: some[t.Index]})
		}
	}
	return withdrawn, nil
}

// setHosts makes the renewals of a node's certificates name r.Hosts.
func (r *Renewal) setHosts(wanted []*ca.Certificate) error {
	if len(r.Hosts) == 0 {
		return nil
	}
	for _, c := range wanted {
		if c.Name.Role != pki.Node || c.Name.ID != wanted[0].Name.ID {
			return newRefusal("%s: hosts can be set only for the certificates of one node", c.Name.Principal())
		}
		c.Certificate = c.ForHosts(r.Hosts)
	}
	return nil
}

// loadSurvey sets r.surveyed to the cluster's certificates and blocks. If the run is offline, or can do without a
// cluster that is down, it warns that the blocks are unknown instead.
func (r *Renewal) loadSurvey(ctx context.Context, args []string) (err error) {
	// An operator or a monitor can be renewed while the cluster is down. A later run uploads the certificate.
	needed := len(args) == 0 || r.Retire || slices.ContainsFunc(args, func(arg string) bool {
		if strings.HasSuffix(arg, ".crt") {
			c, err := ca.ReadCertificate(arg)
			return err == nil && !slices.Contains(manuallyCopiedRoles, c.Name.Role)
		}
		role, _, named := strings.Cut(arg, "/")
		return !named || !slices.Contains(manuallyCopiedRoles, pki.Role(role))
	})
	if r.cluster != nil && (needed || r.cluster.isReachable(ctx)) {
		r.surveyed, err = r.surveyCluster(ctx)
		if needed || !errors.Is(err, errUnreachable) {
			return err
		}
	}
	if !r.NewKeys && !r.Retire {
		r.Say("the current blocks were not fetched from the cluster: renewing a certificate that was blocked since " +
			"the last fetch restores its access")
	}
	return nil
}

// renewAll renews or retires certificates, and records each outcome in the report. It returns an item for each one that
// has succeeded, is temporary or needs confirmation. It stops if the cluster or the signing program fails.
func (r *Renewal) renewAll(ctx context.Context, wanted []*ca.Certificate, named bool) (items []Item) {
	for _, c := range wanted {
		item, err := r.renewCertificate(ctx, c, named)
		r.report.addOutcome(strings.Join(append([]string{c.Name.Principal()}, c.Files...), " "), err)
		if err == nil || item.Unconfirmed || item.Temporary {
			items = append(items, item)
		} else if errors.Is(err, errUnreachable) || signing.IsFailure(err) {
			return items // the others would fail, too
		}
	}
	r.sendRetirements(ctx)
	return items
}

// renewCertificate renews a certificate if it is due, outdated or was named, or retires it if r.Retire is set. It
// uploads the certificate even if no renewal was due, because the last one may have been made offline.
func (r *Renewal) renewCertificate(ctx context.Context, c *ca.Certificate, named bool) (item Item, err error) {
	if r.Retire {
		if err := c.Retire(r.CA); err != nil {
			return item, err
		}
	}
	item = Item{Name: c.Name.Principal(), Files: listCertificateFiles(c), Until: c.Until}
	item.Retired, item.Blocked = c.Retired, !c.Retired && r.isBlocked(c)
	if item.Retired || item.Blocked {
		if item.Blocked && r.cluster != nil && r.surveyed == nil {
			r.Say("if an operator has unblocked %s, run: sealmq renew %s", item.Name, shell.Quote(c.BlockNote(r.CA)))
		}
		return item, nil
	}
	if err := r.checkUndisputed(c, named); err != nil {
		item.Unconfirmed = true
		return item, err
	}
	current, err := c.Current(r.CA)
	if err != nil {
		return item, err
	}
	own, temporary, err := c.Lifetime(r.CA)
	if err != nil {
		return item, err
	}
	outdated := r.signer.Outdates(c)
	renew, ended := named || !current || outdated || c.Due(time.Now()), time.Now().After(c.Until)
	if temporary && !named && renew && (ended || r.Life != own) {
		item.Temporary = true
		if (!current || c.Due(time.Now())) && !c.Found && r.register.MayBeLegacy(c) {
			return item, newShortLivedError(c)
		}
		if !ended {
			r.Say("the certificate of %s is temporary and expires on %s. To extend it: sealmq renew %[1]s",
				item.Name, c.Until.UTC().Format(time.DateOnly))
		}
		return item, nil
	}
	if err := r.checkBlockKept(c); err != nil {
		item.Unconfirmed = true
		if !renew && !r.hasDueStatement(item.Name) { // Nothing is missed yet.
			r.Say("%v", err)
			return item, nil
		}
		return item, err
	}
	if doubt := r.register.Doubt(c); doubt != "" {
		if !renew && temporary {
			return item, nil
		}
		item.Unconfirmed = true
		return item, &ca.Error{Kind: ca.Unconfirmed,
			Message: fmt.Sprintf("this certificate was found only in the cluster, and %s. If you recognize it, run: "+
				"sealmq renew %s. Otherwise, add --retire to that command", doubt, shell.Quote(c.Copy))}
	}
	next := c.AsRenewal()
	// A holder takes only a renewal that expires later, and certificates count in seconds.
	if outdated || !current || r.Unattended != nil {
		time.Sleep(min(time.Until(c.Issued.Add(time.Second)), time.Second))
	}
	if renew {
		if temporary && r.Life == 0 && r.register.MayBeLegacy(c) {
			r.Say("the certificate of %s stays temporary, so only a renewal by name extends it. To change that: "+
				"sealmq renew %[1]s --lifetime 365d", item.Name)
		}
		if next, err = c.Renew(r.CA, r.NewKeys, cmp.Or(r.Life, own)); err != nil {
			return item, err
		}
	}
	return r.uploadAndWrite(ctx, c, next, item, renew)
}

// uploadAndWrite uploads next, the successor of c, unless the cluster has it or cannot take it. It then writes next to
// the certificate's files if it was renewed or one of them is outdated. It returns the updated item.
func (r *Renewal) uploadAndWrite(ctx context.Context, c *ca.Certificate, next *ca.Renewal,
	item Item, renewed bool,
) (Item, error) {
	if r.cluster != nil && r.canUpload(c) && !r.surveyed.hasRenewal(&next.Certificate) {
		ctx, cancel := r.withRequestTimeout(ctx)
		defer cancel()
		err := r.cluster.uploadCertificate(ctx, &next.Certificate, c.Issued)
		item.Blocked = errors.Is(err, errBlocked)
		if err != nil && !item.Blocked {
			return item, err
		}
		if err := c.SetBlocked(r.CA, item.Blocked); err != nil {
			return item, err
		}
		if item.Blocked {
			err := r.retireIfRevoked(ctx, c)
			item.Blocked, item.Retired, item.Files = !c.Retired, c.Retired, listCertificateFiles(c)
			return item, err
		}
	}
	item.Renewed = renewed || c.Behind
	if !item.Renewed {
		return item, nil
	}
	if err := next.Write(r.CA); err != nil {
		return item, err
	}
	item.Files, item.Until = listCertificateFiles(&next.Certificate), next.Until
	if !r.canUpload(c) && len(c.Files) == 0 {
		r.Say("%s cannot fetch this renewal from the cluster: replace its client.crt with %s", item.Name, next.Copy)
	}
	return item, nil
}

// newShortLivedError returns the error for a short-lived certificate that is due, and whose holder may rely on routine
// renewals.
func newShortLivedError(c *ca.Certificate) error {
	return &ca.Error{Kind: ca.Unconfirmed,
		Message: fmt.Sprintf("this certificate lasts for less than a year, until %s, and "+
			"may be from SealMQ 0.2.0, which would have renewed it. To keep renewing it, run once: sealmq renew %s "+
			"--lifetime 365d. To let it expire: sealmq renew --retire %[2]s", c.Until.UTC().Format(time.DateOnly),
			shell.Quote(cmp.Or(c.Copy, listCertificateFiles(c)[0])))}
}

// isBlocked reports whether a certificate is known to be blocked, so that a renewal would give the access back.
func (r *Renewal) isBlocked(c *ca.Certificate) bool {
	switch {
	case r.NewKeys:
		return false
	case r.surveyed != nil:
		return r.surveyed.isBlocked(c)
	}
	return c.Blocked
}

// checkBlockKept returns an error if the cluster does not report a block that is noted here. A renewal has a later date
// than the block, so it would give the access back on honest nodes too.
func (r *Renewal) checkBlockKept(c *ca.Certificate) error {
	if !c.Blocked || c.Retired || r.surveyed == nil || r.surveyed.isBlocked(c) {
		return nil
	}
	return &ca.Error{Kind: ca.Unconfirmed,
		Message: fmt.Sprintf("this certificate of %s was blocked, but the cluster reports no block. If an operator "+
			"has unblocked it, run: sealmq renew %s. If its key was replaced or stolen, add --retire to that "+
			"command. Otherwise end its access: sealmq block %[1]s",
			c.Name.Principal(), shell.Quote(c.BlockNote(r.CA)))}
}

// hasDueStatement reports whether the signed name or a title of a principal should be renewed, or cannot be read.
func (r *Renewal) hasDueStatement(principal string) bool {
	if r.signer == nil {
		return false
	}
	all, err := r.signer.Statements()
	return err != nil || slices.ContainsFunc(all, func(s *org.Statement) bool {
		return s.Subject == principal && s.Due(time.Now())
	})
}

// reachCluster returns a link to the nodes in the context beside the CAs, or else in the one from r.LoadContext. It
// does not connect yet.
func (r *Renewal) reachCluster() (*clusterLink, error) {
	signer, err := pki.Signer(r.CA)
	if err := ca.NoAuthority(r.CA, pki.Human, err); err != nil {
		return nil, err
	}
	c, err := client.LoadContext(tree.ContextFile(tree.OfCA(r.CA)))
	if err != nil {
		if c, err = r.LoadContext(); err != nil {
			return nil, err
		}
	}
	return newClusterLink(signer, c), nil
}

// surveyCluster asks the cluster for its certificates and blocks, and brings the register up to date.
func (r *Renewal) surveyCluster(ctx context.Context) (*certificateSurvey, error) {
	ctx, cancel := r.withRequestTimeout(ctx)
	defer cancel()
	list, err := r.cluster.listPrincipals(ctx)
	if err != nil {
		return nil, err
	}
	s := &certificateSurvey{kept: map[string]keptCertificate{}, blocks: map[string]int64{}}
	s.owners = map[string]bool{}
	for _, item := range list.Items {
		person := strings.HasPrefix(item.Principal, string(pki.Person)+"/") // People sign in, and get no renewals.
		s.blocks[item.Principal] = item.BlockedMillis
		if item.Grants+item.Mailboxes > 0 && item.BlockedMillis == 0 && !person {
			s.entitled = append(s.entitled, item.Principal)
		}
		if item.Mailboxes > 0 {
			s.owners[item.Principal] = true
		}
		if item.IssuedMillis == 0 || person {
			continue
		}
		c, err := pki.ParseCertificateDER(item.Certificate)
		if err != nil {
			err = errors.New("cannot be read")
		} else {
			if item.Connections > 0 {
				s.connected = append(s.connected, c)
			}
			if item.Kept != 0 {
				s.kept[string(c.PublicKey())] = keptCertificate{c, item.Kept, item.Held()}
			}
			if known := r.register.ForKey(c); known != nil {
				known.Blocked = known.Blocked || s.isBlocked(known)
			}
			err = r.registerReported(c, item.Kept == wire.KeptRetired)
		}
		if err != nil && item.IssuedMillis >= item.BlockedMillis {
			err = fmt.Errorf("ignored the cluster's certificate of %s: %w", item.Principal, err)
			s.refused = append(s.refused, Failure{Name: item.Principal, Err: err})
		}
	}
	s.entitled = slices.Compact(s.entitled)
	for _, c := range r.register.All() {
		if c.Retired {
			continue
		}
		if err := c.SetBlocked(r.CA, c.Blocked || s.isBlocked(c)); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// registerReported adds a certificate that the cluster has reported to the register. It tells the operator if that
// retires the certificate, because retired ones are no longer listed.
func (r *Renewal) registerReported(c *pki.Certificate, retired bool) error {
	known := r.register.ForKey(c)
	news := known == nil || !known.Retired
	err := r.register.Learn(c, retired)
	known = r.register.ForKey(c)
	if news && known != nil && known.Retired {
		r.Say("the cluster reports a certificate of %s as retired. If that is wrong, run: sealmq renew %s",
			c.Name.Principal(), shell.Quote(known.Copy))
	}
	if errors.Is(err, ca.ErrDisputed) {
		return nil // The renewal of the certificate reports it.
	}
	return err
}

// sendRetirements tells the cluster of the retired certificates that it would still warn of.
func (r *Renewal) sendRetirements(ctx context.Context) {
	if r.surveyed == nil {
		return
	}
	for _, c := range r.register.All() {
		kept, ok := r.surveyed.kept[string(c.PublicKey())]
		if !ok || !c.Retired || kept.as == wire.KeptRetired {
			continue
		}
		ctx, cancel := r.withRequestTimeout(ctx)
		err := r.cluster.retireCertificate(ctx, kept.Certificate)
		cancel()
		if err != nil {
			r.report.addOutcome(c.Name.Principal()+" "+c.Copy, err)
		}
		if errors.Is(err, errUnreachable) {
			return
		}
	}
}

// reportMissingCertificates reports the cluster's certificates that the register has rejected. It returns an item for
// each principal that has grants or mailboxes, but no certificate that is known here.
func (r *Renewal) reportMissingCertificates() (items []Item) {
	if r.surveyed == nil {
		return nil
	}
	for _, f := range r.surveyed.refused {
		r.report.addOutcome(f.Name, f.Err)
	}
	for _, name := range r.surveyed.entitled {
		if len(r.register.Of(name)) > 0 {
			continue
		}
		message := fmt.Sprintf("%s has grants or mailboxes, but no certificate in the CA directory. Copy its "+
			"client.crt or credentials file here and run: sealmq renew FILE. If it is no longer used, end its "+
			"access: sealmq block %[1]s. After a restore with --new-ca, it needs a new certificate: see "+
			"docs/reference/backups.md", name)
		if r.surveyed.owners[name] {
			r.report.addOutcome(name, &ca.Error{Kind: ca.NotFound, Message: message})
		} else { // A grant can be made before its service exists.
			r.Say("%s", message)
		}
		items = append(items, Item{Name: name, Missing: true})
	}
	return items
}

// checkClock returns an error if one of the certificates was signed in the future.
func checkClock(all []*ca.Certificate) error {
	for _, c := range all {
		if time.Until(c.Issued) > time.Minute {
			return newRefusal("the clock of this host is wrong: a certificate was issued here on %s, which is in the "+
				"future. Correct the clock",
				c.Issued.UTC().Format(time.RFC3339))
		}
	}
	return nil
}

// copied are the roles whose renewed certificates somebody has to copy, unless an upgraded cluster takes them.
var manuallyCopiedRoles = []pki.Role{pki.Human, pki.Viewer, pki.Monitor, pki.Issuing}

// listCertificateFiles returns the paths of a certificate's files, including its copy in the CA directory.
func listCertificateFiles(c *ca.Certificate) []string {
	if c.Copy == "" {
		return c.Files
	}
	return append(slices.Clone(c.Files), c.Copy)
}

// isSameFile reports whether two paths lead to the same existing file.
func isSameFile(a, b string) bool {
	one, err := files.Stat(a)
	if err != nil {
		return false
	}
	other, err := files.Stat(b)
	return err == nil && files.SameFile(one, other)
}
