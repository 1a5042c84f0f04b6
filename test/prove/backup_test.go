package prove

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/restore/rebuild"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/wire"
)

var restores = flag.Int("restores", 1, "clusters that are backed up, lost and restored")

// A cluster makes backups under load while the node that writes them and leaders are killed. Then it is lost, and is
// restored to other nodes by a command that is killed at random moments. The next round does the same to the restored
// cluster. One client stays connected through all of it: no send fails, no subscription ends, and it is told of each
// restore once. What was stored before a backup comes back in its place, unless it was acknowledged: then it never
// does.
func TestBackupsAndRestores(t *testing.T) {
	dir, binary := filepath.Join(t.TempDir(), "cluster"), build(t, "../..")
	initialize(t, binary, dir, 3)
	c := openCluster(t, binary, dir)
	c.hasten()
	c.start()
	c.commands("id new prove", "grant add prove manage prove.>",
		"--as prove mailbox create prove.a prove.b prove.stock")
	var told atomic.Int32
	services := c.context
	options := client.FromContext(services).As("prove")
	options.OnEvent = func(e client.Event) {
		if e.Kind == client.EventRestored {
			told.Add(1)
		}
	}
	service, err := client.Connect(t.Context(), options)
	must(t, err)
	var work sync.WaitGroup
	t.Cleanup(func() { service.Close(); work.Wait() })
	a := newAccount(t)
	subscribe := func(ctx context.Context, box string) {
		if err := service.Subscribe(ctx, box, a.handle, client.Concurrency(64)); ctx.Err() == nil {
			t.Errorf("the subscription to %s ends: %v", box, err)
		}
	}
	for _, box := range []string{"prove.a", "prove.b"} {
		work.Go(func() { subscribe(t.Context(), box) })
		work.Go(func() {
			for s := service.Sender(box); t.Context().Err() == nil && !t.Failed(); time.Sleep(20 * time.Millisecond) {
				a.send(s, 8)
			}
		})
	}

	stock := service.Sender("prove.stock") // nobody receives from it before a restore
	for round := range *restores {
		v := c.newVault()
		var began, ended time.Time
		for _, victim := range rand.Perm(2) { // the second backup builds on the first
			a.send(stock, 1500)
			began = time.Now()
			ended = c.backUpDespiteKill(victim == 0)
		}
		a.send(stock, 10) // which are lost
		c.lose()

		nodes := fmt.Sprintf("--port 0 --nodes %d", []int{5, 1, 3}[round/2%3])
		if round%2 == 0 {
			nodes = c.members(fmt.Sprintf("r%d-", round))
		}
		c = v.restoreDespiteKills(c, nodes)
		c.hasten()
		c.start()
		if round%2 == 1 { // other addresses
			must(t, os.WriteFile(services, read(c.context), 0o600))
		}
		admin := c.connect("admin")
		owed := a.restored(wire.SeqBase(admin.Incarnation()), began, ended)
		admin.Close()
		if int(told.Load()) != round {
			t.Errorf("the client has got into a cluster that is not open")
		}
		c.command("backup open --yes --timeout 1m")
		opened := time.Now()
		a.send(stock, 1)
		t.Logf("%d nodes owe %d messages; a send was answered %v after they opened", len(c.Nodes), owed,
			time.Since(opened).Round(time.Millisecond))

		ctx, stop := context.WithCancel(t.Context())
		work.Go(func() { subscribe(ctx, "prove.stock") })
		lost := a.arrive()
		stop()
		shown("restores", 1)
		shown("messages that they owed", owed)
		if shown("lost", len(lost)); len(lost) > 0 {
			t.Fatalf("%d bodies are lost, such as %d", len(lost), lost[0])
		}
		if int(told.Load()) != round+1 {
			t.Errorf("the client was told of %d restores, and there were %d", told.Load(), round+1)
		}
	}
	c.lose()
	a.mu.Lock()
	defer a.mu.Unlock()
	shown("acknowledged before a backup", len(a.done))
	shown("duplicated, resurrected or otherwise wrong", a.wrong)
	if len(a.done) == 0 {
		t.Error("nothing was acknowledged before a backup: this proves little")
	}
}

// hasten has nodes relocate bodies all the time, so that a backup finds them in both places and on their way.
func (c *cluster) hasten() {
	for _, n := range c.Nodes {
		c.configure(n, busyJournal)
	}
}

// lose ends a cluster for good. Its authorities and identities are left.
func (c *cluster) lose() {
	c.Close()
	for _, line := range c.logs() {
		c.t.Error(line)
	}
	must(c.t, os.RemoveAll(tree.NodeDir(c.Dir, "")))
}

