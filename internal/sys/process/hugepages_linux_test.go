package process

import (
	"bufio"
	"fmt"
	"math"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"unsafe"

	"github.com/sealmq/sealmq/test/testkit"
)

// flagsAt returns the flags of the mapping that contains an address, as in /proc/self/smaps.
func flagsAt(t *testing.T, address uintptr) []string {
	t.Helper()
	f, err := os.Open("/proc/self/smaps")
	if err != nil {
		testkit.CannotRun(t, "no list of mappings: "+err.Error())
	}
	defer f.Close()
	within := false
	for lines := bufio.NewScanner(f); lines.Scan(); {
		var from, to uintptr
		if n, _ := fmt.Sscanf(lines.Text(), "%x-%x ", &from, &to); n == 2 {
			within = from <= address && address < to
		}
		if flags, ok := strings.CutPrefix(lines.Text(), "VmFlags:"); ok && within {
			return strings.Fields(flags)
		}
	}
	testkit.CannotRun(t, "the kernel shows no flags of mappings")
	return nil
}

// peakBytes returns the most memory that this process has used since the last call.
func peakBytes(t *testing.T) int {
	t.Helper()
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		testkit.CannotRun(t, "no state of this process: "+err.Error())
	}
	if err := os.WriteFile("/proc/self/clear_refs", []byte("5"), 0); err != nil {
		testkit.CannotRun(t, "the kernel does not forget a peak: "+err.Error())
	}
	_, peak, _ := strings.Cut(string(status), "VmHWM:")
	var kib int
	if _, err := fmt.Sscan(peak, &kib); err != nil {
		t.Fatal(err)
	}
	return kib << 10
}

func TestTheHeapIsOnHugePages(t *testing.T) {
	if _, err := os.Stat("/sys/kernel/mm/transparent_hugepage"); err != nil {
		testkit.CannotRun(t, "a kernel without huge pages")
	}
	const heapBytes = 512 << 20
	// The heap now ends in memory that was used and is free again. Go would clear an allocation that begins there.
	last := make([]byte, 32<<20)
	clear(last)
	runtime.KeepAlive(last)
	runtime.GC()
	peakBytes(t)
	before := peakBytes(t)
	if err := thereIsRoom(heapBytes); err != nil {
		testkit.CannotRun(t, err.Error())
	}
	if err := HeapOnHugePages(heapBytes); err != nil {
		t.Fatal(err)
	}
	if grown := peakBytes(t) - before; !testkit.Race && grown > heapBytes/8 {
		t.Errorf("it took %d MiB of memory, not only addresses", grown>>20)
	}
	used := make([]byte, heapBytes/2) // more than the heap had before
	flags := flagsAt(t, uintptr(unsafe.Pointer(&used[len(used)/2])))
	if !slices.Contains(flags, "hg") {
		t.Errorf("a mapping of the heap has the flags %v, without hg", flags)
	}
	runtime.KeepAlive(used)
}

// HeapOnHugePages returns an error if there is not enough memory, so a node with such a configuration still starts.
func TestMoreHugePagesThanMemory(t *testing.T) {
	if err := HeapOnHugePages(math.MaxInt / 4); err == nil {
		t.Error("it was there")
	}
}
