//go:build unix

package prove

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/tree"
)

var reshaping = flag.Int("reshaping", 1,
	"kills during each change of the nodes; above 1, there are more groups")

// A cluster goes through 1, 3, 5, 3 and 6 nodes under load, with the commands of docs/operating/nodes.md. After each
// change, every node holds exactly its groups, with all bodies. No mailbox does anything that it may not do, and a
// backlog from before the first change arrives after the last. Without kills, no request fails.
func TestNodesChange(t *testing.T) {
	present, groups := build(t, "../.."), 2
	if *reshaping > 1 {
		groups = 4
	}
	t.Run("new", func(t *testing.T) {
		t.Parallel()
		newFleet(t, present, 1, groups, *reshaping).reshape()
	})
	t.Run("upgraded", func(t *testing.T) {
		t.Parallel()
		f := newFleet(t, buildPrevious(t), 3, groups, 0)
		f.Binary = present
		for _, n := range f.Nodes {
			f.shutDown([]string{n.Name})
			f.start()
		}
		f.command("upgrade finish --yes")
		f.reshape()
	})
}

// fleet is a cluster whose nodes change.
type fleet struct {
	*cluster
	operator *admin.Client
	rng      *rand.Rand
	kills    int // during each change
	killed   int
	backlog  []string // mailboxes
}

// backlogEach is the number of messages that wait in each of several mailboxes.
const backlogEach = 40

func newFleet(t *testing.T, binary string, nodes, groups, kills int) *fleet {
	dir := filepath.Join(t.TempDir(), "cluster")
	init := exec.Command(binary, "init", "--out", dir, "--port", "0", "--nodes", strconv.Itoa(nodes),
		"--groups", strconv.Itoa(groups))
	if out, err := init.CombinedOutput(); err != nil {
		t.Fatalf("init: %v %s", err, out)
	}
	f := &fleet{cluster: openCluster(t, binary, dir), kills: kills}
	f.rng = rand.New(rand.NewPCG(uint64(time.Now().UnixNano()), 0))
	for _, n := range f.Nodes {
		f.configure(n, patientJournal)
	}
	f.start()
	f.commands("id new prove", "grant add prove manage prove.>")
	f.operator = admin.New(f.connect("admin"))
	c := f.connect("prove")
	for covered := map[uint16]bool{}; len(covered) < groups; {
		box := fmt.Sprint("prove.backlog.", len(f.backlog))
		m, err := c.CreateMailbox(t.Context(), box)
		must(t, err)
		covered[m.Group], f.backlog = true, append(f.backlog, box)
		for i := range backlogEach {
			_, err := c.Send(t.Context(), box, backlogBody(box, i))
			must(t, err)
		}
	}
	return f
}

func backlogBody(box string, number int) []byte {
	return []byte(strings.Repeat(fmt.Sprint(box, " ", number, " "), 1000))
}

// reshape makes all changes, and checks what the clients have seen.
func (f *fleet) reshape() {
	r := &recorder{t: f.t, pause: 200 * time.Millisecond}
	r.check(f.cluster, func() map[string]int {
		if f.kills == 0 {
			defer f.demandSuccess()()
		}
		if len(f.Nodes) == 1 {
			f.add("n2", "n3")
		}
		f.settle(3, 3)
		f.add("n4", "n5")
		f.command("cluster set copies=5 --no-wait")
		f.settle(5, 5)
		f.commands("cluster set copies=3 --no-wait", "node rm n1 --no-wait", "node rm n2 --no-wait")
		f.settle(3, 3)
		f.add("n6", "n7", "n8")
		f.settle(6, 3)
		return map[string]int{"killed": f.killed}
	})
	c := f.connect("prove")
	for _, box := range f.backlog {
		for i := 0; i < backlogEach; {
			messages, err := c.Receive(f.t.Context(), box, client.Max(backlogEach), client.Wait(readyWithin))
			if must(f.t, err); len(messages) == 0 {
				f.t.Fatalf("%s has lost its backlog from message %d on", box, i)
			}
			for _, m := range messages {
				if !slices.Equal(m.Body, backlogBody(box, i)) {
					f.t.Errorf("message %d of %s is not as it was sent", i, box)
				}
				i++
			}
		}
	}
	shown("kills while nodes changed", f.killed)
}

// demandSuccess makes requests of several kinds with a client's default settings, until stop is called. Any error fails
// the test.
func (f *fleet) demandSuccess() (stop func()) {
	t, ctx, c := f.t, f.t.Context(), f.connect("prove")
	done := make(chan struct{})
	var work sync.WaitGroup
	for _, backlog := range f.backlog {
		box := strings.Replace(backlog, "backlog", "calm", 1)
		_, err := c.CreateMailbox(ctx, box)
		must(t, err)
		turn := func() error {
			if _, err := c.Send(ctx, box, []byte("calm")); err != nil {
				return err
			}
			messages, err := c.Receive(ctx, box, client.Wait(time.Second))
			for _, m := range messages {
				err = errors.Join(err, m.Ack(ctx))
			}
			listed, listing := client.Collect(c.Mailboxes(ctx, client.MailboxFilter{Prefix: "prove.backlog."}))
			if listing == nil && len(listed) != len(f.backlog) {
				listing = fmt.Errorf("%d of %d mailboxes are listed", len(listed), len(f.backlog))
			}
			shown("requests that had to succeed while nodes changed", 2+len(messages))
			return errors.Join(err, listing)
		}
		work.Go(func() {
			for {
				select {
				case <-done:
					return
				case <-time.After(50 * time.Millisecond):
				}
				if err := turn(); err != nil {
					t.Errorf("a request has failed, although no node was killed: %v", err)
				}
			}
		})
	}
	return func() {
		close(done)
		work.Wait()
	}
}

