package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/broker/server"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/clidoc"
	"github.com/sealmq/sealmq/cmd/internal/cliops"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/internal/nodeerr"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/provision"
	"github.com/sealmq/sealmq/manage/restore/rebuild"
	"github.com/sealmq/sealmq/manage/tree"
)

// restorer has the flags that drill and restore share.
type restorer struct {
	*cli.App
	keys, ignored []string
	ca, scratch   string
	despiteLedger bool
	omit          omitFlags
	newCA         bool
	groups        int
	hasGroups     func() bool

	opening     []*backup.Key // those of keys
	held        heldKeys      // zero without --kit and --ca
	began       time.Time
	destination string // as "backup init" would take it again
}

func newRestorer(a *cli.App, c *cobra.Command) *restorer {
	r := &restorer{App: a}
	c.Flags().StringArrayVar(&r.keys, "key", nil, "`FILE` with an operator's backup key, or - for stdin")
	c.Flags().StringVar(&r.ca, "ca", "", "`DIR` with the cluster's CAs and their keys (default: from the kit)")
	c.Flags().StringVar(&r.scratch, "scratch", "",
		"`DIR` for temporary files (default: the system's temporary directory)")
	c.Flags().BoolVar(&r.despiteLedger, "despite-ledger", false,
		"continue even if ledger entries are missing or damaged")
	c.Flags().StringArrayVar(&r.ignored, "ignore-signer", nil, "do not apply the ledger of the other signer `KEY`")
	c.Flags().IntVar(&r.groups, "groups", 0,
		"number of mail groups, a multiple of the backup's (default: as in the backup)")
	r.omit.addSelectors(c)
	r.hasGroups = func() bool { return c.Flags().Changed("groups") }
	return r
}

func (r *restorer) open(ctx context.Context, o *offsite) (from node.Restoration, err error) {
	if from.Groups = r.groups; r.hasGroups() && r.groups < 1 {
		return from, cli.FewGroups(r.groups)
	}
	r.began, r.destination = time.Now(), destination.Shown(o.from)
	if o.kit != nil && o.from == withOwnCredentials(o.kit.Destination) {
		r.destination = destination.Shown(o.kit.Destination)
	}
	if r.opening, err = readBackupKeys(r.App, r.keys); err != nil {
		return from, err
	}
	l, err := o.series.Backup(ctx, o.number, o.expect)
	if err != nil {
		return from, err
	}
	if from.Backup, err = o.series.Open(ctx, l, r.opening); err != nil {
		return from, err
	}
	if err := rebuild.CheckRestoredGroups(from); err != nil {
		return from, provision.FlagError(err, "")
	}
	ignored := make([]backup.Signer, len(r.ignored))
	for i, text := range r.ignored {
		if ignored[i], err = backup.ParseSigner(text); err != nil {
			return from, fail.Usage("--ignore-signer: %v", err)
		}
	}
	for _, other := range o.series.Others(ignored) {
		r.Out.Say("the ledger of another incarnation of the cluster is also applied. Only if that incarnation was a "+
			"rehearsal that never served clients, add --ignore-signer %s", other)
	}
	if from.Ledger, err = from.Backup.Ledger(ctx, o.expect); errors.Is(err, backup.ErrLedger) && r.despiteLedger {
		r.Out.Line("warning: " + err.Error())
		err = nil
	}
	if err != nil || !r.omit.isUsed() {
		return from, err
	}
	all, err := node.ListLedger(ctx, from.Backup, from.Ledger)
	if err != nil {
		return from, err
	}
	from.Backup.Progress.Done.Store(0) // The restore reads the same rows again.
	from.Omit, err = r.omit.chooseEntries(r.App, all)
	return from, err
}

// rehearse restores into scratch space, and prints the result as a document of that kind.
func (r *restorer) rehearse(ctx context.Context, from node.Restoration, kind string) error {
	stop := showProgress(r.App, "reading", &from.Backup.Progress)
	restored, err := rebuild.Rehearse(ctx, cmp.Or(r.scratch, os.TempDir()), from)
	if stop(); err != nil {
		return provision.FlagError(err, "scratch")
	}
	return r.Out.Document(r.describe(kind, from, restored))
}

