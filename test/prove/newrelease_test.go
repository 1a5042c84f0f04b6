package prove

import (
	"bytes"
	"crypto/rand"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
)

var recorded = flag.String("release", "", "commit that is released: its build makes data for "+releasedData)

const (
	smallestJournal = "segment = \"64KiB\"\ngrace = \"1s\"\nmax = \"256KiB\"\n"
	// With smallBodies, a body in pieces takes little room in the repository.
	smallBodies = "[limits]\nbody = \"32KiB\"\n"
	// After aWeekLater, mailboxes have other keys, and nodes have relocated their bodies.
	aWeekLater = 8 * 24 * time.Hour
	// The oldest messages are stored aMonthBefore the others, which is longer than the default TTL.
	aMonthBefore = 29 * 24 * time.Hour
	// putOffFor is how long one message is delayed. After shortlyAfter it is there, and ids of sends are still
	// remembered.
	putOffFor, shortlyAfter = "1m", 2 * time.Minute
	// failures is the number of failures after which a message is dead.
	failures = 20
	// mostArchiveBytes is the size that no file of the repository exceeds.
	mostArchiveBytes = 1_000_000
)

// asked lists the commands whose answers a release must give for ever. It takes the handle of a leased message,
// and the signer of the backups.
const asked = `--as billing recv billing.later --wait 30s
id ls
grant ls
mailbox ls
--as billing trust ls
--as shop trust ls
--as shop send billing.orders fifth --dedup-key five
--as billing ack %s
--as billing recv billing.orders --max 100 --wait 30s
--as billing mailbox show billing.long
--as billing scheduled ls billing.long
--as billing recv billing.long --max 100 --wait 30s
--as billing dead ls billing.dead
--as billing dead show billing.dead 1
--as billing dead requeue billing.dead --all
--as billing recv billing.dead --max 100 --wait 30s
--as billing recv billing.large --wait 30s
--as billing recv billing.large --wait 30s
--as billing recv billing.large --wait 30s
--as billing recv billing.signed --max 100 --wait 30s
--as lab recv lab.results --wait 30s
--as lab recv lab.results.eu --wait 30s
--as lab recv lab.copy --wait 30s
block ls
erasure verify $TREE/erased.pem
audit ls --act grant_add
audit ls --act block
audit ls --act mailbox_erase
audit verify $TREE/audit.jsonl
backup ls --from $TREE/backups --signer %[2]s
backup verify --all --from $TREE/backups --signer %[2]s --expect 2
backup drill --from $TREE/backups --signer %[2]s --expect 2 --key $TREE/ann.key --ca $TREE/ca
mailbox ls
--as billing unpack $TREE/export.zst
--as billing import $TREE/export.zst
--as billing dead requeue billing.moved --all
--as billing recv billing.moved --max 100 --wait 30s`

// TestNewRelease makes the data for TestReleasedData: a small cluster that has run for five weeks and has a message of
// each kind, with backups, an export and an audit log, and what commands answer about it.
func TestNewRelease(t *testing.T) {
	if *recorded == "" {
		t.Skip("not asked for with -release")
	}
	begin := time.Now()
	setClock(t, begin.Add(-aMonthBefore))
	c := startSmallCluster(t)
	c.commands("id new billing", "id new shop", "grant add billing manage billing.>", "grant add shop send billing.*",
		"--as billing mailbox create billing.long --set ttl=400d --set dedup-window=7d --set max-messages=50",
		"--as shop send billing.long old", "--as shop send billing.long due --delay 35d",
		"--as shop send billing.long next-year --delay 390d")
	must(t, c.Stop(t.Context()))

	setClock(t, time.Now()) // the client in this process has the real clock
	c.start()
	large := filepath.Join(t.TempDir(), "large")
	must(t, os.WriteFile(large, []byte(strings.Repeat("a large body ", 1000)), 0o600))
	c.commands("--as billing mailbox create billing.orders billing.later billing.dead billing.empty",
		"--as shop send billing.orders first", "--as shop send billing.orders -f /dev/null",
		"--as shop send billing.orders --content-type text/plain -f "+large, "--as shop send billing.dead dead")
	c.commands("--as shop send billing.empty acknowledged", "--as billing recv billing.empty") // which pins the sender
	billing := c.connect("billing")
	for range failures {
		messages, err := billing.Receive(t.Context(), "billing.dead", client.Wait(readyWithin))
		must(t, err)
		must(t, messages[0].Nack(t.Context(), client.Fail(1), client.Delay(0)))
	}
	must(t, billing.Close())
	c.storeEveryForm()
	must(t, c.Stop(t.Context()))

	setClock(t, begin.Add(aWeekLater))
	journal := filepath.Join(c.Nodes[0].Dir, "data")
	oldest := fileOf(journal, "journal/*.seg oldest")
	c.start()
	for until := time.Now().Add(5 * readyWithin); fileOf(journal, "journal/*.seg oldest") == oldest; {
		if time.Now().After(until) {
			t.Fatal("the node relocates nothing")
		}
		time.Sleep(100 * time.Millisecond)
	}
	signer := c.administer()
	leased := c.lease("billing", "billing.orders --lease 12h") // this receive also publishes new keys
	c.commands("--as billing nack "+c.lease("billing", "billing.orders"), "--as shop send billing.orders fourth",
		"--as shop send billing.later later", "--as shop send billing.orders fifth --dedup-key five")
	c.command("--as billing nack --delay " + putOffFor + " " + c.lease("billing", "billing.later"))
	c.saveRelease("", time.Now().Add(aWeekLater), fmt.Sprintf(asked, leased, signer))
}

