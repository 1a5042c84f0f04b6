package sidecar

import (
	"context"
	"errors"
	"io"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/sys/throttle"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/sidecar"
)

const (
	// lastAcksWithin is how long a private sidecar tries to complete its acks after its last user has gone.
	lastAcksWithin = 5 * time.Second
	// repairEvery is how often it replaces what is missing from its directory.
	repairEvery = 250 * time.Millisecond
)

// runPrivate serves the processes that hold the other end of standard input, until the last of them has closed it.
//
// A client package starts "sealmq -o json sidecar --private DIR" with a token in $SEALMQ_SIDECAR_TOKEN, and a DIR with
// the mode 700. One line of output says that DIR/api.sock listens, even if another sidecar already serves it.
func (s *command) runPrivate(cmd *cobra.Command, args []string) error {
	// A supervisor signals the application and its children together, and the application still has jobs to finish.
	signal.Ignore(syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
	if err := checkPrivateFlags(cmd, args); err != nil {
		return err
	}
	if err := s.configure(); err != nil {
		return err
	}
	home, err := claimDirectory(s.privateDir, s.Timeout)
	if errors.Is(err, errServed) { // Another user of the directory has restarted the sidecar first.
		return s.Out.Document(api.Sidecar{Kind: "Sidecar", URL: "unix:" + home.socketPath()})
	}
	if err != nil {
		return err
	}
	defer home.unlock()
	running, err := s.startPrivate(home)
	if err != nil {
		return err
	}
	defer running.Close()
	// If the process that has started the sidecar is gone, its forks may still need it.
	_ = s.Out.Document(api.Sidecar{Kind: "Sidecar", URL: running.URL(), Identity: running.Backend().Name()})
	if err := s.servePrivate(home, running); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), lastAcksWithin)
	defer cancel()
	s.finishAcks(ctx, running)
	return home.remove()
}

// servePrivate keeps the directory whole until standard input ends. Whoever cleans up temporary files may delete them.
func (s *command) servePrivate(home *privateDirectory, running *sidecar.Sidecar) error {
	repeated := throttle.New(s.config.Log, time.Hour)
	for ended, due := awaitEnd(s.Stdin), time.Tick(repairEvery); ; {
		select {
		case err := <-running.Failed():
			return err
		case <-ended:
			return nil
		case <-due:
		}
		err := home.reclaim()
		if errors.Is(err, errServed) {
			return err
		}
		if err == nil { // The pins come first, because a client that sees the socket may rely on them.
			err = errors.Join(s.config.Client.FallbackPins.Sync(), running.RepairSocket())
		}
		if err != nil {
			repeated.Warn("cannot repair the private directory", "error", err)
		}
	}
}

func checkPrivateFlags(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return fail.Usage("--private cannot be combined with a program")
	}
	for _, name := range []string{"listen", "tls-cert", "tls-key", "allow", "proxies", "probe-listen", "grace"} {
		if cmd.Flags().Changed(name) {
			return fail.Usage("--private cannot be combined with --%s", name)
		}
	}
	return nil
}

func (s *command) startPrivate(home *privateDirectory) (*sidecar.Sidecar, error) {
	pins, err := client.OpenPrivatePins(home.pinsPath())
	if err != nil {
		return nil, err
	}
	s.config.Socket, s.config.Client.FallbackPins = home.socketPath(), pins
	s.config.Log = cli.NewLogger(newDroppingWriter(s.Out.Stderr), "json", s.LogLevel())
	return sidecar.Start(s.config)
}

// awaitEnd returns a channel that is closed at the end of a stream.
func awaitEnd(r io.Reader) <-chan struct{} {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_, _ = io.Copy(io.Discard, r)
	}()
	return ended
}

// A droppingWriter drops lines while its reader is behind. An application that is too busy to read the log must not
// stop the extension of its leases.
type droppingWriter chan []byte

func newDroppingWriter(to io.Writer) droppingWriter {
	lines := make(droppingWriter, 256)
	go func() {
		for line := range lines {
			_, _ = to.Write(line)
		}
	}()
	return lines
}

func (w droppingWriter) Write(line []byte) (int, error) {
	select {
	case w <- append([]byte(nil), line...):
	default:
	}
	return len(line), nil
}