// add adds nodes and starts them.
func (f *fleet) add(names ...string) { f.addNodes(patientJournal, names...) }

// addNodes adds and starts nodes with the given journal. It does not wait until they have their groups.
func (c *cluster) addNodes(journal string, names ...string) {
	c.t.Helper()
	for _, name := range names {
		m, err := local.FreeMember(name)
		must(c.t, err)
		c.command(fmt.Sprintf("node add %s=%s --no-wait", name, m.Client))
		o := broker.Options{Node: name}
		o.Client.Address = m.Client
		o.Operator.TLS.CA = filepath.Join(tree.NodeDir(c.Dir, name), "tls", "operator-ca.crt")
		n := local.Open(c.Dir, []broker.Options{o}).Nodes[0]
		c.configure(n, journal)
		c.Nodes = append(c.Nodes, n)
	}
	c.start()
}

// settleWithin is much longer than any change takes, even with kills.
const settleWithin = 10 * time.Minute

// settle kills nodes while the cluster carries out the changes, and then checks the result.
func (f *fleet) settle(nodes, copies int) {
	f.t.Helper()
	began, kills := time.Now(), f.kills
	for {
		l, err := f.operator.Layout(f.t.Context())
		must(f.t, err)
		f.retire(l)
		if l.Settled() && len(f.Nodes) == nodes && len(l.Groups) > 0 && f.misplaced(l, copies) == "" {
			break
		} else if time.Since(began) > settleWithin {
			f.t.Fatalf("the cluster does not reach %d nodes: %s\n%+v", nodes, f.misplaced(l, copies), l)
		}
		time.Sleep(time.Duration(f.rng.IntN(500)) * time.Millisecond)
		if kills > 0 && f.killMover(l) {
			kills--
		}
	}
	f.checkBodies()
	f.t.Logf("%d nodes with %d copies after %v", nodes, copies, time.Since(began).Round(100*time.Millisecond))
	shown("changes of the nodes", 1)
}

// killMover kills one of the nodes of a mail group that is moving, and starts it again. It reports whether there was
// such a group.
func (f *fleet) killMover(l *admin.Layout) bool {
	var involved []string
	for _, g := range l.Groups {
		if g.Group > 0 && len(g.Learners)+len(g.Leaving) > 0 {
			involved = slices.Concat(involved, g.Voters, g.Learners)
		}
	}
	if len(involved) == 0 {
		return false
	}
	name := involved[f.rng.IntN(len(involved))]
	must(f.t, f.Kill(name))
	f.killed++
	ctx, cancel := context.WithTimeout(f.t.Context(), readyWithin)
	defer cancel()
	// A leaving node may have destroyed its keys by now.
	if err := f.StartNode(ctx, name); err != nil && l.Node(name).State == admin.NodeMember {
		f.t.Fatal(err)
	}
	return true
}

// retire finishes the removal of the nodes that have left.
func (f *fleet) retire(l *admin.Layout) {
	f.Nodes = slices.DeleteFunc(slices.Clone(f.Nodes), func(n *local.Node) bool {
		listed := l.Node(n.Name)
		// A node that was killed after it had destroyed its keys cannot report that.
		if listed.State == admin.NodeWiping && !listed.Responds && f.kills > 0 {
			f.operator.ForceOutNode(f.t.Context(), n.Name) // After a refusal, the next call tries again.
		}
		if listed.State != admin.NodeRemoved {
			return false
		}
		f.command("node rm " + n.Name)
		must(f.t, f.Kill(n.Name)) // It has ended by itself, or is about to.
		f.former = append(f.former, n)
		return true
	})
}

// groupMetric matches the metrics of a replica. A node reports the number of voters for other groups too.
var groupMetric = regexp.MustCompile(`(?m)^sealmq_group_(?:\w+_index|leading|term)\{[^}]*group="(\d+)"`)

// misplaced compares the layout with the number of copies, and with the groups that each node has metrics for. It
// returns "" if all agree.
func (f *fleet) misplaced(l *admin.Layout, copies int) string {
	wanted := map[string][]string{}
	for _, g := range l.Groups {
		if g.Group > 0 && (len(g.Voters) != copies || len(g.Learners) > 0) {
			return fmt.Sprintf("group %d has %v and %v", g.Group, g.Voters, g.Learners)
		}
		for _, name := range slices.Concat(g.Voters, g.Learners) {
			wanted[name] = append(wanted[name], fmt.Sprint(g.Group))
		}
	}
	for _, n := range f.Nodes {
		response, err := f.askOperator(n, "/metrics")
		if err != nil {
			return err.Error()
		}
		page, err := io.ReadAll(response.Body)
		response.Body.Close()
		var held []string
		for _, match := range groupMetric.FindAllStringSubmatch(string(page), -1) {
			held = append(held, match[1])
		}
		if held = slices.Compact(slices.Sorted(slices.Values(held))); !slices.Equal(held, wanted[n.Name]) {
			return fmt.Sprintf("%s holds the groups %v instead of %v (%v)", n.Name, held, wanted[n.Name], err)
		}
	}
	return ""
}