func (r *restorer) describe(kind string, from node.Restoration, got *node.Restored) api.Restored {
	l := from.Backup.List
	d := api.Restored{
		Kind: kind, DryRun: from.Dry, Number: l.Number, Time: api.Time(l.Time()),
		AgeS:   api.SecondsSince(l.Time(), r.began),
		TookMS: api.Millis(time.Since(r.began)), Node: from.Backup.Summary.Node, Witness: from.Backup.Summary.Witness,
		SecretsOf: from.Backup.Secrets.Number, Released: got.Released, Expired: got.Expired, LeftOut: got.Done,
		Lost: l.Lost(), Erased: append([]string{}, got.Erased...), Deleted: append([]string{}, got.Deleted...),
		Mailboxes: []api.RestoredMailbox{}, Setup: cliops.SetupOf(from.Backup.Summary.Setup),
		Rights:  api.Rights{Grants: clidoc.StoredGrantsOf(got.Grants), Blocks: []api.BlockItem{}},
		Removed: clidoc.StoredGrantsOf(got.Removed), Groups: from.MailGroups(), BackupGroups: from.BackupGroups(),
		Erasures: clidoc.ErasedOf(got.Erasures), Destination: r.destination, Signer: from.Backup.Series.Signer.String(),
		Inexact: from.Backup.Series.Exactness(l).Reason(), Omitted: describeEntries(from.Omit),
	}
	for _, item := range from.Omit {
		if slices.Contains(got.Deleted, item.Mailbox) {
			r.Out.Line(fmt.Sprintf("warning: %s does not come back, because backup %d lacks its secret", item.Mailbox,
				d.SecretsOf))
		}
	}
	d.Changes = api.Changes{
		Differences: api.RestoreDifferences, Recorded: got.Recorded, FormerNodes: formerNodes(&from.Backup.Summary),
	}
	for _, g := range l.OlderGroups() {
		d.OlderGroups = append(d.OlderGroups, api.OlderGroup{Group: g.Group, Time: api.Time(g.Time)})
	}
	if r.held.files != nil {
		d.MissingKeys = r.held.reportMissing(r.App, neededKeysOf(got))
	}
	d.Addresses = clidoc.StoredAddressesOf(got.Addresses)
	d.Accounts = clidoc.StoredAccountsOf(got.People, got.Blocks, time.Now())
	for _, m := range got.Mailboxes {
		d.Mailboxes = append(d.Mailboxes, api.RestoredMailbox(m))
		d.Messages += int64(m.Ready + m.Delayed + m.Dead)
		d.Retained += int64(m.Retained)
	}
	slices.SortFunc(d.Mailboxes, func(a, b api.RestoredMailbox) int { return strings.Compare(a.Name, b.Name) })
	for _, b := range got.Blocks {
		d.Blocks = append(d.Blocks, api.BlockItem{
			Name: b.Subject, Before: api.Time(time.UnixMilli(b.BeforeMillis)), By: b.Blocker,
			At: api.Time(time.UnixMilli(b.CreatedMillis)),
		})
	}
	return d
}

const drillHelp = `Tests disaster recovery by restoring a backup (default: the newest) into a temporary
directory, which is then deleted. Every object is decrypted with one operator's key, and
all rows and bodies are checked against their digests. The command prints the recovery
point and the duration. It opens no port and writes nothing to the destination, so it
can run on a machine that has no access to the cluster.

With --kit, the drill also tests the recovery kit: its CAs must be the ones that the
nodes trusted. If this machine has a context for the cluster, the drill also compares
the kit with the running cluster and reports the result to the cluster. The exit code is
7 if the kit is outdated. The drill names each key that the kit lacks.`

