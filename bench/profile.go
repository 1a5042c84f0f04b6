package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"runtime/trace"
	"strconv"
	"time"
)

// Profiler writes profiles of this process: NAME.cpu, .heap, .mutex and .block for `go tool pprof`, NAME.trace for `go
// tool trace`.
type Profiler struct {
	Dir  string
	Name string

	cpu    *os.File // nil while nothing is profiled
	traced chan error
}

const (
	// traceFor is how much of the beginning is traced: a busy node writes tens of megabytes a second.
	traceFor = 300 * time.Millisecond
	// One in mutexFraction contended locks is recorded, and on average one wait in each blockRate of waiting.
	mutexFraction   = 100
	blockRate       = 10 * time.Microsecond
	profileFileMode = 0o644
)

func (p *Profiler) path(kind string) string { return filepath.Join(p.Dir, p.Name+"."+kind) }

func (p *Profiler) create(kind string) (*os.File, error) {
	return os.OpenFile(p.path(kind), os.O_CREATE|os.O_TRUNC|os.O_WRONLY, profileFileMode)
}

// Start starts the profiles.
func (p *Profiler) Start() (err error) {
	if p.cpu, err = p.create("cpu"); err != nil {
		return err
	}
	traced, err := p.create("trace")
	if err != nil {
		return err
	}
	runtime.SetMutexProfileFraction(mutexFraction)
	runtime.SetBlockProfileRate(int(blockRate))
	if err := errors.Join(pprof.StartCPUProfile(p.cpu), trace.Start(traced)); err != nil {
		return err
	}
	p.traced = make(chan error, 1)
	time.AfterFunc(traceFor, func() {
		trace.Stop()
		p.traced <- traced.Close()
	})
	return nil
}

// Stop writes the profiles. It does nothing if this process was not told to start them, as after a restart.
func (p *Profiler) Stop() error {
	if p.cpu == nil {
		return nil
	}
	pprof.StopCPUProfile()
	err := errors.Join(p.cpu.Close(), <-p.traced)
	p.cpu = nil
	runtime.GC() // the heap profile is of the last collection
	for _, kind := range []string{"heap", "mutex", "block"} {
		f, created := p.create(kind)
		if created != nil {
			return errors.Join(err, created)
		}
		err = errors.Join(err, pprof.Lookup(kind).WriteTo(f, 0), f.Close())
	}
	runtime.SetMutexProfileFraction(0)
	runtime.SetBlockProfileRate(0)
	return err
}

// Serve lets another process start and stop the profiles over a Unix socket, and ask for [Allocated], until this
// process exits.
func (p *Profiler) Serve(socket string) error {
	if info, err := os.Lstat(socket); err == nil && info.Mode()&os.ModeSocket != 0 {
		os.Remove(socket) // left by the process before this one
	}
	l, err := net.Listen("unix", socket)
	if err != nil {
		return err
	}
	server := &http.Server{Handler: p.handler(), ReadHeaderTimeout: time.Second}
	go server.Serve(l)
	return nil
}

func (p *Profiler) handler() http.Handler {
	mux := http.NewServeMux()
	for path, do := range map[string]func() error{"POST /start": p.Start, "POST /stop": p.Stop} {
		mux.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) {
			if err := do(); err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
			}
		})
	}
	mux.HandleFunc("POST /allocated", func(w http.ResponseWriter, _ *http.Request) {
		var mem runtime.MemStats
		runtime.ReadMemStats(&mem)
		fmt.Fprint(w, mem.TotalAlloc)
	})
	return mux
}

// Profile returns a function for [Options.Measuring]. It starts the profiles of this process and of those that serve at
// the sockets.
func Profile(dir string, sockets []string) func() (stop func() error, err error) {
	own := &Profiler{Dir: dir, Name: clientName}
	return func() (func() error, error) {
		for _, s := range sockets {
			if _, err := ask(s, "start"); err != nil {
				return nil, err
			}
		}
		stop := func() error {
			err := own.Stop()
			for _, s := range sockets {
				_, stopped := ask(s, "stop")
				err = errors.Join(err, stopped)
			}
			return err
		}
		return stop, own.Start()
	}
}

// Allocated returns how many bytes the processes that serve at the sockets have allocated on their heaps since they
// started, including the bytes that are free again.
func Allocated(sockets []string) (sum int64, err error) {
	for _, s := range sockets {
		answer, err := ask(s, "allocated")
		if err != nil {
			return 0, err
		}
		n, err := strconv.ParseInt(answer, 10, 64)
		if err != nil {
			return 0, fmt.Errorf("profiling: %w", err)
		}
		sum += n
	}
	return sum, nil
}

// ask sends a request to the profiler behind a socket, and returns its answer.
func ask(socket, what string) (string, error) {
	transport := &http.Transport{DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			var d net.Dialer
			return d.DialContext(ctx, "unix", socket)
		}}
	c := http.Client{Transport: transport, Timeout: time.Minute}
	r, err := c.Post("http://profiler/"+what, "", nil)
	if err != nil {
		return "", fmt.Errorf("profiling: %w", err)
	}
	defer r.Body.Close()
	text, err := io.ReadAll(io.LimitReader(r.Body, 1<<10))
	if err != nil {
		return "", fmt.Errorf("profiling: %w", err)
	}
	if r.StatusCode != http.StatusOK {
		return "", fmt.Errorf("profiling: %s", text)
	}
	return string(text), nil
}
