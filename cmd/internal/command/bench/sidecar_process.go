package bench

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/bench"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/command/sidecar"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/sidecar/sqs/sigv4"
)

// The names of the two sidecars in placements, logs and profiles.
const (
	sendingSidecar   = "sending-sidecar"
	receivingSidecar = "receiving-sidecar"
)

// useSidecars makes the next measurement start two sidecars beside its nodes, and call run with them.
func (b *sidecarRun) useSidecars(
	run func(context.Context, *bench.Sidecars, bench.Options) (*bench.Report, error), flags ...string,
) {
	b.sockets = []string{b.socketOf(sendingSidecar), b.socketOf(receivingSidecar)}
	b.workload.Run = func(ctx context.Context, _ bench.Target, o bench.Options) (*bench.Report, error) {
		token := rand.Text() + rand.Text()
		s := &bench.Sidecars{
			Sending:   bench.Sidecar{Name: sendingSidecar, Token: token},
			Receiving: bench.Sidecar{Name: receivingSidecar, Token: token},
			SignSQS: func(r *http.Request, body []byte) {
				sigv4.Sign(r, body, sigv4.Credentials{AccessKey: "bench", Secret: token}, "sealmq", time.Now())
			},
		}
		bench.Release() // a process inherits the CPUs of its parent
		for _, one := range []*bench.Sidecar{&s.Sending, &s.Receiving} {
			child, err := b.startSidecar(ctx, o.Nodes.Cluster, one, flags)
			if err != nil {
				return nil, fmt.Errorf("starting the %s: %w", one.Name, err)
			}
			defer child.Kill()
		}
		if err := s.Join(&o); err != nil {
			return nil, err
		}
		return run(ctx, s, o)
	}
}

func (b *sidecarRun) socketOf(name string) string { return filepath.Join(b.socketDir, name+".sock") }

// startSidecar runs "sealmq sidecar" with the given flags, and fills in its URL and process ID.
func (b *sidecarRun) startSidecar(ctx context.Context, c *local.Cluster, s *bench.Sidecar, flags []string,
) (*local.Child, error) {
	path := filepath.Join(c.Dir, s.Name)
	if err := os.WriteFile(path+".token", []byte(s.Token+"\n"), 0o600); err != nil {
		return nil, err
	}
	arguments := []string{"sidecar"}
	if b.profiles != "" {
		arguments = []string{"bench", "profiled-sidecar", "--profile", b.profiles, "--name", s.Name,
			"--socket", b.socketOf(s.Name)}
	}
	arguments = append(arguments, "--context", tree.ContextFile(c.Dir), "-o", "json",
		"--token-file", path+".token", "--listen", "127.0.0.1:0")
	child, line, err := local.StartChild(ctx, c.Binary, append(arguments, flags...), path+".log", "{")
	if err != nil {
		return nil, err
	}
	var listening struct{ URL string }
	if err := json.Unmarshal([]byte(line), &listening); err != nil {
		child.Kill()
		return nil, err
	}
	s.URL, s.PID = listening.URL, child.PID()
	return child, nil
}

// newProfiledSidecar returns the hidden command that runs a sidecar for "bench sidecar --profile".
func newProfiledSidecar(a *cli.App) *cobra.Command {
	var profiler bench.Profiler
	var socket string
	c := sidecar.NewCommand(a)
	c.Use, c.Short, c.Hidden = "profiled-sidecar", "Run a sidecar of a benchmark", true
	c.Long, c.Example = `Runs "sealmq sidecar" for "bench sidecar --profile".`, ""
	run := c.RunE
	c.RunE = func(cmd *cobra.Command, args []string) error {
		if err := profiler.Serve(socket); err != nil {
			return err
		}
		return run(cmd, args)
	}
	f := c.Flags()
	f.StringVar(&profiler.Dir, "profile", "", "`DIR` for profiles")
	f.StringVar(&profiler.Name, "name", "", "`NAME` of the profiles")
	f.StringVar(&socket, "socket", "", "socket `FILE` through which profiling is started")
	return c
}
