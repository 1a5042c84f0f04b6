package node

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/raftlog"
)

func say(text string) func([]byte) []byte {
	return func(dst []byte) []byte { return append(dst, text...) }
}

// fakeLog is a log that answers each entry only when answer is called.
type fakeLog struct {
	mu      sync.Mutex
	entries []*fakeProposal
}

type fakeProposal struct {
	data   []byte
	done   chan struct{}
	result any
	err    error
}

func (p *fakeProposal) Wait(context.Context) (any, uint64, uint64, error) {
	<-p.done
	return p.result, 0, 0, p.err
}

func (l *fakeLog) propose(data []byte) proposal {
	p := &fakeProposal{data: data, done: make(chan struct{})}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = append(l.entries, p)
	return p
}

// answer answers entry i with an error, or with n outcomes that all have the same code.
func (l *fakeLog) answer(i, n int, code machine.Code, err error) {
	l.mu.Lock()
	p := l.entries[i]
	l.mu.Unlock()
	outcomes := make([]machine.Outcome, n)
	for i := range outcomes {
		outcomes[i].Code = code
	}
	p.result, p.err = outcomes, err
	close(p.done)
}

func (l *fakeLog) len() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.entries)
}

func (l *fakeLog) proposer(limit int) *proposer {
	return newProposer(proposerOptions{
		propose: l.propose, controlIndex: func() uint64 { return 7 }, stamp: stampOne,
		awaitedEntries: new(atomic.Int64),
		commitLatency:  prometheus.NewHistogram(prometheus.HistogramOpts{}), limitBytes: limit,
	})
}

// told collects the outcomes that completions are told.
type told struct {
	mu  sync.Mutex
	all []string
}

func (l *told) as(name string) Completion { return toldOne{l, name} }

type toldOne struct {
	to   *told
	name string
}

func (o toldOne) Done(outcome *machine.Outcome, err error) {
	o.to.mu.Lock()
	defer o.to.mu.Unlock()
	if err != nil {
		o.to.all = append(o.to.all, o.name+": "+err.Error())
	} else {
		o.to.all = append(o.to.all, o.name+" "+outcome.Code.String())
	}
}

func (l *told) take() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := l.all
	l.all = nil
	return all
}

func TestProposerBatchesWhileTheLogIsBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, l := &fakeLog{}, &told{}
		p := log.proposer(1 << 20)
		add := func(name string) {
			if err := p.add(nil, Command{say(name), l.as(name)}); err != nil {
				t.Fatal(err)
			}
		}
		add("alone")
		synctest.Wait()
		for i := range 5 {
			add(fmt.Sprint("batch", i))
		}
		synctest.Wait()
		if log.len() != 1 {
			t.Fatalf("%d entries are on their way", log.len())
		}
		log.answer(0, 1, machine.CodeOK, nil)
		synctest.Wait()
		if got := l.take(); !slices.Equal(got, []string{"alone ok"}) {
			t.Errorf("told: %v", got)
		}
		if log.len() != 2 {
			t.Fatalf("five commands became %d entries", log.len()-1)
		}
		add("after")
		log.answer(1, 5, machine.CodeFull, nil)
		synctest.Wait()
		if got := l.take(); len(got) != 5 || got[4] != "batch4 full" {
			t.Errorf("told: %v", got)
		}
		log.answer(2, 1, machine.CodeOK, nil)
		synctest.Wait()
		if got := l.take(); !slices.Equal(got, []string{"after ok"}) {
			t.Errorf("told: %v", got)
		}
		if held := p.pendingBytes(); held != 0 {
			t.Errorf("%d bytes are still held", held)
		}
		p.close()
	})
}

// An entry that is large enough leaves while others are on their way. A small one waits, and gathers commands.
func TestProposerSendsLargeEntriesBesideOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, l := &fakeLog{}, &told{}
		p := log.proposer(64 << 20)
		add := func(name string, bytes, entries int) {
			t.Helper()
			if err := p.add(nil, Command{say(string(make([]byte, bytes))), l.as(name)}); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			if log.len() != entries {
				t.Fatalf("after %s there are %d entries, want %d", name, log.len(), entries)
			}
		}
		add("alone", 1, 1)
		add("small", 1, 1)
		for i := 2; i <= maxInFlight; i++ {
			add("large", eagerEntryBytes, i)
		}
		add("more", eagerEntryBytes, maxInFlight)
		log.answer(0, 1, machine.CodeOK, nil)
		synctest.Wait()
		if log.len() != maxInFlight+1 {
			t.Errorf("when there is room again there are %d entries", log.len())
		}
		log.answer(1, 2, machine.CodeOK, nil) // the small command left with the first large one
		for i := 2; i <= maxInFlight; i++ {
			log.answer(i, 1, machine.CodeOK, nil)
		}
		p.close()
		if got := l.take(); len(got) != maxInFlight+2 || got[0] != "alone ok" || got[1] != "small ok" {
			t.Errorf("told: %v", got)
		}
	})
}