// startSmallCluster starts one node of the new release, whose files take little room. The flags are for init.
func startSmallCluster(t *testing.T, flags ...string) *cluster {
	binary := buildWithClock(t, sourceOf(t, *recorded), webProgram)
	dir := filepath.Join(t.TempDir(), "cluster")
	initialize(t, binary, dir, 1, flags...)
	c := openCluster(t, binary, dir)
	c.configureSmallNode()
	c.start()
	return c
}

func (c *cluster) configureSmallNode() {
	c.configure(c.Nodes[0], smallestJournal)
	file := c.Nodes[0].ConfigFile()
	must(c.t, os.WriteFile(file, bytes.Replace(read(file), []byte("[limits]\n"), []byte(smallBodies), 1), 0o600))
}

// saveRelease stops the cluster, whose time is now, and writes its archive and its answers to the lines of commands.
// The names of both files begin with a prefix.
func (c *cluster) saveRelease(prefix string, now time.Time, commands string) {
	t := c.t
	must(t, c.Stop(t.Context()))
	to := filepath.Join(releasedData, *recorded)
	must(t, os.MkdirAll(to, 0o777))
	archive := filepath.Join(to, prefix+clusterFile)
	c.moveToArchive(archive)
	day := now.Add(shortlyAfter).UTC().Truncate(time.Second)
	text := day.Format(time.RFC3339) + "\n"
	for _, a := range openPast(t, c.Binary, archive, day).ask(strings.Split(commands, "\n")) {
		text += fmt.Sprintf("\n%s%s\n%s", prompt, a.command, a)
	}
	must(t, os.WriteFile(filepath.Join(to, prefix+answersFile), []byte(text), 0o666))
}

// moveToArchive packs a cluster that does not run. It deletes the directory, so that no answer depends on files outside
// the archive.
func (c *cluster) moveToArchive(archive string) {
	pack := exec.Command("tar", "-czf", archive, "--owner=0", "--group=0", "--exclude=log", "-C", c.Dir, ".")
	if out, err := pack.CombinedOutput(); err != nil {
		c.t.Fatalf("packing: %v %s", err, out)
	}
	if size := len(read(archive)); size > mostArchiveBytes {
		c.t.Errorf("%s has %d bytes, which is too much for the repository", archive, size)
	}
	must(c.t, os.RemoveAll(c.Dir))
}

// storeEveryForm stores large, compressed, signed, shared and dead messages, and exports and deletes a mailbox.
func (c *cluster) storeEveryForm() {
	plain, mixed := filepath.Join(c.t.TempDir(), "plain"), filepath.Join(c.t.TempDir(), "mixed")
	must(c.t, os.WriteFile(plain, bytes.Repeat([]byte("in pieces "), 3500), 0o600))
	random := make([]byte, 5_000)
	rand.Read(random)
	must(c.t, os.WriteFile(mixed, append(random, read(plain)...), 0o600))
	c.commands("id new lab", "grant add lab manage lab.>", "grant add shop send lab.> --rate 100/s --bytes 1GiB/d",
		"--as billing mailbox create billing.large billing.moved --set opens=all",
		"--as billing mailbox create billing.signed --signed --set keys=local",
		"--as lab mailbox create lab.results lab.results.eu --set opens=shared", "--as lab mailbox create lab.copy",
		"--as shop send billing.large -f "+plain,
		"--as shop send billing.large --compress "+strings.Repeat("compressed", 1000),
		"--as shop send billing.large --compress -f "+mixed, "--as shop send billing.signed signed -H colour=red",
		"--as shop send lab.results,lab.results.eu,lab.copy "+strings.Repeat("shared", 1000),
		"--as shop send billing.dead verdict", "--as shop send billing.moved dead",
		"--as shop send billing.moved --compress -f "+plain, "--as shop send billing.moved later --delay 10d")
	c.commands("--as billing nack --final "+c.lease("billing", "billing.dead"),
		"--as billing nack --final "+c.lease("billing", "billing.moved"),
		"--as billing export billing.moved --to $TREE/export.zst", "--as billing mailbox rm billing.moved --yes")
}

// administer erases a mailbox, blocks a service, replaces an identity key and the data keys, makes two backups and
// exports the audit log. It returns the signer of the backups.
func (c *cluster) administer() (signer string) {
	c.commands("--as billing mailbox create billing.erased", "--as shop send billing.erased erased",
		"mailbox erase billing.erased --confirm billing.erased --wait --out $TREE/erased.pem",
		"backup key new $TREE/ann.key", "backup key new $TREE/bob.key")
	status := c.command("backup init --every off --to $TREE/backups --recipient $TREE/ann.key.pub " +
		"--recipient $TREE/bob.key.pub")
	c.commands("backup create", "id new former", "block former", "--as lab id rekey --yes", "key rotate --wait",
		"--as shop send billing.signed second", "backup create")
	log, err := exec.Command(c.Binary, "--context", c.context, "audit", "export").Output()
	must(c.t, err)
	must(c.t, os.WriteFile(filepath.Join(c.Dir, "audit.jsonl"), log, 0o600))
	return field(status[0], "signer")
}

// lease receives a message without acknowledging it, and returns its handle.
func (c *cluster) lease(as, arguments string) (handle string) {
	c.t.Helper()
	return field(c.command("--as " + as + " recv --ack=false --wait 30s " + arguments)[0], "handle")
}

func (c *cluster) commands(lines ...string) {
	c.t.Helper()
	for _, line := range lines {
		c.command(line)
	}
}

// initialize makes a cluster with a given build, as its users do.
func initialize(t *testing.T, binary, dir string, nodes int, flags ...string) {
	t.Helper()
	init := exec.Command(binary, "init", "--out", dir, "--nodes", strconv.Itoa(nodes), "--port", "0")
	init.Args = append(init.Args, flags...)
	if out, err := init.CombinedOutput(); err != nil {
		t.Fatalf("init: %v %s", err, out)
	}
}
