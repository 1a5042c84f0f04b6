package prove

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/tree"
)

// A released sender and a released pattern receiver keep running while three nodes become six, of which only one is in
// their context. After that, each node gives a released client complete listings, although each group is on only three.
func TestReleasedClientFollowsTheNodes(t *testing.T) {
	const mailboxes = 16
	released, present := build(t, sourceOf(t, secondRelease)), build(t, "../..")
	dir := filepath.Join(t.TempDir(), "cluster")
	out, err := exec.Command(present, "init", "--out", dir, "--nodes", "3", "--groups", "4", "--port", "0").
		CombinedOutput()
	if err != nil {
		t.Fatalf("init: %v %s", err, out)
	}
	c, program := openCluster(t, present, dir), openCluster(t, released, dir)
	c.start()
	program.context = filepath.Join(dir, "released.toml")
	must(t, os.WriteFile(program.context, read(c.context), 0o600))
	var names []string
	for i := range mailboxes {
		names = append(names, fmt.Sprint("prove.", i))
	}
	c.commands("id new prove", "grant add prove manage,send prove.>")
	program.command("--as prove mailbox create " + strings.Join(names, " "))

	input, _ := program.background("--as", "prove", "send", names[0], "-f", "-", "--delimiter", `\n`)
	_, output := program.background("--as", "prove", "recv", "prove.>", "--follow", "--delimiter", `\n`)
	arrived := make(chan string)
	go func() {
		defer close(arrived)
		for lines := bufio.NewScanner(output); lines.Scan(); {
			arrived <- lines.Text()
		}
	}()
	// Each round reaches every mailbox, and so every group. A failover may deliver a message twice.
	other, round := c.connect("prove"), 0
	exchange := func() {
		round++
		missing := map[string]bool{fmt.Sprint(round): true}
		_, err := fmt.Fprintln(input, round)
		must(t, err)
		for _, name := range names {
			body := fmt.Sprint(round, " ", name)
			missing[body] = true
			_, err := other.Send(t.Context(), name, []byte(body))
			must(t, err)
		}
		for late := time.After(2 * readyWithin); len(missing) > 0; {
			select {
			case body, running := <-arrived:
				if delete(missing, body); !running {
					t.Fatal("the released receiver has ended")
				}
			case <-late:
				t.Fatalf("the released receiver has not got %v", missing)
			}
		}
	}
	// during exchanges messages until a command has ended.
	during := func(line string) {
		command := exec.CommandContext(t.Context(), present, append(strings.Fields(line), "--context", c.context)...)
		var said strings.Builder
		command.Stderr = &said
		must(t, command.Start())
		ended := make(chan error, 1)
		go func() { ended <- command.Wait() }()
		for exchange(); len(ended) == 0; exchange() {
			time.Sleep(200 * time.Millisecond)
		}
		if err := <-ended; err != nil {
			t.Fatalf("sealmq %s: %v %s", line, err, &said)
		}
	}
	for n := 4; n <= 8; n++ {
		name := fmt.Sprint("n", n)
		address := strings.Replace(c.Nodes[0].Options.Client.Address, "127.0.0.1", fmt.Sprint("127.0.0.", n), 1)
		c.command("node add --no-wait " + name + "=" + address)
		c.background("server", "--config", filepath.Join(tree.NodeDir(dir, name), "config.toml"))
		during("node add " + name + "=" + address)
		if n <= 5 {
			during(fmt.Sprint("node rm n", n-3))
		}
	}
	for operator, began := admin.New(c.connect("admin")), time.Now(); ; exchange() {
		l, err := operator.Layout(t.Context())
		must(t, err)
		if l.Settled() {
			for _, g := range l.Groups[1:] {
				if len(g.Voters)+len(g.Learners) != 3 {
					t.Fatalf("a group is not on three of the six nodes: %+v", g)
				}
			}
			break
		}
		if time.Sleep(200 * time.Millisecond); time.Since(began) > 2*readyWithin {
			t.Fatalf("the groups do not settle: %+v", l)
		}
	}
	program.command("--as prove send prove.1 restarted")
	shown("rounds of released clients while nodes changed", round)

	file, err := client.LoadContext(c.context)
	must(t, err)
	for node, address := range file.Nodes {
		one := *file
		one.Nodes = map[string]string{node: address}
		must(t, one.Save(program.context))
		items := program.command("--as prove mailbox ls")[0].(map[string]any)["items"].([]any)
		if len(items) != mailboxes {
			t.Errorf("through %s, a released client lists %d of %d mailboxes", node, len(items), mailboxes)
		}
	}

	// A released client does not take the cluster's address for something else.
	file.Address = file.Nodes["n3"]
	must(t, file.Save(program.context))
	out, err = exec.Command(released, "--context", program.context, "status").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "unknown key") {
		t.Errorf("with the key address, a released client says: %v %s", err, out)
	}
}

// background starts a command that runs until the end of the test.
func (c *cluster) background(args ...string) (stdin io.Writer, stdout io.Reader) {
	c.t.Helper()
	command := exec.CommandContext(c.t.Context(), c.Binary, args...)
	command.Env = append(os.Environ(), "SEALMQ_CONTEXT="+c.context)
	var said strings.Builder
	command.Stderr = &said
	stdin, err := command.StdinPipe()
	must(c.t, err)
	stdout, err = command.StdoutPipe()
	must(c.t, err)
	must(c.t, command.Start())
	c.t.Cleanup(func() {
		if command.Wait(); c.t.Failed() {
			c.t.Logf("sealmq %s:\n%s", args, said.String()[max(said.Len()-2000, 0):])
		}
	})
	return stdin, stdout
}