// The entry cache counts the length of entries, so a small entry must not hold the memory of a large one.
func TestProposerGivesRoomBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, l := &fakeLog{}, &told{}
		p := log.proposer(4 * maxEntryBytes)
		for i, text := range []string{string(make([]byte, maxEntryBytes)), "small"} {
			if err := p.add(nil, Command{say(text), l.as(text)}); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			if data := log.entries[i].data; cap(data) > 4*len(data) {
				t.Errorf("an entry of %d bytes holds %d", len(data), cap(data))
			}
			log.answer(i, 1, machine.CodeOK, nil)
			synctest.Wait()
		}
		p.close()
	})
}

func TestProposerTellsEverybodyOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, l := &fakeLog{}, &told{}
		p := log.proposer(1 << 20)
		p.add(nil, Command{say("a"), l.as("a")})
		synctest.Wait()
		p.add(nil, Command{say("b"), l.as("b")})
		log.answer(0, 1, machine.CodeOK, raftlog.ErrLeadershipLost)
		synctest.Wait()
		p.add(nil, Command{say("c"), l.as("c")})
		p.addNow(Command{say("d"), l.as("d")})
		log.answer(1, 3, machine.CodeOK, nil) // the entry has one command, not three
		synctest.Wait()
		log.answer(2, 2, machine.CodeOK, raftlog.ErrShutdown)
		p.close()
		want := []string{
			"a: " + raftlog.ErrLeadershipLost.Error(), "b: " + ErrOutcomeLost.Error(),
			"c: " + raftlog.ErrShutdown.Error(),
			"d: " + raftlog.ErrShutdown.Error(),
		}
		if got := l.take(); !slices.Equal(got, want) {
			t.Errorf("told: %v", got)
		}
		if err := p.add(nil, Command{say("e"), l.as("e")}); !errors.Is(err, raftlog.ErrShutdown) {
			t.Errorf("after close: %v", err)
		}
		if got := l.take(); got != nil {
			t.Errorf("told, though refused: %v", got)
		}
	})
}

func TestProposerMakesWaitAndRefuses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, l := &fakeLog{}, &told{}
		p := log.proposer(maxEntryBytes)
		big := string(make([]byte, maxEntryBytes))
		if err := p.add(nil, Command{say(big), l.as("big")}); err != nil {
			t.Fatal(err)
		}
		// Commands that free memory still get in.
		if err := p.addRelief(nil, Command{say("ack"), l.as("ack")}); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if err := p.add(nil, Command{say("x"), l.as("x")}); !errors.Is(err, raftlog.ErrUnavailable) {
			t.Fatalf("above the limit: %v", err)
		}
		if took := time.Since(began); took != admitTimeout {
			t.Errorf("refused after %v", took)
		}
		go func() {
			time.Sleep(time.Second)
			log.answer(0, 1, machine.CodeOK, nil)
		}()
		if err := p.add(nil, Command{say("y"), l.as("y")}); err != nil {
			t.Errorf("when there is room again: %v", err)
		}
		// refuse ends the wait of callers that wait for room.
		if err := p.add(nil, Command{say(big), l.as("big2")}); err != nil {
			t.Fatal(err)
		}
		go func() {
			time.Sleep(time.Second)
			p.refuseCommands()
		}()
		if err := p.add(nil, Command{say("z"), l.as("z")}); !errors.Is(err, raftlog.ErrShutdown) {
			t.Errorf("when it takes no more: %v", err)
		}
		synctest.Wait()
		for i := 1; i < log.len(); i++ {
			log.answer(i, 1, machine.CodeOK, raftlog.ErrShutdown)
			synctest.Wait()
		}
		p.close()
		got := l.take()
		slices.Sort(got)
		if len(got) != 4 {
			t.Errorf("told: %v", got)
		}
	})
}

// TestProposerKeepsTogether checks that no other command gets between commands that were proposed together.
func TestProposerKeepsTogether(t *testing.T) {
	header := len(machine.AppendEntryHeader(nil, 1, 7))
	var all []byte
	l := &told{}
	p := newProposer(proposerOptions{
		// Every command is one byte, and every entry is answered at once.
		propose: func(data []byte) proposal {
			all = append(all, data[header:]...)
			answered := &fakeProposal{done: make(chan struct{}), result: make([]machine.Outcome, len(data)-header)}
			close(answered.done)
			return answered
		},
		controlIndex: func() uint64 { return 7 }, stamp: stampOne, awaitedEntries: new(atomic.Int64),
		commitLatency: prometheus.NewHistogram(prometheus.HistogramOpts{}), limitBytes: 1 << 20,
	})
	var adding sync.WaitGroup
	for i := range 8 {
		adding.Go(func() {
			name := string(rune('a' + i))
			for range 100 {
				p.add(nil, Command{say(name), l.as(name)}, Command{say(name), l.as(name)})
			}
		})
	}
	adding.Wait()
	p.close()
	if len(all) != 1600 || len(l.take()) != 1600 {
		t.Fatalf("%d commands came", len(all))
	}
	for i := 0; i < len(all); i += 2 {
		if all[i] != all[i+1] {
			t.Fatalf("at %d stands %s", i, all[i:i+2])
		}
	}
}

