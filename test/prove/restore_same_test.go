package prove

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/test/harness"
)

// beforeKit is all that the kit knows of. Most of it is taken back later.
const beforeKit = `id new ann
id new ex
id new gone
id new moved
grant add ann manage,send ann.>
grant add ex manage news.ex
grant add ex manage news.late
--as gone mailbox ls
--as moved mailbox ls
issuer new web --people --out $TREE/web --url http://localhost:7490
backup key new $TREE/a.key
backup key new $TREE/b.key
backup init --every off --to $TREE/off --recipient $TREE/a.key.pub --recipient $TREE/b.key.pub`

// afterKit uses every feature that stores something.
const afterKit = `id new sam
id new sub
id new eve
id new jane
id rekey moved --yes
--as moved mailbox ls
--as eve mailbox ls
grant add sam send > --rate 1000/s
grant add sam manage sam.>
grant add sub manage news.sub
grant add jane send ann.plain
grant add moved send ann.plain
org title patients.* {self} --lifetime 200d
--as ex mailbox create news.ex news.late
--as sub mailbox create news.sub
--as ann mailbox create ann.plain ann.erased ann.late ann.paused
--as ann mailbox create ann.box --set ttl=100d --set keep=30d --set opens=all --set receipts=signed --set audit=access
--as ann mailbox create ann.strict --set order=strict --set keys-last=ttl --set ttl=60d --set max-messages=9
--as sam mailbox create sam.proofs --set opens=receipts
--as ann mailbox label ann.box team=hr
--as ann mailbox set ann.paused pause=send
--as jane send ann.plain from-jane
--as sam send ann.box kept --receipt-to sam.proofs
--as ann recv ann.box
--as sam send ann.box first --order-key k --dedup-key once
--as sam send ann.box second --order-key k --compress
--as sam send ann.box urgent --priority high
--as sam send ann.box later --delay 20d
--as sam send ann.box -f $TREE/large
--as sam send ann.strict dies
--as sam send ann.strict held
--as sam publish news.* shared
org withdraw ex news.ex
org withdraw gone
metadata erase jane --confirm jane
mailbox erase ann.erased --confirm ann.erased
quota set ann 1GiB
address add sam 127.0.0.0/8
account add viewer --role viewer
account add leaver --role viewer
cluster set repair-after=2h move-rate=7MiB
backup schedule --rate 50MiB
renew`

// afterBackup reaches the destination only through the ledger.
const afterBackup = `block eve
org withdraw ex news.late
address add sub 127.0.0.1
account rm leaver
mailbox erase ann.paused --confirm ann.paused
--as ann mailbox set ann.late audit=access`

// A cluster gets its kit on its first day. More than a year later, it grows, uses every feature, and is lost. The
// restored cluster has the same listings, and runs for another year with routine renewals.
func TestRestoreReturnsTheSameCluster(t *testing.T) {
	binary := buildWithClock(t, "../..", webProgram)
	today := time.Now()
	setClock(t, today)
	old := startWithKit(t, binary)
	for range 2 {
		old.skipDays(&today, 190)
		old.command("renew")
	}
	old.growToThree()
	old.script(afterKit)
	old.command("--as ann nack --final " + field(old.command("--as ann recv ann.strict --ack=false")[0], "handle"))
	grant := field(old.command("grant add eve stat ann.>")[0], "id")
	old.commands("backup create", "grant rm "+grant)
	old.script(afterBackup)
	old.awaitShippedLedger()
	before := old.listEverything(old.context)
	old.Close()
	must(t, os.RemoveAll(tree.CADir(old.Dir)))

	dir := filepath.Join(t.TempDir(), "restored")
	result := old.script("backup restore --yes --out " + dir + fromKit)
	restored := openCluster(t, binary, dir)
	restored.start()
	restored.commands("backup open --yes", "clock confirm", "renew")
	if listed := fmt.Sprint(restored.command("org ls")); strings.Contains(listed, "name:sub") {
		t.Errorf("the register has taken a node's word: %s", listed)
	}
	restored.commands("org adopt --yes", "renew", "backup init --every off --to "+filepath.Join(old.Dir, "off"))
	restored.awaitShippedLedger()
	compareListings(t, before, restored.listEverything(old.context), valuesOf(result, "differences", "name"))

	must(t, os.Mkdir(filepath.Join(dir, "web"), 0o700))
	must(t, os.Link(filepath.Join(tree.CADir(dir), "web.key"), filepath.Join(dir, "web", "web.key")))
	must(t, os.Link(old.seedFile("pat"), restored.seedFile("pat")))
	restored.script("issuer new web2 --people --out $TREE/web --url http://localhost:7490")
	restored.signIn("pat")

	// The services keep their old directory, and fetch their renewals in the last 60 days of their certificates.
	for _, days := range []int{165, 165, 55} {
		restored.skipDays(&today, days)
		restored.command("renew")
		checkMailFlows(old)
	}
	if listed := fmt.Sprint(restored.command("org ls")); strings.Contains(listed, "name:gone") {
		t.Errorf("a withdrawn name is back: %s", listed)
	}
}