func newDrill(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "drill [NUMBER] --key FILE", Short: "Test that a backup can be restored", Long: drillHelp,
		Args: cobra.MaximumNArgs(1), Annotations: map[string]string{provesKit: "yes"},
	}
	r := newRestorer(a, c)
	return readsBackups(a, c, true, r.drill)
}

func (r *restorer) drill(ctx context.Context, o *offsite) error {
	from, err := r.open(ctx, o)
	if err != nil {
		return o.report(ctx, r.App, nil, err)
	}
	if newer := newerSigner(o); newer != "" && o.ownSigner() && !o.asked {
		return o.outdatedKit(newer, newerSignerHint)
	} else if newer != "" {
		r.Out.Line("warning: " + newer)
	}
	if err := r.checkAuthorities(ctx, o, from.Backup); err != nil {
		return err
	}
	if err := r.rehearse(ctx, from, "BackupDrill"); err != nil {
		return o.report(ctx, r.App, from.Backup.List, err)
	}
	if r.ca == "" && o.kit == nil {
		r.Out.Say("a restore also needs the cluster's CAs: check your copy of them with --kit or --ca")
	} else if o.kit != nil {
		r.Out.Say(neverInKit)
		if _, err := r.nodesFor(o.kit, from.Backup); err != nil {
			r.Out.Line("warning: a restore needs --member, because " + err.Error())
		}
	}
	if !r.despiteLedger && len(from.Omit) == 0 {
		if err = o.report(ctx, r.App, from.Backup.List, nil); err == nil {
			o.reportDrill(ctx, r.App, from.Backup.List)
		}
	}
	if o.kit != nil && o.asked {
		noteKit(ctx, r.App, o.kit)
	}
	if err == nil {
		r.Out.Say("the drill passed, and changed no data or settings. Any next steps above are for a real restore only")
	}
	return err
}

const restoreHelp = `Restores a backup (default: the newest) for disaster recovery. The command creates all
files of a cluster in DIR, as "sealmq init" does for a new cluster. The number, names
and addresses of the nodes may differ from the old cluster. The first node gets the
data, and the others copy it when they start. Start the nodes, then run
"sealmq backup open".

Messages that were acknowledged after the backup are redelivered. Messages that were
sent after the backup are lost. Erasures and all losses of access stay in
effect. Use --dry-run to preview the result.

To undo an attacker's erasures or blocks, choose a backup from before them, and name their
entries of "sealmq backup ledger" with --omit. The command lists them, and prints a code
for --confirm-omit. The restored cluster audits them, and its backups omit them too.

With --kit, the destination, the signer and the keys come from the recovery kit, and the
nodes are those at the time of the backup, unless other flags override them. The head in
a kit is only a lower bound and cannot rule out a rollback of the destination. The restore
therefore requires either --expect with a recent head, or --yes.

With --groups, each mail group is divided into several, so that the cluster can grow to
more nodes. This also finishes the upgrade to this version. Afterwards, restart all
wildcard receivers of the versions that docs/reference/compatibility.md names.

Without --one-pass, nothing is written until the entire backup has been verified. To
resume an interrupted restore, run the same command again.`