// members returns the flags for nodes at the addresses of these, whose names are a prefix and a number.
func (c *cluster) members(prefix string) (flags string) {
	for i, n := range c.Nodes {
		flags += fmt.Sprintf(" --member %s%d=%s", prefix, i+1, n.Options.Client.Address)
	}
	return flags
}

// backUpDespiteKill makes a backup, and meanwhile kills the node that writes it, or else the leader of some group. It
// returns when the backup was made.
func (c *cluster) backUpDespiteKill(writer bool) (ended time.Time) {
	c.t.Helper()
	operator := c.connect("admin")
	defer operator.Close()
	ctx, cancel := context.WithTimeout(c.t.Context(), 5*patience)
	defer cancel()
	killed, share := false, rand.Float64()*0.6-0.1 // sometimes before it has written anything
	kill := func(run admin.BackupRun) {
		if killed || float64(run.Done) < share*float64(max(run.Total, 1)) {
			return
		}
		victim := run.Node
		if !writer {
			status, err := admin.New(operator).Status(ctx)
			must(c.t, err)
			victim = status.Groups[rand.N(2)*rand.N(len(status.Groups))].Leader // mostly that of the control group
		}
		if killed = victim != ""; killed {
			must(c.t, c.Kill(victim))
			shown("kills during backups", 1)
			c.start()
		}
	}
	for full := false; !killed; full = true { // a backup may be over before it is seen
		b, err := admin.New(operator).CreateBackup(ctx, admin.BackupOptions{Full: full, Rate: 4 << 20, Progress: kill})
		must(c.t, err)
		if b.Newest.Lost > 0 {
			c.t.Errorf("backup %d lacks %d bodies", b.Newest.Number, b.Newest.Lost)
		}
	}
	ended = time.Now()
	c.command("backup verify")
	return ended
}

// vault is what is kept off the site: backups, their signer, and the keys of two operators.
type vault struct{ dir, signer string }

// newVault sets backups up, without a schedule.
func (c *cluster) newVault() vault {
	dir := c.t.TempDir()
	c.commands("backup key new "+dir+"/ann.key", "backup key new "+dir+"/bob.key")
	line := fmt.Sprintf("backup init --to %s/backups --recipient %[1]s/ann.key.pub --recipient %[1]s/bob.key.pub", dir)
	help, err := exec.Command(c.Binary, "backup", "init", "--help").Output()
	if must(c.t, err); strings.Contains(string(help), "--every TIME") { // The previous release sets no schedule.
		line += " --every off"
	}
	status := c.command(line)
	return vault{dir, field(status[0], "signer")}
}

// restoring returns the command that restores the newest backup of a lost cluster, and the directory that it makes.
func (v vault) restoring(lost *cluster, nodes string) (line, out string) {
	out = filepath.Join(lost.t.TempDir(), "cluster")
	return fmt.Sprintf("backup restore --yes --from %s/backups --key %[1]s/bob.key --signer %s --expect 1 --ca %s "+
		"--out %s %s", v.dir, v.signer, tree.CADir(lost.Dir), out, nodes), out
}

// restoreKills is how often a restore is killed at most.
const restoreKills = 10

// restoreDespiteKills restores once to see how long that takes, and then again with kills within that time.
func (v vault) restoreDespiteKills(lost *cluster, nodes string) *cluster {
	t := lost.t
	t.Helper()
	line, out := v.restoring(lost, nodes)
	began := time.Now()
	lost.command(line)
	takes := time.Since(began)
	must(t, os.RemoveAll(out))
	for kills := 0; ; {
		within := 5 * patience
		if kills < restoreKills { // early at first: a restore that goes on has less to do
			within = time.Duration(float64(takes) * (float64(kills) + rand.Float64()) / restoreKills)
		}
		ctx, cancel := context.WithTimeout(t.Context(), within)
		command := exec.CommandContext(ctx, lost.Binary, strings.Fields(line)...)
		said, err := command.CombinedOutput()
		killed := ctx.Err() != nil && kills < restoreKills
		cancel()
		if err != nil && !killed {
			t.Fatalf("a restore after %d kills: %v %s", kills, err, said)
		}
		switch _, missing := os.Stat(tree.ContextFile(out)); {
		case missing != nil || rebuild.Interrupted(out) > 0:
			if kills++; !killed {
				t.Fatalf("a restore succeeds, and is not whole: %s", said)
			}
		case kills < restoreKills/2: // the machine is less busy than it was
			kills, takes = 0, takes/2
			must(t, os.RemoveAll(out))
		default:
			shown("kills of restores", kills)
			return openCluster(t, lost.Binary, out)
		}
	}
}
