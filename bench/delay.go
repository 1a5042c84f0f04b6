package bench

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"slices"
	"time"

	"github.com/sealmq/sealmq/internal/sys/network"
	"github.com/sealmq/sealmq/manage/local"
)

// Delays make servers on one machine wait as they would in a cloud. Helper processes add them from outside, so they
// are the same for every broker.
type Delays struct {
	RoundTrip time.Duration // between two servers
	Fsync     time.Duration // in every call of fsync and fdatasync
	// Helper has the arguments with which this program calls [ServeDelay] with the arguments after them.
	Helper []string

	helpers    []helper
	measuredUS float64
}

// helper is a process that ends when its standard input is closed.
type helper struct {
	*exec.Cmd
	input io.WriteCloser
}

// Define adds a flag for each delay.
func (d *Delays) Define(f Flags) {
	f.DurationVar(&d.RoundTrip, "round-trip", 0, "delay to add to each round trip between two nodes, up to 200ms")
	f.DurationVar(&d.Fsync, "fsync-delay", 0, "delay to add to each fsync on Linux, also in the setup, up to 200ms")
}

// maxDelay catches a wrong unit. An fsync delay near it already makes the setup take more than a minute.
const maxDelay = 200 * time.Millisecond

// Check rejects invalid delays.
func (d *Delays) Check() error {
	check := func(flag string, delay time.Duration) error {
		if delay < 0 || delay > maxDelay {
			return fmt.Errorf("--%s %v: must be between 0 and %v", flag, delay, maxDelay)
		}
		return nil
	}
	return cmp.Or(check("round-trip", d.RoundTrip), check("fsync-delay", d.Fsync))
}

// SlowFsync adds the delay to each fsync of this process and of the processes that it starts. That cannot be undone:
// after Close, fsync fails.
func (d *Delays) SlowFsync() error {
	if d.Fsync == 0 {
		return nil
	}
	return d.startFsyncHelper()
}

// ControlDisks returns a function that delays each fsync of one process, until it is called again. It works for the
// processes that this one starts afterwards. It cannot be undone, or combined with [Delays.SlowFsync].
func (d *Delays) ControlDisks() (delayDisk func(pid int, by time.Duration) error, err error) {
	if err := d.startFsyncHelper(); err != nil {
		return nil, err
	}
	orders := d.helpers[len(d.helpers)-1].input
	return func(pid int, by time.Duration) error {
		_, err := fmt.Fprintln(orders, pid, by.Nanoseconds())
		return err
	}, nil
}

func (d *Delays) startFsyncHelper() error {
	calls, err := interceptFsync()
	if err != nil {
		return fmt.Errorf("cannot delay fsync on this system: %w", err)
	}
	return d.start([]*os.File{calls}, "fsync", d.Fsync.String())
}