func newRestore(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "restore [NUMBER] --kit FILE --key FILE --out DIR", Short: "Restore a cluster from a backup",
		Long: restoreHelp, Args: cobra.MaximumNArgs(1),
	}
	r := newRestorer(a, c)
	var tree cli.TreeFlags
	var dry, onePass bool
	tree.Add(c)
	r.omit.addConfirmation(c)
	c.Flags().BoolVar(&dry, "dry-run", false, "only list what would be restored")
	c.Flags().BoolVar(&r.newCA, "new-ca", false,
		"create new CAs if the old ones are lost; services need new certificates")
	c.Flags().BoolVar(&tree.EnforceNames, "enforce-names", false,
		"with --new-ca, make clients refuse names that the new organisation has not signed")
	c.Flags().BoolVar(&onePass, "one-pass", false,
		"verify objects during the restore instead of first, to read them only once")
	c.PreRunE = func(*cobra.Command, []string) error {
		if tree.EnforceNames && !r.newCA {
			return fail.Usage("--enforce-names requires --new-ca. With the old CAs, names stay enforced if they were")
		}
		if dry {
			return nil
		}
		if kit := c.Flag("kit").Value.String(); r.ca != "" && r.newCA || r.ca == "" && !r.newCA && kit == "" {
			return fail.Usage("pass --kit FILE, or exactly one of --ca DIR (the old cluster's ca/ directory) and " +
				"--new-ca (if that directory is lost)")
		}
		return tree.Check(c)
	}
	return readsBackups(a, c, true, func(ctx context.Context, o *offsite) error {
		if !dry {
			o.number = cmp.Or(o.number, rebuild.Interrupted(tree.Dir))
		}
		from, err := r.open(ctx, o)
		if err != nil {
			return err
		}
		if err := r.checkAuthorities(ctx, o, from.Backup); err != nil {
			return err
		}
		if from.Dry = dry; dry {
			if newer := newerSigner(o); newer != "" {
				r.Out.Line("warning: " + newer)
			}
			return r.rehearse(ctx, from, "BackupRestore")
		}
		// A kit alone always needs --yes, so that cannot also stand for this.
		if newer := newerSigner(o); newer != "" && !c.Flags().Changed("signer") && o.kit != nil {
			return o.outdatedKit(newer, newerSignerHint+"\nto restore the older backup anyway, add --signer "+
				o.series.Signer.String())
		}
		options := rebuild.RestoreOptions{Options: tree.Options, From: from, CA: r.ca}
		if o.kit != nil && !r.newCA {
			options.CAFiles = o.kit.CA
		}
		if o.kit != nil && options.Members == nil && !c.Flags().Changed("nodes") && !c.Flags().Changed("port") {
			if options.Members, err = r.nodesFor(o.kit, from.Backup); err != nil {
				return err
			}
		}
		if err := r.confirm(ctx, o, from.Backup.List); err != nil {
			return err
		}
		if err := r.omit.confirmEntries(r.App, from.Omit); err != nil {
			return err
		}
		return r.restore(ctx, options, onePass)
	})
}

func (r *restorer) nodesFor(kit *backup.Kit, b *backup.Opened) ([]broker.Member, error) {
	members, warning, err := chooseNodes(kit, &b.Summary)
	if warning != "" {
		r.Out.Line("warning: " + warning)
	}
	return members, err
}

// reconcile makes the register of a restored tree follow the backup. It returns the statements that it has removed, and
// the number of those that wait for confirmation.
func reconcile(o *rebuild.RestoreOptions, got *node.Restored) (removed []*org.Statement, waiting int, err error) {
	if err := ca.OpenRegister(tree.CADir(o.Dir)).RetireRevoked(got.RevokesTLSKey); err != nil {
		return nil, 0, err
	}
	signer, err := ca.OpenOrganisation(tree.CADir(o.Dir))
	if signer == nil {
		return nil, 0, err
	}
	point := o.From.Backup.List.Time()
	if o.From.Backup.Summary.Setup == nil { // The cluster could not store statements yet, so none is missing from it.
		point = time.Time{}
	}
	hasWithdrawal := server.MatchWithdrawn(got.Withdrawals)
	cluster := ca.ClusterState{Statements: got.Statements, Certificates: got.Certificates}
	cluster.IsWithdrawn = func(s *org.Statement) bool {
		return hasWithdrawal(s) || s.Kind == org.Name && got.RevokesIdentityKey(s.Subject, s.Key)
	}
	if removed, err = signer.Reconcile(cluster, point); err != nil {
		return nil, 0, err
	}
	current, past, err := signer.Unconfirmed()
	return removed, len(current) + len(past), err
}

