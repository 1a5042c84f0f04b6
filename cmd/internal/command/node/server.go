// Package node implements the commands that run on the host of one node: the server itself, and the tools that check,
// repair and inspect its files.
package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/release"
	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/process"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/nodeconfig"
)

const serverHelp = `Runs a node. The node prints "ready NODE ADDRESS" when it starts serving clients.

SIGTERM and SIGINT start a graceful shutdown: the node transfers its leadership,
completes the requests in flight, and exits with code 0 within ten seconds. A second
signal stops it immediately. SIGHUP reloads the certificates and log.level. If they are
invalid, the node logs an error and keeps the previous ones.

If the host does not have a listen address yet, the node waits for that address. When
started as root, the node runs as the owner of its data directory.

Use --hold-file with a supervisor that restarts a program regardless of its exit code,
such as Kubernetes. A node that exits with code 7 writes the reason to that file. While
the file exists, the node refuses to start and exits with code 6.

Every setting of the configuration file can also be set with a flag or an environment
variable: see "sealmq help configuration".`

// NewServerCommand returns the command "sealmq server".
func NewServerCommand(a *cli.App) *cobra.Command {
	var file, hold string
	c := &cobra.Command{Use: "server --config FILE", Short: "Run a node", Long: serverHelp, Args: cobra.NoArgs}
	c.Flags().StringVar(&file, "config", "", "configuration `FILE` of the node")
	c.Flags().StringVar(&hold, "hold-file", "", "do not start while `FILE` exists, and create it on exit code 7")
	for _, k := range nodeconfig.Keys {
		c.Flags().String(k.Flag(), "", k.Help)
	}
	level := c.Flags().Uint8(rehearseFlag, 0, "only check that the running node could restart at this feature level")
	c.Flags().MarkHidden(rehearseFlag)
	c.RunE = func(cmd *cobra.Command, _ []string) error {
		if file == "" {
			return fail.ErrNoConfig
		}
		if err := holdFile(hold).check(); err != nil {
			return err
		}
		given := map[string]string{}
		for _, k := range nodeconfig.Keys {
			if f := cmd.Flags().Lookup(k.Flag()); f.Changed {
				given[k.Name] = f.Value.String()
			}
		}
		s := &server{App: a, load: func() (*nodeconfig.Config, error) { return a.LoadNode(file, given) }}
		if cmd.Flags().Changed(rehearseFlag) {
			return s.rehearse(*level)
		}
		s.program = installedProgram{process.Program(), make(chan struct{}, 1)}
		err := s.run(cmd.Context())
		if failed := holdFile(hold).leaveAfter(err); failed != nil {
			a.Out.Say("--hold-file: %v", failed)
		}
		return err
	}
	return c
}

// server runs a node as this whole process.
type server struct {
	*cli.App
	load   func() (*nodeconfig.Config, error)
	change func(*broker.Options) error // changes the options for a benchmark; nil if there is nothing to change
	level  slog.LevelVar
	log    *slog.Logger
	broker atomic.Pointer[broker.Broker]
	closed context.CancelFunc // ends what waits for the open node to be ready

	program installedProgram // without a path if this process cannot restart
}

// Serve runs the node that a configuration file describes, until a signal stops it or ctx is done. It ignores settings
// in the environment. If change is not nil, it can modify the node's options before the node starts.
func Serve(ctx context.Context, a *cli.App, file string, change func(*broker.Options) error) error {
	return (&server{App: a, load: func() (*nodeconfig.Config, error) { return nodeconfig.Load(file, nil, nil) },
		change: change}).run(ctx)
}

// besideMemoryBytes is how much memory Go aims to stay within beside limits.memory. The rest of the process's bound is
// for the program's own pages, and for the times when [process.LimitMemory] has to raise the limit.
const besideMemoryBytes = schema.ProcessMemoryBytes * 3 / 8

// connectionMemoryBytes is Go's part of the memory for each client connection. About half is room for garbage. Every
// connection makes a collection longer, and the room makes collections rarer in return.
const connectionMemoryBytes = schema.ConnectionMemoryBytes * 11 / 12

// memoryLimit returns a function that says how much memory Go may take at present, given limits.memory.
func (s *server) memoryLimit(configured int64) func() int64 {
	return func() int64 {
		limit := configured + besideMemoryBytes
		if b := s.broker.Load(); b != nil {
			limit += int64(b.Connections()) * connectionMemoryBytes
		}
		return limit
	}
}

