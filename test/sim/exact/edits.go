package main

import (
	_ "embed"

	"github.com/sealmq/sealmq/test/sim/overlay"
)

// knownGo is the Go release that the edits were written for. To support another one, read the edited functions again,
// and run `make sim-exact`.
const knownGo = "go1.27"

var (
	//go:embed runtime.go.txt
	runtimeAddition string
	//go:embed maps.go.txt
	mapsAddition string
)

// hashFile has the hash functions for CPUs without AES.
const hashFile = "internal/runtime/maps/runtime_hash64.go"

// edits make the run of a synctest bubble a function of the program alone. Paths are relative to GOROOT/src.
var edits = []overlay.Edit{
	{File: "runtime/exact.go", New: runtimeAddition},

	// There is one processor, on every machine.
	before("runtime/proc.go", "if procresize(procs) != nil {",
		"procs, numCPUStartup, sched.customGOMAXPROCS = 1, 1, true"),
	after("runtime/debug.go", "func GOMAXPROCS(n int) int {", "n = 0"),

	// The goroutines of a bubble have their own queue. They keep the processor during system calls.
	after("runtime/proc.go", "func runqput(pp *p, gp *g, next bool) {",
		"if gp.bubble != nil { exactReady(gp, false); return }"),
	after("runtime/proc.go", "func runqempty(pp *p) bool {", "if !exact.queue.empty() { return false }"),
	before("runtime/proc.go", "// global runq\n", "if gp := exact.queue.pop(); gp != nil { return gp, false, false }"),
	{File: "runtime/proc.go", Old: "if preempted && sched.gcwaiting.Load() {",
		New: "if gp.bubble != nil { exactReady(gp, preempted) } else if preempted && sched.gcwaiting.Load() {"},
	{File: "runtime/proc.go", Old: "// never return\n\t}\n\tgoschedImpl(gp, false)",
		New: "// never return\n\t}\n\tgoschedImpl(gp, true)"},
	before("runtime/proc.go", "// Retake the P if it's there for more than 1 sysmon tick",
		"if thread.gp.bubble != nil { thread.resume(); goto done }"),

	// Garbage is collected only at fixed points, and the metrics of the runtime, which nodes report, are zero.
	after("runtime/mgc.go", "func (t gcTrigger) test() bool {", "if t.kind != gcTriggerCycle { return false }"),
	after("runtime/mgc.go", "func GC() {", "if getg().bubble != nil { return }"),
	after("runtime/synctest.go", "for {\n\t\tunlock(&bubble.mu)", "; exactCollect(gp)"),
	after("runtime/metrics/sample.go", "func Read(m []Sample) {",
		"defer func() { for i := range m { m[i].Value.scalar = 0 } }()"),

	// Random numbers repeat: those of package initialization, math/rand, crypto/rand, select and timers.
	before("runtime/rand.go", "globalRand.state.Init(*seed)", "*seed = [32]byte{1}"),
	after("runtime/rand.go", "func rand() uint64 {", "if getg().bubble != nil { return exactRand() }"),
	before("runtime/select.go", "pollorder[norder] = pollorder[j]",
		"if getg().bubble != nil { j = uint32(exactRand() % uint64(norder+1)) }"),
	{File: "runtime/time.go", Old: "t.rand = cheaprand()", New: "t.rand = uint32(exactRand())"},
	after("crypto/internal/sysrand/rand.go", "func Read(b []byte) {",
		"for i := range b { b[i] = byte(exactRand()) }; if true { return }"),
	{File: "crypto/internal/sysrand/rand.go", Old: "var firstUse atomic.Bool",
		New: "var firstUse atomic.Bool\n\n//go:linkname exactRand runtime.rand\nfunc exactRand() uint64"},

	// The order of a map depends neither on the CPU's instructions, nor on addresses, nor on the thread that made it.
	{File: "internal/runtime/maps/exact.go", New: mapsAddition},
	before("runtime/proc.go", "maps.AlgInit()", "maps.ExactHeap = mheap_.arenaHints.addr"),
	before("internal/runtime/maps/runtime_alg.go", "// Install AES hash algorithms", "if true { return }"),
	after(hashFile, "func memHash64Fallback(k uint64, seed uintptr) uintptr {",
		"if exactIsAddress(k) { return seed }"),
	after(hashFile, "func memHashFallback(p unsafe.Pointer, seed, s uintptr) uintptr {",
		"for i := uintptr(8); i <= s; i += 8 { if exactIsAddress(uint64(r8(add(p, i-8)))) { return seed } }"),
	after("runtime/rand.go", "func maps_rand() uint64 {", "if getg().bubble == nil { return 1 }"),

	// A select visits its channels by age instead of by address. That order decides between timers that fire together.
	after("runtime/chan.go", "bubble   *synctestBubble", "; serial uintptr"),
	before("runtime/chan.go", "c.dataqsiz = uint(size)", "exact.channels++; c.serial = exact.channels"),
	after("runtime/select.go", "func (c *hchan) sortkey() uintptr {", "if true { return c.serial }"),

	// Real time does not reach a bubble, through a mutex's starvation mode or through a package's record of its start.
	after("runtime/sema.go", "func internal_sync_nanotime() int64 {",
		"if b := getg().bubble; b != nil { return b.now }"),
	after("runtime/time.go", "func time_runtimeNow() (sec int64, nsec int32, mono int64) {",
		"if bubbleGen.Load() == 0 { return 1_767_225_600, 0, nanotime() }"),
}

// before inserts a statement before a text, on the same line, so that the line numbers in stack traces stay right.
func before(file, text, statement string) overlay.Edit {
	return overlay.Edit{File: file, Old: text, New: statement + "; " + text}
}

// after inserts a statement after a text, on the same line.
func after(file, text, statement string) overlay.Edit {
	return overlay.Edit{File: file, Old: text, New: text + statement + ";"}
}
