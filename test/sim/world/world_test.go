package world

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/test/sim/bubble"
)

func inWorld(t *testing.T, f func(*testing.T, *World)) {
	bubble.Run(t, func(t *testing.T) { f(t, New(t, Config{Seed: 1, Nodes: 3, Groups: 1})) })
}

func wantFailure(t *testing.T, w *World, text string) {
	t.Helper()
	if err := w.Err(); err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("the failure is %v, want %q\n%s", err, text, Tail(w.TraceText()))
	}
}

func TestNodeStaysDownUntilItsLastStart(t *testing.T) {
	inWorld(t, func(t *testing.T, w *World) {
		n := w.Nodes()[0]
		n.CutPower()
		n.Kill()
		n.Start()
		if Poll(w.Context(), 5*time.Second, n.Ready) {
			t.Error("one Start has undone two faults")
		}
		n.Start()
		if !w.AwaitHealthy(w.Context()) || w.Counts()[PowerCuts.Name] != 1 || w.Counts()[killed.Name] != 0 {
			t.Errorf("failure %v, events %v", w.Err(), w.Counts())
		}
	})
}

func TestUnexplainedExitFailsTheRun(t *testing.T) {
	inWorld(t, func(t *testing.T, w *World) {
		n := w.Nodes()[0]
		n.Stop()
		if err := files.Remove(n.Dir + "/data/RINGS"); err != nil {
			t.Fatal(err)
		}
		n.Start()
		Sleep(w.Context(), time.Second)
		wantFailure(t, w, "n1 exited, and no fault explains it")
	})
}

func TestUnexplainedErrorFailsTheRun(t *testing.T) {
	inWorld(t, func(t *testing.T, w *World) {
		w.logger("n1", w.Nodes()[0].serving()).Error("request failed")
		wantFailure(t, w, "n1 logged an error")
	})
}

func TestFloorNoticesLeftovers(t *testing.T) {
	inWorld(t, func(t *testing.T, w *World) {
		if !w.AwaitFloor(w.Context()) {
			t.Fatal(w.Err())
		}
		n := w.Nodes()[1]
		if err := files.WriteFile(n.Dir+"/data/leftover", []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := n.aboveFloor(); got != "keeps 1 bytes in leftover [leftover:1]" {
			t.Errorf("got %q", got)
		}
	})
}

func TestAmbushCutsInsideAWrite(t *testing.T) {
	inWorld(t, func(t *testing.T, w *World) {
		armed := w.Arm(Ambush{Watch: w.Nodes()[:1], Parts: []*Part{Journal}, With: w.Nodes()[:2]})
		victims := armed.Wait(w.Context(), time.Minute)
		synctest.Wait()
		counts := w.Counts()
		if len(victims) != 2 || counts[PowerCuts.Name] != 2 || counts[Journal.cut.Name] != 1 {
			t.Errorf("victims %v, events %v", victims, counts)
		}
	})
}

func TestGateAdmitsInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w World
		w.gate.changed.L = &w.gate.mu
		admitted := func(enter func(context.Context, Class) (func(), bool), c Class) bool {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			leave, ok := enter(ctx, c)
			leave()
			return ok
		}
		end, _ := w.Inject(t.Context(), Outages)
		if admitted(w.Exclude, AllFaults) || !admitted(w.Exclude, Clocks) || !admitted(w.Inject, Outages) {
			t.Error("an active fault must keep out only those who exclude its class")
		}
		go w.Exclude(t.Context(), Outages)
		synctest.Wait()
		if admitted(w.Inject, Outages) {
			t.Error("a fault has overtaken a waiting exclusion")
		}
		end()
	})
}