func (s *server) run(ctx context.Context) (err error) {
	stop := make(chan os.Signal, 2)
	signal.Notify(stop, syscall.SIGTERM, syscall.SIGINT)
	hangup := make(chan os.Signal, 1)
	signal.Notify(hangup, syscall.SIGHUP)
	defer signal.Stop(stop)
	defer signal.Stop(hangup)
	defer exitIfStuck()()

	c, err := s.load()
	if err != nil {
		return err
	}
	s.level.Set(nodeconfig.LogLevel(c.Text("log.level")))
	s.log = cli.NewLogger(s.Out.Stderr, c.Text("log.format"), &s.level)
	defer func() { s.logEnd(err) }()
	for _, note := range c.Notes() {
		s.log.Warn(note)
	}
	failed := make(chan error, 2)
	o := c.Options()
	s.tuneProcess(o.MemoryBytes)
	limited, cancel := context.WithCancel(ctx)
	defer cancel()
	go process.LimitMemory(limited, s.memoryLimit(o.MemoryBytes))
	o.Logger, o.NextRootKey, o.Posture = s.log, s.nextRootKey, c.Posture()
	o.Fatal = func(err error) { failed <- err }
	if s.program.path != "" {
		o.Program = s.program
	}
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
		if err != nil || s.broker.Load() == nil {
			return c.Place(err)
		}
		select {
		case <-hangup:
			s.reload(c)
		case <-ready:
			ready = nil
			if err := s.Out.Document(api.Ready{Kind: "Ready", Node: o.Node, Client: o.Client.Address}); err != nil {
				s.log.Warn("cannot write the ready line to stdout", "error", err)
			}
		case why := <-failed:
			if errors.Is(why, broker.ErrNeedsSeed) {
				s.log.Warn("reopening the node for a snapshot transfer", "why", why)
				if err := s.shutdown(ctx); err != nil {
					return err
				}
				s.followRootKey(&o)
				announced := ready == nil
				if ready, err = s.open(ctx, o, stop, failed); announced {
					ready = nil
				}
				continue
			}
			return fail.NodeEnded(why)
		case <-s.program.asked:
			return s.restart(ctx, stop, failed)
		case <-stop:
			return s.stop(ctx, stop, failed)
		case <-ctx.Done():
			return s.stop(context.WithoutCancel(ctx), stop, failed)
		}
	}
}

// tuneProcess asks the kernel for the features that make a node faster, given limits.memory.
func (s *server) tuneProcess(memoryBytes int64) {
	if err := process.ScheduleAsBatch(); err != nil {
		s.log.Info("cannot enable batch scheduling; the node will be slightly slower", "error", err)
	}
	// Twice what is in use, because Go collects garbage when the heap has doubled.
	if err := process.HeapOnHugePages(int(2 * memoryBytes)); err != nil {
		s.log.Info("cannot use huge pages; the node will be slightly slower", "error", err)
	}
}

// logEnd writes why a node has ended into the log, where alerts look for it.
func (s *server) logEnd(err error) {
	if err != nil && !errors.Is(err, fail.ErrAtOnce) {
		p := fail.Explain(err)
		s.log.Error("the node stopped because of an error", "error", p.Message, "do", p.Hint, "exit", p.Exit)
	}
}

