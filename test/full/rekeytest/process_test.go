package rekeytest

import (
	"context"
	"errors"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sealmq/sealmq/internal/rig"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/test/sim/simdisk"
	"github.com/sealmq/sealmq/wire"
)

// never is the limit of a command that is not stopped.
const never = math.MaxInt

// reads are the requests that change nothing. Any other counts as a change.
var reads = []wire.Type{
	wire.TypePing, wire.TypeSlotMap, wire.TypeClusterStatus, wire.TypeResolve, wire.TypeKeyLookup, wire.TypeKeyringGet,
	wire.TypeLabelsGet, wire.TypeMailboxShow, wire.TypeMailboxList, wire.TypeStatementList, wire.TypeNodeList,
	wire.TypeGrantList, wire.TypeBlockList, wire.TypePeek, wire.TypeSessionGet,
	wire.TypePrincipalList, wire.TypeCertificateGet, wire.TypeMailboxExplain,
}

// A process is one run of a command. It sees each request and each write, and dies before a change that is beyond its
// limit. A dead process changes nothing, so it cannot clean up.
type process struct {
	site  *site
	limit int
	kill  context.CancelFunc

	mu          sync.Mutex
	dead        bool
	steps       int
	changes     []string
	remembered  int   // how many of the changes are pins or notes of a successor, which even a refused command saves
	copiesAfter []int // how many copies of the file there were after each number of changes

	said []string
	err  error
}

// admitStep reports whether the process lives to take a step. change is empty if the step leaves nothing behind.
func (p *process) admitStep(change string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if change != "" && !p.dead {
		p.noteCopies()
		p.dead = len(p.changes) == p.limit
	}
	if p.dead {
		time.AfterFunc(time.Second, p.kill) // The requests that are on their way arrive first.
		return false
	}
	p.steps++
	if change != "" {
		p.changes = append(p.changes, change)
	}
	return true
}

func (p *process) noteCopies() {
	p.site.keepCopy()
	p.copiesAfter = append(p.copiesAfter, len(p.site.copies))
}

func (p *process) judgeRequest(_ string, request uint8) (code uint16, done bool) {
	change := wire.Type(request).String()
	if slices.Contains(reads, wire.Type(request)) {
		change = ""
	}
	if !p.admitStep(change) {
		return uint16(wire.CodeUnavailable), false
	}
	return 0, false
}

// leavesTrace reports whether a call changes what a later command can read. That excludes empty directories, and the
// hidden files, which are locks and unfinished writes.
func leavesTrace(c simdisk.Call) bool {
	switch hidden := strings.HasPrefix(filepath.Base(c.Path), "."); c.Op {
	case simdisk.OpRename, simdisk.OpLink:
		return true
	case simdisk.OpMkdir, simdisk.OpSync, simdisk.OpSyncDir:
		return false
	case simdisk.OpRemove:
		_, err := files.Stat(c.Path)
		return !hidden && err == nil
	default:
		return !hidden
	}
}

func (p *process) judgeDiskCall(c simdisk.Call) simdisk.Fault {
	if !c.Op.Changes() {
		return simdisk.Fault{}
	}
	change := ""
	if leavesTrace(c) {
		change = string(c.Op)
	}
	if !p.admitStep(change) {
		return simdisk.Fault{Err: errors.New("the process is dead")}
	}
	dir := filepath.Dir(c.Path)
	if change != "" && (strings.Contains(dir, ".state") || strings.HasSuffix(dir, "signed/replaced")) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.remembered++
	}
	return simdisk.Fault{}
}

// runCommand runs a command with the operator's file, and lets it make at most limit changes.
func (s *site) runCommand(c command, limit int) *process {
	ctx, kill := context.WithCancel(s.ctx)
	defer kill()
	p := &process{site: s, limit: limit, kill: kill}
	disk := files.DiskOf(s.world.Scratch).(*simdisk.Disk)
	disk.SetHook(p.judgeDiskCall)
	remove := rig.Install(&rig.Rig{Fault: p.judgeRequest}, s.cluster.Cluster)
	p.err = p.execute(ctx, c)
	remove()
	disk.SetHook(nil)
	if c == rekeyDirectory {
		s.packDirectory()
	}
	p.noteCopies()
	s.Logf("%s with copy %d: %v\nchanges: %v\nsaid: %q", c, s.inHand, p.err, p.changes, p.said)
	time.Sleep(2 * time.Second) // A pin has its time in seconds.
	return p
}