func (r *restorer) restore(ctx context.Context, o rebuild.RestoreOptions, onePass bool) error {
	b := o.From.Backup
	o.Shared = true
	o.Inhabit = func(c *local.Cluster) error {
		return cmp.Or(cliops.ApplySetup(cliops.SetupOf(b.Summary.Setup), c), provision.AddAdmin(c))
	}
	var removed []*org.Statement
	var waiting int
	o.Finish = func(got *node.Restored) (err error) {
		removed, waiting, err = reconcile(&o, got)
		return cmp.Or(err, writeWebKey(tree.CADir(o.Dir), r.held.webKey))
	}
	if !onePass {
		o.Check = func() error { return b.Check(ctx) }
	}
	stop := showProgress(r.App, "verifying and restoring", &b.Progress)
	cluster, restored, err := rebuild.Restore(ctx, o)
	if stop(); err != nil {
		if rebuild.Interrupted(o.Dir) > 0 && !errors.Is(err, nodeerr.ErrExists) {
			r.Out.Say("%s is incomplete: run the same command again to resume the restore", o.Dir)
		}
		return provision.FlagError(err, "out")
	}
	if r.newCA && !o.EnforceNames {
		r.Out.Say("note: without --enforce-names, services trust the key that a node shows them first. " +
			"To change that when all of them have new certificates: sealmq org enforce --yes")
	}
	d, created := r.describe("BackupRestore", o.From, restored), clidoc.InitOf(cluster, tree.ContextFile(cluster.Dir))
	d.Cluster = &created
	d.Setup.NotCarried = slices.DeleteFunc(d.Setup.NotCarried, func(u api.Unfinished) bool {
		return u.Name == "operator.listen" && o.OperatorListener
	})
	d.ClusterSettings = clusterSettings(restored.Layout)
	d.Dropped = api.StatementsOf(removed...).Items
	d.Unconfirmed = waiting
	r.adviseOnInstalling(cluster)
	r.warnOfLostAddresses(d.FormerNodes, cluster, restored)
	return r.Out.Document(d)
}

// checkAuthorities refuses authorities, of --ca or of the kit, with which services would be locked out or a retired
// authority would be trusted again.
func (r *restorer) checkAuthorities(ctx context.Context, o *offsite, b *backup.Opened) (err error) {
	var files ca.Files
	if o.kit != nil {
		r.held.webKey = o.kit.WebKey // It does not depend on the CAs.
	}
	switch {
	case r.ca != "":
		if files, err = ca.ReadFiles(r.ca); err != nil {
			return fail.Usage("--ca %s: %v", r.ca, err)
		}
		r.held = heldKeys{r.ca, files, cmp.Or(readWebKey(r.App, r.ca), r.held.webKey)}
	case o.kit != nil && !r.newCA:
		files = o.kit.CA
		r.held = heldKeys{"the kit", files, o.kit.WebKey}
	default:
		return nil
	}
	held, err := files.Authorities(b.Series.Cluster)
	if err != nil && r.ca == "" {
		return o.uselessKit(err)
	} else if err != nil {
		return fail.Usage("--ca %s: %v", r.ca, err)
	}
	outdated := func(because string) error {
		hint := authoritiesHint
		if slices.ContainsFunc(held, func(a pki.Held) bool { return a.State != pki.Signs }) {
			hint += midwayHint
		}
		if r.ca == "" {
			return o.outdatedKit(because, hint)
		}
		return &fail.Error{Exit: fail.ExitIntegrity, Code: "authorities", Hint: hint,
			Message: fmt.Sprintf("the CAs in %s are outdated because %s", r.ca, because)}
	}
	if o.asked { // the running cluster knows better than any backup
		if now, err := askLiving(ctx, r.App); err != nil {
			r.Out.Line(fmt.Sprintf("warning: could not compare the CAs with the running cluster: %v", err))
		} else if because := trustsOthers(now, held); because != "" {
			return outdated(because)
		} else {
			return nil
		}
	}
	newest, err := r.newest(ctx, o, b)
	if err != nil {
		return err
	}
	if newest.Summary.Setup == nil {
		r.Out.Line(fmt.Sprintf("warning: cannot check that the nodes trusted these CAs, because backup %d does not "+
			"record them. Backups record the CAs only after sealmq upgrade finish", newest.List.Number))
	}
	switch match := local.CompareAuthorities(newest.Summary.Setup, livesOf(held)); {
	case match.Outdated != "":
		return outdated(match.Outdated)
	case match.Newer:
		r.Out.Say("these CAs were created after backup %d: services need certificates from these CAs",
			newest.List.Number)
	}
	return nil
}

