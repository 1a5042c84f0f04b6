package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/process"
)

const serverHelp = `Runs a node. It prints "ready NODE ADDRESS" when it serves clients.

SIGTERM and SIGINT stop it in order: other nodes take over what it leads, it answers
the requests in flight, and exits with 0 within ten seconds. A second signal stops it
at once. SIGHUP makes it read its certificates and log.level again. If there is
anything wrong with them, the log says so and nothing changes.

Each setting of the configuration file can also be given as a flag or as a variable:
see "sealmq help configuration".`

// stopWithin is how long a node may take to stop in order.
const stopWithin = 9 * time.Second

func newServer(a *app) *cobra.Command {
	var file string
	c := &cobra.Command{Use: "server --config FILE", Short: "Run a node", Long: serverHelp, Args: cobra.NoArgs}
	c.Flags().StringVar(&file, "config", "", "configuration `FILE` of the node")
	for _, k := range keys {
		c.Flags().String(k.flag(), "", k.help)
	}
	c.RunE = func(cmd *cobra.Command, _ []string) error {
		if file == "" {
			return errNoConfig
		}
		given := map[string]string{}
		for _, k := range keys {
			if f := cmd.Flags().Lookup(k.flag()); f.Changed {
				given[k.name] = f.Value.String()
			}
		}
		s := &server{app: a, load: func() (*config, error) { return loadConfig(file, os.Environ(), given) }}
		return s.run(cmd.Context())
	}
	return c
}

// server runs a node as this whole process.
type server struct {
	*app
	load   func() (*config, error)
	change func(*broker.Options) error // changes the options for a benchmark; nil if there is nothing to change
	level  slog.LevelVar
	log    *slog.Logger
	broker *broker.Broker
	closed context.CancelFunc // ends what waits for the open node to be ready
}

// besideMemoryBytes is how much memory Go may take beside limits.memory. docs/OPERATING.md promises that the whole
// process takes at most 128 MiB beside it. The difference is for the program itself.
const besideMemoryBytes = 96 << 20

func (s *server) run(ctx context.Context) error {
	stop := make(chan os.Signal, 2)
	signal.Notify(stop, syscall.SIGTERM, syscall.SIGINT)
	hangup := make(chan os.Signal, 1)
	signal.Notify(hangup, syscall.SIGHUP)
	defer signal.Stop(stop)
	defer signal.Stop(hangup)

	c, err := s.load()
	if err != nil {
		return err
	}
	s.level.Set(logLevel(c.text("log.level")))
	s.log = newLogger(s.out.stderr, c.text("log.format"), &s.level)
	for _, note := range c.notes() {
		s.log.Warn(note)
	}
	if err := process.ScheduleAsBatch(); err != nil {
		s.log.Info("this node cannot be scheduled as a batch process; it works, a little slower", "error", err)
	}
	failed := make(chan error, 2)
	o := c.options()
	// Twice what is in use, because Go collects garbage when the heap has doubled.
	if err := process.HeapOnHugePages(int(2 * o.MemoryBytes)); err != nil {
		s.log.Info("this node cannot use huge pages; it works, a little slower", "error", err)
	}
	limited, cancel := context.WithCancel(ctx)
	defer cancel()
	go process.LimitMemory(limited, o.MemoryBytes+besideMemoryBytes)
	o.Logger, o.NextRootKey = s.log, s.nextRootKey
	o.Fatal = func(err error) { failed <- err }
	if s.change != nil {
		if err := s.change(&o); err != nil {
			return err
		}
	}
	// This comes before the ports are opened. If a node is started twice, the error then says so, and not that a port
	// is taken.
	if broker.InUse(o.DataDir) {
		return fmt.Errorf("%s: %w", o.DataDir, broker.ErrInUse)
	}
	ready, err := s.open(ctx, o, stop, failed)
	for {
		if err != nil || s.broker == nil {
			return c.place(err)
		}
		select {
		case <-hangup:
			s.reload()
		case <-ready:
			ready = nil
			if err := s.out.document(readyDoc{Kind: "Ready", Node: o.Node, Client: o.Client.Address}); err != nil {
				s.log.Warn("nobody reads stdout", "error", err)
			}
		case why := <-failed:
			if errors.Is(why, broker.ErrNeedsSeed) {
				s.log.Warn("the node is opened again", "why", why)
				s.shutdown(ctx)
				s.followRootKey(&o)
				announced := ready == nil
				if ready, err = s.open(ctx, o, stop, failed); announced {
					ready = nil
				}
				continue
			}
			return ended(why)
		case <-stop:
			return s.stop(ctx, stop)
		case <-ctx.Done():
			return s.stop(context.WithoutCancel(ctx), stop)
		}
	}
}

