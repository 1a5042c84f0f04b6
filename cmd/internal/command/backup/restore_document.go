package backup

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/cmd/internal/clidoc"
	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/bundle"
	"github.com/sealmq/sealmq/manage/restore"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/storage"
)

// describeResult returns the document of a drill or a restore that began at a time.
func describeResult(kind string, r *restore.Result, began time.Time) api.Restored {
	from, got, l := r.From, r.Restored, r.From.Backup.List
	d := api.Restored{
		Kind: kind, DryRun: from.Dry, Number: l.Number, Time: api.Time(l.Time()),
		AgeS:   api.SecondsSince(l.Time(), began),
		TookMS: api.Millis(time.Since(began)), Node: from.Backup.Summary.Node, Witness: from.Backup.Summary.Witness,
		SecretsOf: from.Backup.Secrets.Number, Released: got.Released, Expired: got.Expired, LeftOut: got.Done,
		Lost: l.Lost(), Erased: append([]string{}, got.Erased...), Deleted: append([]string{}, got.Deleted...),
		Mailboxes: []api.RestoredMailbox{}, Setup: restore.SetupOf(from.Backup.Summary.Setup),
		Rights:  api.Rights{Grants: clidoc.StoredGrantsOf(got.Grants), Blocks: []api.BlockItem{}},
		Removed: clidoc.StoredGrantsOf(got.Removed), Groups: from.MailGroups(), BackupGroups: from.BackupGroups(),
		Erasures: clidoc.ErasedOf(got.Erasures), Destination: r.Destination, Signer: from.Backup.Series.Signer.String(),
		Inexact: from.Backup.Exactness().Reason(), Omitted: restore.DescribeEntries(from.Omit),
	}
	d.Changes = api.Changes{
		Differences: api.RestoreDifferences, Recorded: got.Recorded, FormerNodes: r.FormerNodes,
	}
	for _, g := range l.OlderGroups() {
		d.OlderGroups = append(d.OlderGroups, api.OlderGroup{Group: g.Group, Time: api.Time(g.Time)})
	}
	d.MissingKeys = r.MissingKeys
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

// describeRestore is describeResult for a restore that has created a cluster.
func describeRestore(r *restore.Result, began time.Time, hasOperatorListener bool) api.Restored {
	d := describeResult("BackupRestore", r, began)
	d.Cluster = new(clidoc.InitOf(r.Cluster, tree.ContextFile(r.Cluster.Dir)))
	adviseOnRemoteNodes(d.Cluster)
	d.Setup.NotCarried = slices.DeleteFunc(d.Setup.NotCarried, func(u api.Unfinished) bool {
		return u.Name == "operator.listen" && hasOperatorListener
	})
	d.ClusterSettings = clusterSettings(r.Restored.Layout)
	d.Dropped = api.StatementsOf(r.Dropped...).Items
	d.Unconfirmed = r.Unconfirmed
	return d
}

// adviseOnRemoteNodes adds the commands that install the nodes which are not on loopback. The first node has the data.
func adviseOnRemoteNodes(d *api.Init) {
	bundles := "sealmq --context " + shell.Quote(d.Context) + " node bundle"
	for i := range d.Nodes {
		n := &d.Nodes[i]
		host, _, _ := net.SplitHostPort(n.Peer)
		if host == "localhost" || net.ParseIP(host).IsLoopback() {
			continue
		}
		d.First = cmp.Or(d.First, bundles) + " " + n.Node
		install := "ssh " + shell.Quote("root@"+host) + " sealmq node install -"
		if i == 0 {
			n.Install = bundles + " " + n.Node + " --with-data | " + install
		} else {
			n.Install = install + " <" + shell.Quote(bundle.Path(d.Data, n.Node))
		}
	}
}

// clusterSettings returns the settings of a layout as "sealmq cluster set" takes them. l may be nil.
func clusterSettings(l *storage.Layout) []string {
	if l == nil {
		return nil
	}
	repair, rate := "off", "off"
	if l.RepairAfter > 0 {
		repair = l.RepairAfter.String()
	}
	if l.MoveRate > 0 {
		rate = fmt.Sprintf("%dKiB", l.MoveRate>>10)
	}
	return []string{fmt.Sprint("copies=", l.Copies), "repair-after=" + repair, "move-rate=" + rate}
}