func stampOne() (int64, *machine.SetTime) { return 1, nil }

// timedLog commits every entry after commitTime, and counts entries.
type timedLog struct{ entries atomic.Int64 }

const commitTime = 700 * time.Microsecond

func (l *timedLog) proposer() *proposer {
	return newProposer(proposerOptions{
		controlIndex: func() uint64 { return 7 }, stamp: stampOne, awaitedEntries: new(atomic.Int64),
		commitLatency: prometheus.NewHistogram(prometheus.HistogramOpts{}), limitBytes: 1 << 20,
		propose: func([]byte) proposal {
			l.entries.Add(1)
			p := &fakeProposal{done: make(chan struct{})}
			time.AfterFunc(commitTime, func() { close(p.done) })
			return p
		},
	})
}

type answered chan struct{}

func (s answered) Done(*machine.Outcome, error) { close(s) }

// timed proposes a command, and returns how long its answer took.
func timed(t *testing.T, p *proposer) time.Duration {
	begun, done := time.Now(), make(answered)
	if err := p.add(nil, Command{say("command"), done}); err != nil {
		t.Error(err)
		return 0
	}
	<-done
	return time.Since(begun)
}

// A steady stream shares entries, at a bounded cost in latency. A command that comes after the stream does not wait.
func TestProposerGathersASteadyStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log timedLog
		p := log.proposer()
		defer p.close()
		var all sync.WaitGroup
		for range 2000 {
			all.Go(func() {
				if took := timed(t, p); took > lingerTime+commitTime {
					t.Errorf("a command took %v", took)
				}
			})
			time.Sleep(499 * time.Microsecond)
		}
		all.Wait()
		if n, most := log.entries.Load(), int64(time.Second/lingerTime)+20; n > most {
			t.Errorf("2,000 commands in a second made %d entries, want at most %d", n, most)
		}
		time.Sleep(lingerTime)
		if took := timed(t, p); took != commitTime {
			t.Errorf("a single command took %v, want %v", took, commitTime)
		}
	})
}

// Requests that arrive together share an entry. Go's scheduler sometimes departs from its order, hence the margin.
func TestProposerLetsRunnableCommandsJoin(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	synctest.Test(t, func(t *testing.T) {
		var log timedLog
		p := log.proposer()
		defer p.close()
		const rounds = 200
		for range rounds {
			time.Sleep(2 * lingerTime)
			var all sync.WaitGroup
			for range 4 {
				all.Go(func() { timed(t, p) })
			}
			all.Wait()
		}
		if n := log.entries.Load(); n > rounds*5/4 {
			t.Errorf("%d bursts of commands made %d entries", rounds, n)
		}
	})
}

// Clients that wait for their answers share one entry, which leaves when the last of them has sent again.
func TestProposerDoesNotDelayWaitingClients(t *testing.T) {
	for _, clients := range []int{1, 2, 5} {
		synctest.Test(t, func(t *testing.T) {
			var log timedLog
			p := log.proposer()
			defer p.close()
			const rounds, spacing = 100, 20 * time.Microsecond
			var all sync.WaitGroup
			for c := range clients {
				all.Go(func() {
					for round := range rounds {
						time.Sleep(time.Duration(1+c) * spacing)
						took := timed(t, p)
						settled := round >= 10 && round < rounds-10
						if want := commitTime + time.Duration(clients-1-c)*spacing; settled && took != want {
							t.Errorf("client %d of %d waited %v in round %d, want %v", c+1, clients, took, round, want)
							return
						}
					}
				})
			}
			all.Wait()
		})
	}
}

// A client batches the messages of its waiting callers, so the same work can come as fewer commands.
func TestProposerDoesNotDelayAFullBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log timedLog
		p := log.proposer()
		defer p.close()
		send := func(commands int) time.Duration {
			begun, batch := time.Now(), make([]Command, commands)
			for i := range batch {
				batch[i] = Command{say(strings.Repeat("m", 240/commands)), make(answered)}
			}
			if err := p.add(nil, batch...); err != nil {
				t.Fatal(err)
			}
			<-batch[commands-1].Completion.(answered)
			return time.Since(begun)
		}
		for range len(p.recent) {
			send(3)
		}
		if took := send(1); took != commitTime {
			t.Errorf("the batch took %v, want %v", took, commitTime)
		}
	})
}