// Forward returns the addresses at which servers must dial each other to have the round trip. Without one, these are
// the servers' own addresses. The servers must not run yet. others are the other addresses that they will listen on.
func (d *Delays) Forward(servers, others []string) (addresses []string, err error) {
	if d.RoundTrip == 0 {
		return servers, nil
	}
	for _, address := range slices.Concat(servers, others) { // so that the system does not choose it for a forwarder
		held, err := network.Listen(address)
		if err != nil {
			return nil, err
		}
		defer held.Close()
	}
	echo, err := network.Listen("127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	defer echo.Close()
	targets := append(slices.Clone(servers), echo.Addr().String())
	var files []*os.File
	for range targets {
		l, err := network.Listen("127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		f, err := l.(*net.TCPListener).File()
		if l.Close(); err != nil {
			return nil, err
		}
		addresses, files = append(addresses, l.Addr().String()), append(files, f)
	}
	if err := d.start(files, append([]string{"forward", (d.RoundTrip / 2).String()}, targets...)...); err != nil {
		return nil, err
	}
	d.measuredUS, err = measureRoundTrip(echo, addresses[len(servers)])
	return addresses[:len(servers)], err
}

// start starts a helper, which takes over the files.
func (d *Delays) start(files []*os.File, args ...string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	h := helper{Cmd: exec.Command(self, slices.Concat(d.Helper, args)...)}
	h.ExtraFiles, h.Stderr = files, os.Stderr
	local.LeaveProcessGroup(h.Cmd)
	if h.input, err = h.StdinPipe(); err == nil {
		err = h.Start()
	}
	for _, f := range files {
		f.Close()
	}
	if err == nil {
		d.helpers = append(d.helpers, h)
	}
	return err
}

// Note adds the delays to a report.
func (d *Delays) Note(r *Report) {
	r.Settings.RoundTripUS, r.Settings.FsyncDelayUS = d.RoundTrip.Microseconds(), d.Fsync.Microseconds()
	r.Machine.RoundTripP50US = d.measuredUS
}

// Close ends the helpers.
func (d *Delays) Close() {
	for _, h := range d.helpers {
		h.input.Close()
		_ = h.Wait() // a helper prints its own errors
	}
	d.helpers = nil
}

// measureRoundTrip returns the median time, in microseconds, that a byte takes to a listener and back through address.
func measureRoundTrip(echo net.Listener, address string) (float64, error) {
	c, err := net.Dial("tcp", address)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	go func() {
		if far, err := echo.Accept(); err == nil {
			_, _ = io.Copy(far, far) // until c is closed
			far.Close()
		}
	}()
	var all []float64
	for b, end := []byte{0}, time.Now().Add(200*time.Millisecond); len(all) < 3 || time.Now().Before(end); {
		begun := time.Now()
		if _, err = c.Write(b); err == nil {
			_, err = c.Read(b)
		}
		if err != nil {
			return 0, fmt.Errorf("measuring the round trip: %w", err)
		}
		all = append(all, float64(time.Since(begun).Microseconds()))
	}
	return median(all), nil
}

// firstFile is the descriptor of the first file that a helper takes over.
const firstFile = 3

// ServeDelay is the work of a helper process of [Delays]. It returns when standard input ends.
func ServeDelay(args []string) error {
	if len(args) < 2 || args[0] != "fsync" && args[0] != "forward" {
		return errors.New("only a benchmark starts this command")
	}
	delay, err := time.ParseDuration(args[1])
	if err != nil {
		return err
	}
	ended := make(chan error, len(args))
	var sick sickDisk
	if args[0] == "fsync" {
		go func() { ended <- delayCalls(firstFile, delay, sick.delayThread) }()
	}
	for i, target := range args[2:] {
		l, err := net.FileListener(os.NewFile(uintptr(firstFile+i), target))
		if err != nil {
			return err
		}
		go func() { ended <- forward(l, target, delay) }()
	}
	go func() { ended <- sick.followOrders(os.Stdin) }()
	return <-ended
}

// forward connects whoever dials l to target, with a delay in each direction.
func forward(l net.Listener, target string, delay time.Duration) error {
	for {
		near, err := l.Accept()
		if err != nil {
			return err
		}
		far, err := net.Dial("tcp", target)
		if err != nil { // the server has not started yet
			near.Close()
			continue
		}
		Relay(near, far, func() time.Duration { return delay })
	}
}

// Relay joins two connections until one ends. It calls delay for the time that each piece of data takes.
func Relay(a, b net.Conn, delay func() time.Duration) {
	go copyLate(a, b, delay)
	go copyLate(b, a, delay)
}

// copyLate passes bytes on after a delay, and goes on reading meanwhile, as a long cable does.
func copyLate(to, from net.Conn, delay func() time.Duration) {
	type piece struct {
		bytes []byte
		due   time.Time
	}
	pieces := make(chan piece, 1024)
	defer close(pieces)
	go func() {
		defer to.Close()
		for p := range pieces {
			sleepExactly(time.Until(p.due))
			_, _ = to.Write(p.bytes) // if it fails, the other direction ends both
		}
	}()
	buf := make([]byte, 64<<10)
	for n, err := from.Read(buf); err == nil; n, err = from.Read(buf) {
		pieces <- piece{bytes.Clone(buf[:n]), time.Now().Add(delay())}
	}
}