const fromKit = " --kit $TREE/kit --passphrase-file $TREE/pass --key $TREE/a.key"

// startWithKit starts a node, and creates a kit after one that lacks keys.
func startWithKit(t *testing.T, binary string) *cluster {
	dir := filepath.Join(t.TempDir(), "cluster")
	in := func(name string) string { return filepath.Join(dir, name) }
	initialize(t, binary, dir, 1, "--groups", "2")
	must(t, os.WriteFile(in("pass"), []byte("a passphrase for tests"), 0o600))
	must(t, os.WriteFile(in("large"), make([]byte, 1200<<10), 0o600))
	c := openCluster(t, binary, dir)
	c.start()
	c.script(beforeKit)
	c.enrolPerson("pat")
	c.command("backup create")
	lacks := func(line string, want ...string) {
		if got := valuesOf(c.script(line), "missing_keys", "name"); !slices.Equal(got, want) {
			t.Errorf("%s names the keys %v instead of %v", line, got, want)
		}
	}
	must(t, os.Rename(in("ca/org.key"), in("org.key")))
	lacks("backup kit --out $TREE/kit --passphrase-file $TREE/pass", "org.key", "web.key")
	lacks("backup drill"+fromKit, "org.key", "web.key")
	must(t, os.Rename(in("org.key"), in("ca/org.key")))
	must(t, os.WriteFile(in("ca/web.key"), []byte(strings.Repeat("0", 64)), 0o600))
	lacks("backup drill --ca $TREE/ca --key $TREE/a.key", "web.key")
	must(t, os.WriteFile(in("ca/web.key"), read(in("web/web.key")), 0o600))
	must(t, os.Remove(in("kit")))
	lacks("backup kit --out $TREE/kit --passphrase-file $TREE/pass")
	lacks("backup drill --ca $TREE/ca --key $TREE/a.key")
	return c
}

// checkMailFlows sends messages that depend on the kit's statements, on the backup's, and on withdrawals.
func checkMailFlows(services *cluster) {
	services.script(`--as sub mailbox create news.sub --ensure
--as ex mailbox create news.ex news.late --ensure
--as ann mailbox create ann.plain --ensure
--as sam publish news.* today
--as moved send ann.plain today`)
	for line, want := range map[string]int{"sub recv news.sub": 1, "ann recv ann.plain": 1, "ex recv news.*": 0} {
		if got := services.command("--as " + line); len(got) != want {
			services.t.Fatalf("%s: %v", line, got)
		}
	}
}

// script runs one command for each line, and returns the last one's documents.
func (c *cluster) script(lines string) (last []any) {
	c.t.Helper()
	for line := range strings.Lines(lines) {
		last = c.command(line)
	}
	return last
}

// awaitShippedLedger waits until the destination has the whole ledger, which the leader writes in the background.
func (c *cluster) awaitShippedLedger() {
	harness.Eventually(c.t, "the ledger", func() bool {
		return strings.Contains(fmt.Sprint(c.command("backup status")), "ledger_unshipped:0")
	})
}

// skipDays lets days pass while the nodes are stopped.
func (c *cluster) skipDays(today *time.Time, days int) {
	c.t.Helper()
	must(c.t, c.Stop(c.t.Context()))
	*today = today.AddDate(0, 0, days)
	setClock(c.t, *today)
	c.start()
	c.command("clock confirm")
}

func (c *cluster) growToThree() {
	free, err := local.Provision(local.Options{Dir: c.t.TempDir(), Nodes: 3, Unformatted: true})
	must(c.t, err)
	for _, n := range free.Nodes[1:] {
		c.command("node add --no-wait " + n.Name + "=" + n.Options.Client.Address)
		added := &local.Node{Name: n.Name, Dir: tree.NodeDir(c.Dir, n.Name), Options: c.Nodes[0].Options}
		added.Options.Node = n.Name
		added.Options.Client.Address = n.Options.Client.Address
		c.Nodes = append(c.Nodes, added)
	}
	c.start()
}

// valuesOf returns one field of each item in a list of the first document.
func valuesOf(documents []any, list, name string) (values []string) {
	items, _ := documents[0].(map[string]any)[list].([]any)
	for _, item := range items {
		values = append(values, field(item, name))
	}
	return values
}
