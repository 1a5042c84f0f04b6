package node

import (
	"bufio"
	"context"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/local"
)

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
