package sqs_test

import (
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/restore"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/rekey"
	"github.com/sealmq/sealmq/manage/restore/rebuild"
	"github.com/sealmq/sealmq/manage/tree"
)

// Attributes, tags, deduplication, the order of a group and redrive outlast each event, and no sidecar is restarted.
func TestFailoverRekeyAndRestore(t *testing.T) {
	inWorldWith(t, clienttest.Options{Nodes: 3}, func(t *testing.T, w *world) {
		dead, producer := w.create("dead.fifo", "FifoQueue", "true"), w.sidecar("producer")
		url := w.create("jobs.fifo", "FifoQueue", "true", "ContentBasedDeduplication", "true",
			"RedrivePolicy", redriveTo("dead.fifo", "2"), "VisibilityTimeout", "600")
		w.ok("TagQueue", with(url, "Tags", pairs("team", "a")))
		policy := w.attributes(url, "RedrivePolicy")["RedrivePolicy"]

		// begin leaves the first of two messages in flight. Both sends depend on a label.
		begin := func(group string) received {
			t.Helper()
			w.send(url, group+"1", "MessageGroupId", group)
			producer.send(url, group+"2", "MessageGroupId", group)
			return w.expect(group+"1", url)[0]
		}
		end := func(group string) {
			t.Helper()
			w.send(url, group+"1", "MessageGroupId", group)
			producer.send(url, group+"2", "MessageGroupId", group)
			producer.send(url, group+"3", "MessageGroupId", group)
			w.fail(group+"2", url)
			w.fail(group+"2", url)
			w.drain(group+"3", url)
			w.carries(w.drain(group+"2", dead)[0], "SenderId", "producer", "MessageGroupId", group)
			producer.has(url, "RedrivePolicy", policy)
			if tags, _ := w.ok("ListQueueTags", with(url))["Tags"].(obj); tags["team"] != "a" {
				t.Errorf("the tags are %v", tags)
			}
			w.ok("TagQueue", with(url, "Tags", pairs("last", group)))
		}

		first := begin("failover")
		w.cluster.Failover()
		w.expect("", url)
		w.remove(url, first)
		end("failover")

		first = begin("rekey")
		w.beginRekey()
		w.expect("", url) // it waits for the new key
		w.remove(url, first)
		end("rekey")

		first = begin("restore")
		restore := w.backUp()
		producer.send(url, "restore3", "MessageGroupId", "restore") // it is lost, so its repetition is no duplicate
		restore()
		w.fails("InvalidParameterValue", "DeleteMessage", with(url, "ReceiptHandle", first.ReceiptHandle))
		w.remove(url, w.expect("restore1", url)...)
		end("restore")
	})
}

func (w *world) check(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// beginRekey returns when the mailboxes belong to a new key. The identity's file gets that key a few seconds later.
func (w *world) beginRekey() {
	dir := tree.IdentityDir(filepath.Dir(w.cluster.Context), w.Name)
	next, err := rekey.Begin(dir, w.Name)
	w.check(err)
	_, err = rekey.HandOver(w.t.Context(), w.cluster.Client(w.Name), w.cluster.Identity(w.Name), next)
	w.check(err)
	time.Sleep(2 * time.Second) // the sidecar's cache of queues expires
	finish := time.AfterFunc(3*time.Second, func() {
		if _, err := rekey.Finish(dir, next); err != nil {
			w.t.Error(err)
		}
	})
	w.t.Cleanup(func() { finish.Stop() })
}

// backUp makes a backup. undo replaces the cluster by one node with that backup, at the address of the first node.
func (w *world) backUp() (undo func()) {
	ctx, operator, disk := w.t.Context(), w.cluster.Admin(), onSimulatedDisk{w.t}
	file, recipient, err := backup.NewKey()
	w.check(err)
	_, spare, err := backup.NewKey()
	w.check(err)
	key, err := backup.ParseKey(strings.Split(string(file), "\n")[1])
	w.check(err)
	offsite := disk.TempDir()
	setup, err := admin.New(operator).InitBackups(ctx, offsite, []string{recipient, spare})
	w.check(err)
	signer, err := backup.ParseSigner(setup.Signer)
	w.check(err)
	_, err = admin.New(operator).CreateBackup(ctx, admin.BackupOptions{})
	w.check(err)

	return func() {
		w.cluster.Kill()
		store, err := destination.Open(offsite)
		w.check(err)
		defer store.Close()
		series, err := backup.Find(ctx, store, signer)
		w.check(err)
		newest, err := series.Backup(ctx, 0, backup.Head{})
		w.check(err)
		var from restore.Restoration
		from.Backup, err = series.Open(ctx, newest, []*backup.Key{key})
		w.check(err)
		from.Ledger, err = from.Backup.Ledger(ctx, backup.Head{})
		w.check(err)
		context, err := client.LoadContext(w.cluster.Context)
		w.check(err)
		first := netip.MustParseAddrPort(context.Nodes["n1"])
		peer := netip.AddrPortFrom(first.Addr(), first.Port()+1)
		members := []broker.Member{{Node: "n1", Client: first.String(), Peer: peer.String()}}
		created, _, err := rebuild.Restore(ctx, rebuild.RestoreOptions{
			Options: local.Options{Dir: disk.TempDir(), Members: members}, From: from,
			CA: tree.CADir(filepath.Dir(w.cluster.Context)),
		})
		w.check(err)
		w.t.Cleanup(created.Close)
		created.Nodes[0].Options.JournalSegmentBytes, created.Nodes[0].Options.JournalBytes = 256<<10, 16<<20
		w.check(created.Start(ctx))
		time.Sleep(time.Second) // only an operator whose certificate is newer than the restore can open the cluster
		dir := tree.IdentityDir(filepath.Dir(w.cluster.Context), "admin")
		w.check(files.Remove(filepath.Join(dir, "client.key")))
		w.check(files.Remove(filepath.Join(dir, "client.crt")))
		w.check(ca.Issue(tree.CADir(created.Dir), dir, "admin", pki.Human, 0))
		_, err = admin.New(w.cluster.Admin()).OpenRestored(ctx)
		w.check(err)
	}
}
