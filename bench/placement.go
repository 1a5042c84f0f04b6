package bench

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/sealmq/sealmq/internal/sys/process"
)

// Placement maps the name of each process of a benchmark to its CPU.
type Placement map[string]int

// allowed returns the processors that this process was started on. It remembers them, because Keep may restrict the
// process to one of them.
var allowed = sync.OnceValues(process.Processors)

// ChoosePlacement assigns a CPU to the client (this process) and to each server, in order. Without pinning, the kernel
// moves their threads between a few shared CPUs, whereas each node of a real cluster has its own. ChoosePlacement
// returns nil, meaning no pinning, unless every CPU gets the same number of processes and that number is above one. It
// also returns nil if the system does not support pinning.
func ChoosePlacement(servers []string) Placement {
	free, err := allowed()
	if err != nil {
		return nil
	}
	return shareOut(free, append([]string{clientName}, servers...))
}

// clientName is the name of this process in a placement.
const clientName = "client"

// Keep pins the client and the servers to their CPUs. pids are the servers' process IDs.
func (p Placement) Keep(pids map[string]int) error {
	for name, processor := range p {
		pid, known := pids[name]
		if name == clientName {
			pid, known = os.Getpid(), true
		}
		if !known {
			continue
		}
		if err := process.StayOn(pid, processor); err != nil {
			return fmt.Errorf("pinning %s to CPU %d: %w", name, processor, err)
		}
	}
	return nil
}

// Release unpins this process and the processes that it starts afterwards.
func Release() {
	if free, err := allowed(); err == nil {
		process.StayOn(os.Getpid(), free...) // if this fails, Keep failed, too, and the process runs anywhere
	}
}

// shareOut gives every processor the same number of names that follow each other in the list. It returns nil if that is
// not possible, or if each processor would get only one.
func shareOut(processors []int, names []string) Placement {
	if len(processors) >= len(names) || len(names)%len(processors) != 0 {
		return nil
	}
	p := Placement{}
	for i, name := range names {
		p[name] = processors[i*len(processors)/len(names)]
	}
	return p
}

// String groups the processes by CPU, as in "client, n1 | n2, n3".
func (p Placement) String() string {
	on := map[int][]string{}
	for name, processor := range p {
		on[processor] = append(on[processor], name)
	}
	var groups []string
	for _, names := range on {
		slices.Sort(names)
		groups = append(groups, strings.Join(names, ", "))
	}
	slices.Sort(groups)
	return strings.Join(groups, " | ")
}
