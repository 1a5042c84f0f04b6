// Package rekeytest stops each command that changes an identity before and after each of its requests and file writes.
// Places that the same changes precede count as one state. From each state, with and without an active program of the
// service, it continues with each such command or a move to another cluster, and with each version of the credentials
// file. The cluster runs in virtual time, and the service has two mailboxes.
//
// The test's operator does only what errors and warnings advise. A command that refuses must have changed nothing. In
// the end all accepted mail must open, new mail must flow, a forged message must stay refused, and so must stolen
// copies. docs/internals/testing.md has the commands that run the cases.
package rekeytest

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/test/sim/bubble"
	"github.com/sealmq/sealmq/wire"
)

var (
	all  = flag.Bool("all", false, "run all cases, and not a sample")
	seed = flag.Uint64("seed", 1, "the seed that chooses the sample")
)

// sampleFor is how long a run without -all begins further cases.
const sampleFor = time.Minute

// A start is a command that is stopped, with what has happened before.
type start struct {
	name    string
	before  func(*site)
	command command
}

var starts = []start{
	{"prepare", nil, prepare},
	{"switch", (*site).prepareKey, switchKey},
	{"rekey", nil, rekeyNow},
	{"rekey-prepared", (*site).prepareKey, rekeyNow},
	{"update-switched", (*site).prepareAndSwitch, update},
	{"new-key", nil, newTLSKey},
	{"stolen", nil, stolen},
	{"stolen-switched", (*site).switchWithACopy, stolen},
	{"reclaim", (*site).replaceWithoutReclaiming, reclaim},
	{"directory", (*site).unpackFile, rekeyDirectory},
}

// A state is what a command has left when it was stopped.
type state struct {
	start
	atOnce  int  // the number of mailboxes that the command transfers at a time
	changes int  // that the command has made
	copies  int  // of the file that the operator can hold by then
	blocked bool // The service's programs cannot connect, so it makes no difference whether one is active.
}

// listStates runs a command to its end, once for each order of its transfers. It returns the number of places at which
// the command can stop, which are before and after each request and each write, and the states that these leave. Two
// places leave the same state if the same changes have preceded them.
func listStates(t *testing.T, from start) (places int, states []state) {
	var seen []string
	orders := []int{1, len(mailboxes)}
	if from.command == rekeyDirectory || from.command == reclaim { // Other starts cover their parallel transfers.
		orders = orders[:1]
	}
	for _, atOnce := range orders {
		bubble.Run(t, func(t *testing.T) {
			s := newSite(t, from, atOnce)
			wasBlocked := !s.canConnect(s.deployed)
			run := s.runCommand(from.command, never)
			s.ok(run.err)
			places += 2 * run.steps
			for n := range len(run.changes) + 1 {
				if history := strings.Join(run.changes[:n], ","); !slices.Contains(seen, history) {
					seen = append(seen, history)
					blocked := wasBlocked || slices.Contains(run.changes[:n], wire.TypeBlockAdd.String())
					copies := run.copiesAfter[n]
					if from.command == rekeyDirectory { // The file is packed after the command has stopped.
						copies = len(s.copies)
					}
					states = append(states, state{from, atOnce, n, copies, blocked})
				}
			}
		})
	}
	return places, states
}

// A scenario is one case of the test.
type scenario struct {
	state
	active bool // a program of the service sends while the change is unfinished
	next   command
	copy   int // the index of the file with which the operator continues
}

func (c scenario) String() string {
	program := map[bool]string{false: "idle", true: "active"}[c.active]
	return fmt.Sprintf("%s,by%d,after%d,%s,%s,copy%d", c.name, c.atOnce, c.changes, program, c.next, c.copy)
}

func listScenarios(states []state) (list []scenario) {
	for _, s := range states {
		if s.command == rekeyDirectory {
			list = append(list, scenario{s, false, rekeyDirectory, 0}, scenario{s, true, rekeyDirectory, 0})
		}
		for _, next := range []command{prepare, switchKey, rekeyNow, update, newTLSKey, stolen, reclaim, move} {
			for i := range s.copies {
				list = append(list, scenario{s, false, next, i})
				if !s.blocked {
					list = append(list, scenario{s, true, next, i})
				}
			}
		}
	}
	return list
}

func (c scenario) run(t *testing.T) {
	var moving *cargo
	bubble.Run(t, func(t *testing.T) {
		s := newSite(t, c.start, c.atOnce)
		s.runCommand(c.command, c.changes)
		s.sendMail(c.active)
		s.takeCopy(min(c.copy, len(s.copies)-1))
		s.complete(c.next)
		if moving = s.cargo; moving == nil {
			s.checkMail()
			s.checkRevocation()
		}
	})
	if moving != nil && !t.Failed() {
		bubble.Run(t, moving.unload)
	}
}

func TestInterruptions(t *testing.T) {
	began := time.Now()
	var states []state
	places := 0
	for _, from := range starts {
		n, found := listStates(t, from)
		places, states = places+n, append(states, found...)
	}
	cases := listScenarios(states)
	t.Logf("%d places to stop at, %d states, %d cases", places, len(states), len(cases))
	rand.New(rand.NewPCG(*seed, 0)).Shuffle(len(cases), func(i, j int) { cases[i], cases[j] = cases[j], cases[i] })

	// Each worker runs its share in turn, because parallel subtests would all begin before the time is known.
	const workers = 2
	for w := range workers {
		t.Run(fmt.Sprint("share", w), func(t *testing.T) {
			t.Parallel()
			ran := 0
			for i := w; i < len(cases) && (*all || ran == 0 || time.Since(began) < sampleFor); i += workers {
				t.Run(cases[i].String(), func(t *testing.T) {
					ran++
					cases[i].run(t)
				})
			}
			t.Logf("ran %d cases", ran)
		})
	}
}