// awaitAddresses opens the node as soon as this host has the addresses that it listens on.
func (s *server) awaitAddresses(ctx context.Context, o broker.Options) (*broker.Broker, error) {
	const pause, triesPerLine = 500 * time.Millisecond, 120
	level := slog.LevelWarn
	for try := 0; ; try++ {
		var b *broker.Broker
		err := broker.AwaitData(ctx, o)
		if err == nil {
			b, err = broker.Open(ctx, o)
		}
		if e, ok := errors.AsType[*broker.ListenError](err); !ok || !e.Late {
			return b, err
		}
		if try%triesPerLine == 0 {
			s.log.Log(ctx, level, "the node waits for its address", "error", err,
				"do", "bring the network up, or correct the setting and restart the node")
			level = slog.LevelError // no host takes that long to boot
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// open opens the node and returns a channel that is closed when the node first takes requests. Opening may take long,
// if the node needs the state of another node first. If the process is told to stop meanwhile, open returns no error,
// and s.broker is nil.
func (s *server) open(
	ctx context.Context, o broker.Options, stop chan os.Signal, failed chan error,
) (ready chan struct{}, err error) {
	if s.closed != nil {
		s.closed()
	}
	ctx, s.closed = context.WithCancel(ctx)
	opening, cancel := context.WithCancel(ctx)
	defer cancel()
	opened := make(chan error, 1)
	go func() {
		b, err := s.awaitAddresses(opening, o)
		s.broker.Store(b)
		opened <- err
	}()
	select {
	case err = <-opened:
	case why := <-failed:
		if !errors.Is(why, broker.ErrNeedsSeed) {
			return nil, fail.NodeEnded(why) // opening may never end after this
		}
		// The node is healthy, but a leader has already told it that it is too far behind.
		select {
		case err = <-opened:
			go func() { failed <- why }() // run reopens the node
		case <-time.After(closeWithin):
			return nil, fail.WithHint(why, "start the node again")
		}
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
	return announceReady(ctx, s.broker.Load()), nil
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

// reload reads the certificates and the log level again. Both may change while the node runs.
func (s *server) reload(running *nodeconfig.Config) {
	c, err := s.load()
	if err == nil {
		err = c.Place(s.broker.Load().Reload())
	}
	if err != nil {
		s.log.Error("reload refused; nothing was changed", "error", err)
		return
	}
	s.level.Set(nodeconfig.LogLevel(c.Text("log.level")))
	s.log.Info("reloaded certificates and log level", "level", s.level.Level())
	if waiting := c.NeedRestart(running); waiting != nil {
		s.log.Warn("changed settings take effect when the node is restarted", "settings", waiting)
	}
}

// nextRootKey reads the configuration again for a rotation of the root key. It refuses one that the node would not
// start with.
func (s *server) nextRootKey() (root, old string, err error) {
	c, err := s.load()
	if err != nil {
		return "", "", err
	}
	return c.RootKey("root_key"), c.RootKey("old_root_key"), c.Check()
}

// followRootKey prepares the options of a node that this process opens again: its root key may have been rotated.
func (s *server) followRootKey(o *broker.Options) {
	if c, err := s.load(); err == nil {
		o.RootKey, o.OldRootKey = c.RootKey("root_key"), cmp.Or(c.RootKey("old_root_key"), o.RootKey)
	}
}

// holdFile is the path of a file that keeps a node down until an operator removes it. It is empty without --hold-file.
type holdFile string

// check returns an error if the node must not start, or if the file's directory is missing.
func (h holdFile) check() error {
	if h == "" {
		return nil
	}
	_, err := os.Lstat(string(h))
	if err == nil {
		return &fail.Error{
			Exit: fail.ExitConflict, Code: "on_hold", Message: fmt.Sprintf("the node is on hold, because %q exists", h),
			Hint: "read that file, repair the node, and then remove the file. On Kubernetes, delete the pod first: " +
				"the new pod waits in its init container",
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		_, err = os.Stat(filepath.Dir(string(h)))
	}
	if err != nil {
		return fail.Usage("--hold-file %s: %s", h, fail.FileReason(err))
	}
	return nil
}

// leaveAfter writes the file if the node has ended because its data cannot be used. Some of that only the other nodes
// can tell, so the next start might succeed while they are away.
func (h holdFile) leaveAfter(ended error) error {
	if h == "" || ended == nil {
		return nil
	}
	p := fail.Explain(ended)
	if p.Exit != fail.ExitIntegrity {
		return nil
	}
	return durable.Replace(string(h), fmt.Appendf(nil, "%s\n%s\n", p.Message, p.Hint))
}

const (
	// StopWithin is the time limit for a graceful shutdown of a node.
	StopWithin = 9 * time.Second
	// lastWords is how long the process may take after that to say so.
	lastWords = 500 * time.Millisecond
	// closeWithin is how long a node may take to close before this process opens it again.
	closeWithin = time.Minute
)

// exitIfStuck forces an exit if the shutdown after a signal takes too long, for example because a disk, a key service
// or the reader of the log hangs. No acknowledged message depends on a graceful shutdown.
func exitIfStuck() (cancel func()) {
	signals, done := make(chan os.Signal, 2), make(chan struct{})
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
	go func() {
		defer signal.Stop(signals)
		var late <-chan time.Time
		for code := fail.ExitOK; ; {
			select {
			case <-signals:
				if late == nil {
					late = time.After(StopWithin + lastWords)
				} else if code == fail.ExitOK {
					late, code = time.After(lastWords), fail.ExitFailure
				}
			case <-late:
				os.Exit(code)
			case <-done:
				return
			}
		}
	}()
	return func() { close(done) }
}

// beginShutdown stops the node in order. The channel is closed when it has stopped.
func (s *server) beginShutdown(ctx context.Context) <-chan struct{} {
	done := make(chan struct{})
	go func() {
		defer close(done)
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), StopWithin)
		defer cancel()
		if err := s.broker.Load().Shutdown(ctx); err != nil {
			s.log.Warn("stopped before the graceful shutdown completed", "error", err)
		}
	}()
	return done
}

// shutdown stops the node in order, but not the process.
func (s *server) shutdown(ctx context.Context) error {
	select {
	case <-s.beginShutdown(ctx):
		return nil
	case <-time.After(closeWithin):
		return fail.WithHint(errors.New("the node did not shut down in time"),
			"check the node's disk, and start the node again")
	}
}

// stop stops the node in order for the end of the process.
func (s *server) stop(ctx context.Context, again <-chan os.Signal, failed <-chan error) error {
	select {
	case <-s.beginShutdown(ctx):
	case <-again:
		s.log.Warn("received a second signal; exiting immediately")
		return fail.ErrAtOnce
	case <-time.After(StopWithin):
		s.log.Warn("stopped before the graceful shutdown completed", "error", context.DeadlineExceeded)
	}
	return failedMeanwhile(failed)
}

// failedMeanwhile returns the error of a node that has failed while it stopped.
func failedMeanwhile(failed <-chan error) error {
	select {
	case why := <-failed:
		if !errors.Is(why, broker.ErrNeedsSeed) {
			return fail.NodeEnded(why)
		}
	default:
	}
	return nil
}

// rehearseFlag makes "server" only try its start. Nodes call later versions with it, so it must stay.
const rehearseFlag = "rehearse-level"

// installedProgram is the file that this node was started from, which may be a newer program by now.
type installedProgram struct {
	path  string
	asked chan struct{} // has room for one signal, that the node is to restart
}

// Rehearse runs the installed program with this process's arguments, environment and privileges to check that it would
// start. It returns the program's version.
func (p installedProgram) Rehearse(ctx context.Context, level uint8) (string, error) {
	more := []string{fmt.Sprintf("--%s=%d", rehearseFlag, level), "--output=json"}
	command := exec.CommandContext(ctx, p.path, slices.Concat(os.Args[1:], more)...)
	command.WaitDelay = time.Second // for a key service that it has left behind
	out, err := command.Output()
	var version api.Version
	if err == nil && json.Unmarshal(out, &version) == nil && version.Version != "" {
		return version.Version, nil
	}
	var said api.Error
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		for line := range strings.Lines(string(exit.Stderr)) {
			json.Unmarshal([]byte(line), &said) // other lines are notes
		}
	}
	if err == nil {
		return "", fmt.Errorf("%s is not SealMQ", p.path)
	}
	return "", fmt.Errorf("it would not start again: %s", cmp.Or(said.Message, cmp.Or(ctx.Err(), err).Error()))
}

func (p installedProgram) Restart() {
	select {
	case p.asked <- struct{}{}:
	default:
	}
}

// rehearse is the other side of [installedProgram.Rehearse].
func (s *server) rehearse(level uint8) error {
	if level > machine.Level {
		return machine.ErrLevel
	}
	if level < release.FloorLevel {
		return fail.BelowFloor(int(level))
	}
	c, err := s.load()
	if err != nil {
		return err
	}
	switch found, err := broker.Rehearse(c.Options()); {
	case err != nil && !errors.Is(err, broker.ErrBusy): // the caller is the node, which may get other addresses
		return c.Place(err)
	case found.OutOfDate != nil: // The node would come back unable to serve clients.
		return c.Place(found.OutOfDate)
	case len(found.Late) > 0:
		return c.Problem(found.Late[0].Option, found.Late[0].Reason)
	case !found.Running:
		return c.Problem("data", "is not the data directory of the running node")
	}
	return s.Out.Document(api.BuildVersion())
}

// restart stops the node in order, and runs the installed program in this process. A signal to stop wins.
func (s *server) restart(ctx context.Context, stop <-chan os.Signal, failed <-chan error) error {
	s.log.Info("restarting at an operator's request", "program", s.program.path)
	if err := cmp.Or(s.shutdown(ctx), failedMeanwhile(failed)); err != nil {
		return err
	}
	if signal.Reset(syscall.SIGTERM, syscall.SIGINT); len(stop) > 0 {
		return nil
	}
	signal.Ignore(syscall.SIGHUP) // or a reload would end the next program before it handles that signal
	return fail.WithHint(fmt.Errorf("the node has stopped and could not restart: %v", process.Replace(s.program.path)),
		"start the node manually")
}
