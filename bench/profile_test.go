package bench

import (
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"testing"
)

// TestAllocated: the figure is the sum of all processes, and includes memory that is free again.
func TestAllocated(t *testing.T) {
	dir, err := os.MkdirTemp("", "") // the name of a socket must be short
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	socket := filepath.Join(dir, "s")
	if _, err := Allocated([]string{socket}); err == nil {
		t.Error("a process that does not answer counts as one without allocations")
	}
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: new(Profiler).handler()}
	defer server.Close()
	go server.Serve(l)
	twice := []string{socket, socket}
	before, err := Allocated(twice)
	if err != nil {
		t.Fatal(err)
	}
	const size = 64 << 20
	runtime.KeepAlive(make([]byte, size))
	runtime.GC()
	after, err := Allocated(twice)
	if err != nil {
		t.Fatal(err)
	}
	if grown := after - before; grown < 2*size || grown > 3*size {
		t.Errorf("two processes that each allocate %d bytes report %d", size, grown)
	}
}
