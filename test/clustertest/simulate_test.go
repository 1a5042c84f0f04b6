package clustertest

import (
	"context"
	"crypto/tls"
	"io/fs"
	"net"
	"net/http"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/internal/sys/network"
	"github.com/sealmq/sealmq/test/harness"
	"github.com/sealmq/sealmq/test/sim/bubble"
	"github.com/sealmq/sealmq/test/sim/simdisk"
	"github.com/sealmq/sealmq/test/sim/simnet"
)

// latency is the one-way delay of the simulated network. It makes traffic take time, so that the periodic work of the
// nodes happens in the middle of it.
const latency = time.Millisecond

// simulate runs a test in virtual time on a simulated network, in parallel with other tests.
func simulate(t *testing.T, test func(*testing.T)) {
	t.Parallel()
	simulateAlone(t, test)
}

// simulateSubtest runs a simulated subtest. A simulated test cannot have subtests.
func simulateSubtest(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { simulate(t, test) })
}

// simulateAlone is [simulate] for a test that measures the whole process, and so cannot run in parallel.
func simulateAlone(t *testing.T, test func(*testing.T)) {
	bubble.Run(t, func(t *testing.T) {
		simnet.New(t, simnet.Options{MinLatency: latency})
		test(t)
	})
}

// tempDir returns an empty directory. It is on a simulated disk if the test is simulated.
func tempDir(t *testing.T) string {
	if bubble.ID() == 0 {
		return t.TempDir()
	}
	dir, _ := simdisk.TempDir(t)
	return dir
}

// Nearly every test of this package waits for something.
var (
	eventually = harness.Eventually
	poll       = harness.Poll
)

// barrier blocks the callers of pass while it is closed. Unlike a mutex, it lets virtual time advance meanwhile.
type barrier struct {
	mu     sync.Mutex
	opened chan struct{} // nil while the barrier is open
}

func (b *barrier) close() (open func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	opened := make(chan struct{})
	b.opened = opened
	return sync.OnceFunc(func() { close(opened) })
}

func (b *barrier) pass() {
	b.mu.Lock()
	opened := b.opened
	b.mu.Unlock()
	if opened != nil {
		<-opened
	}
}

// dialTLS connects to an address and completes the handshake.
func dialTLS(address string, config *tls.Config) (*tls.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	raw, err := network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	config = config.Clone()
	config.ServerName, _, _ = net.SplitHostPort(address)
	conn := tls.Client(raw, config)
	if err := conn.HandshakeContext(ctx); err != nil {
		raw.Close()
		return nil, err
	}
	return conn, nil
}

// webClient returns a client for the operator listener.
func webClient(config *tls.Config) *http.Client {
	config.NextProtos = nil
	transport := &http.Transport{TLSClientConfig: config, DialContext: network.DialContext}
	return &http.Client{Transport: transport, Timeout: patience}
}

// copyDir copies a directory tree on any kind of disk.
func copyDir(to, from string) error {
	return files.WalkDir(from, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		target := filepath.Join(to, path[len(from):])
		if e.IsDir() {
			return files.MkdirAll(target, 0o700)
		}
		data, err := files.ReadFile(path)
		if err != nil {
			return err
		}
		return files.WriteFile(target, data, 0o600)
	})
}