// ended returns the error of a node that has ended by itself. After damage, or a failed write or fsync, nothing can be
// trusted, so the node is not shut down in order.
func ended(why error) error {
	if errors.As(why, new(*broker.DataError)) {
		return why
	}
	return failedDisk(why)
}

// open opens the node and returns a channel that is closed when the node first takes requests. Opening may take long,
// if the node needs the state of another node first. If the process is told to stop meanwhile, open returns no error,
// and s.broker is nil.
func (s *server) open(
	ctx context.Context, o broker.Options, stop chan os.Signal, failed <-chan error,
) (ready chan struct{}, err error) {
	if s.closed != nil {
		s.closed()
	}
	ctx, s.closed = context.WithCancel(ctx)
	opening, cancel := context.WithCancel(ctx)
	defer cancel()
	opened := make(chan error, 1)
	go func() {
		b, err := broker.Open(opening, o)
		s.broker = b
		opened <- err
	}()
	select {
	case err = <-opened:
	case why := <-failed: // opening may never end after this
		return nil, ended(why)
	case signal := <-stop:
		cancel()
		if err = <-opened; err == nil {
			stop <- signal // the node was already open, so run has to stop it
		} else if errors.Is(err, context.Canceled) {
			return nil, nil
		}
	}
	if err != nil {
		return nil, err
	}
	return announceReady(ctx, s.broker), nil
}

func announceReady(ctx context.Context, b *broker.Broker) chan struct{} {
	ready := make(chan struct{})
	go func() {
		tick := time.NewTicker(10 * time.Millisecond)
		defer tick.Stop()
		for !b.Ready() {
			select {
			case <-tick.C:
			case <-ctx.Done():
				return
			}
		}
		close(ready)
	}()
	return ready
}

// shutdown stops the node in order, but not the process.
func (s *server) shutdown(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopWithin)
	defer cancel()
	if err := s.broker.Shutdown(ctx); err != nil {
		s.log.Warn("stopped before everything was handed over", "error", err)
	}
}

func (s *server) stop(ctx context.Context, again <-chan os.Signal) error {
	ctx, cancel := context.WithTimeout(ctx, stopWithin)
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- s.broker.Shutdown(ctx) }()
	select {
	case err := <-done:
		if err != nil {
			s.log.Warn("stopped before everything was handed over", "error", err)
		}
		return nil
	case <-again:
		s.log.Warn("second signal: ended at once")
		return errAtOnce
	case <-ctx.Done():
		s.log.Warn("stopped before everything was handed over", "error", ctx.Err())
		return nil
	}
}

// reload reads the certificates and the log level again. Both may change while the node runs.
func (s *server) reload() {
	c, err := s.load()
	if err == nil {
		err = c.place(s.broker.Reload())
	}
	if err != nil {
		s.log.Error("reload refused; nothing was changed", "error", err)
		return
	}
	s.level.Set(logLevel(c.text("log.level")))
	s.log.Info("reloaded certificates and log level", "level", s.level.Level())
}

type readyDoc struct {
	Kind   string `json:"kind"`
	Node   string `json:"node"`
	Client string `json:"client"`
}

func (d readyDoc) render(p *page) { p.line("ready %s %s", d.Node, d.Client) }
