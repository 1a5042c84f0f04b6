package node

import (
	"bufio"
	"context"
	"io"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/provision"
	"github.com/sealmq/sealmq/manage/tree"
)

func TestMemoryLimitFollowsTheConnections(t *testing.T) {
	if os.Getenv("GOMEMLIMIT") != "" {
		t.Skip("GOMEMLIMIT takes precedence")
	}
	cluster, err := local.Provision(local.Options{Dir: filepath.Join(t.TempDir(), "cluster"), Nodes: 1, Groups: 1})
	if err != nil {
		t.Fatal(err)
	}
	cluster.Close() // frees the ports
	if err := provision.AddAdmin(cluster); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	stdout, w := io.Pipe()
	go func() {
		app := &cli.App{Out: &cli.Output{Stdout: w, Stderr: t.Output()}}
		w.CloseWithError(Serve(ctx, app, cluster.Nodes[0].ConfigFile(), nil))
	}()
	defer func() {
		stop()
		if _, err := io.ReadAll(stdout); err != nil {
			t.Error(err)
		}
	}()
	if _, err := bufio.NewReader(stdout).ReadString('\n'); err != nil {
		t.Fatal(err)
	}
	awaitLimit := func(want int64) {
		t.Helper()
		for begun := time.Now(); debug.SetMemoryLimit(-1) != want; time.Sleep(20 * time.Millisecond) {
			if time.Since(begun) > 30*time.Second {
				t.Fatalf("the limit is %d, want %d", debug.SetMemoryLimit(-1), want)
			}
		}
	}
	const alone = 256<<20 + besideMemoryBytes
	c, err := client.Connect(ctx, client.FromContext(tree.ContextFile(cluster.Dir)))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	awaitLimit(alone + connectionMemoryBytes)
	c.Close()
	awaitLimit(alone)
}

// A leader can tell a node that it is too far behind before the node has opened all of its groups.
func TestNodeThatNeedsASnapshotWhileItOpens(t *testing.T) {
	cluster, err := local.Provision(local.Options{Dir: filepath.Join(t.TempDir(), "cluster"), Nodes: 1, Groups: 1})
	if err != nil {
		t.Fatal(err)
	}
	cluster.Close() // frees the ports
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	stdout, w := io.Pipe()
	ended := make(chan error, 1)
	go func() {
		defer w.Close()
		app := &cli.App{Out: &cli.Output{Stdout: w, Stderr: t.Output()}}
		ended <- Serve(ctx, app, cluster.Nodes[0].ConfigFile(), func(o *broker.Options) error {
			o.Fatal(broker.ErrNeedsSeed)
			return nil
		})
	}()
	line, _ := bufio.NewReader(stdout).ReadString('\n')
	stop()
	if err := <-ended; err != nil || !strings.HasPrefix(line, "ready n1") {
		t.Fatalf("the node printed %q and ended with %v", line, err)
	}
}