const authoritiesHint = "if the cluster is running, create a new kit. Otherwise, use a kit or a copy of ca/ " +
	"(--ca DIR) from after the CA rotation\n" +
	"if you have neither, restore with --new-ca: every service then needs a new certificate. To keep the " +
	"organisation and its enforcement, first read docs/operating/organisation.md"

const midwayHint = "\nthese CAs were saved during a rotation and may include the new keys. To update them, see " +
	"\"The recovery kit\" in docs/operating/backups.md"

func livesOf(held []pki.Held) (lives []pki.Life) {
	for _, a := range held {
		lives = append(lives, a.Life)
	}
	return lives
}

// newest returns the newest backup that opens, and b if no later one does. Services have the certificates of the
// cluster's last day, whichever backup is restored.
func (r *restorer) newest(ctx context.Context, o *offsite, b *backup.Opened) (*backup.Opened, error) {
	l, err := o.series.Backup(ctx, 0, backup.Head{})
	if err == nil && l.Number == b.List.Number {
		return b, nil
	}
	var newest *backup.Opened
	if err == nil {
		newest, err = o.series.Open(ctx, l, r.opening)
	}
	if err == nil || errors.Is(err, backup.ErrUnread) || ctx.Err() != nil {
		return newest, err
	}
	r.Out.Line(fmt.Sprintf("warning: cannot check that the CAs are unchanged since backup %d, because the newest "+
		"backup cannot be read: %v", b.List.Number, err))
	return b, nil
}

const newerSignerHint = "the cluster has since been restored. Use the kit that was created after that restore, or " +
	"pass the newer signer with --signer if you know that it is yours\nif that restore was a rehearsal, pass the " +
	"newer signer with --ignore-signer"

// newerSigner says so if another incarnation of the cluster has a newer backup, and returns "" otherwise.
func newerSigner(o *offsite) string {
	other, newer := o.series.NewerSigner()
	if !newer {
		return ""
	}
	return fmt.Sprintf("signer %s has a newer backup, created at %s", other.Signer, api.Time(other.Time))
}

// doubtedAge is the age of a backup from which on a restore asks whether the clock is right, if it has no other to
// compare it with.
const doubtedAge = 24 * time.Hour

// confirm refuses a restore that may not be what the operator wants, unless --yes is given. It names all reasons at
// once, because one --yes accepts them all.
func (r *restorer) confirm(ctx context.Context, o *offsite, l *backup.List) error {
	compared, err := o.checkClock(ctx, l.Time())
	if err != nil {
		return err
	}
	age := human.Span(api.SecondsSince(l.Time(), time.Now()))
	var doubts, hints []string
	if newer := newerSigner(o); newer != "" {
		if doubts, hints = append(doubts, newer), append(hints, newerSignerHint); r.Yes {
			r.Out.Line("warning: " + newer)
		}
	}
	if o.lowerBound {
		doubts = append(doubts, fmt.Sprintf("backup %d, created at %s, is %s old; %s", l.Number, api.Time(l.Time()),
			age, o.rollback()))
		hints = append(hints, "compare that age with the backup schedule, or pass a recent head with --expect")
	}
	if !compared && time.Since(l.Time()) > doubtedAge {
		doubts = append(doubts, fmt.Sprintf("by this machine's clock the backup is %s old, and messages whose TTL "+
			"has passed by that clock will be deleted", age))
		hints = append(hints, "check that the clock is correct")
	}
	if len(doubts) == 0 || r.Yes {
		return nil
	}
	return fail.WithHint(fail.Usage("%s", strings.Join(doubts, "\n  ")),
		"%s\nto restore backup %d anyway, add --yes", strings.Join(hints, "\n"), l.Number)
}
