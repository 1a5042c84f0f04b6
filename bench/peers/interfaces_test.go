package main

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/bench"
)

func TestInterfacesRefuseFlagsWithoutEffect(t *testing.T) {
	for _, args := range []string{
		"--interfaces ruby", "--workloads e2e", "--sizes 8", "--sizes 1048576", "--rounds 0", "--duration 0s", "python",
		"--interfaces node --against python", "--interfaces webhooks --workloads send-1",
	} {
		if _, err := parseInterfaceFlags(strings.Fields(args)); err == nil {
			t.Errorf("%s is accepted", args)
		}
	}
}

func TestMeasurementFailsUnlessEveryMessageArrived(t *testing.T) {
	for _, r := range []outcome{{Arrived: 9}, {Arrived: 11}, {Arrived: 10, Left: 1}} {
		s := system{run: func(context.Context, order) (outcome, error) { return r, nil }}
		if _, err := s.measure(t.Context(), order{Count: 10}); err == nil {
			t.Errorf("%+v counts as a result for ten messages", r)
		}
	}
}

func TestArrivalsCountEachWholeMessageOnce(t *testing.T) {
	a := newArrivals(3, 10)
	for _, body := range []string{"00000000ab", "00000000ab", "00000001a", "00000003ab", "0000000xab", "00000002ab"} {
		a.noteBody([]byte(body))
	}
	if len(a.times) != 2 {
		t.Errorf("%v have arrived, want 0 and 2", a.times)
	}
}

func TestInterfacesAlternateAndFavourTheLowerLatency(t *testing.T) {
	var turns []string
	withLatency := func(name string, seconds float64) *system {
		return &system{run: func(_ context.Context, o order) (outcome, error) {
			turns = append(turns, name)
			return outcome{Seconds: 1, Arrived: o.Count, LatenciesS: []float64{seconds}}, nil
		}}
	}
	c := interfaceComparison{rounds: 2, duration: time.Second}
	systems := map[string]*system{"a": withLatency("a", 0.002), "b": withLatency("b", 0.008)}
	rows, err := c.measureRows(t.Context(), systems, []pair{{"a", "b"}}, newOrder("latency", 1024))
	if err != nil {
		t.Fatal(err)
	}
	if got := turns[len(turns)-4:]; !slices.Equal(got, []string{"a", "b", "b", "a"}) {
		t.Errorf("the turns of two rounds are %v", got)
	}
	const want = "| a | b | 2.0 / 8.0 | 4.0 x (4.0 to 4.0) |\n"
	if got := bench.FormatInterfaces(rows); !strings.HasSuffix(got, want) {
		t.Errorf("the table lacks %s%s", want, got)
	}
}

func TestPartialRunsOfOneVersionMerge(t *testing.T) {
	c := interfaceComparison{out: t.TempDir()}
	for _, step := range []struct {
		version, peer string
		size, rounds  int
		want          []int // the rounds of the stored rows
	}{
		{"a", "dramatiq", 1024, 1, []int{1}},
		{"a", "dramatiq", 2048, 2, []int{1, 2}},
		{"a", "dramatiq", 1024, 3, []int{3, 2}},
		{"a", "python" + otherBuild, 1024, 4, []int{3, 2}},
		{"b", "dramatiq", 2048, 5, []int{5}},
	} {
		row := bench.VersusRow{Interface: "python", Peer: step.peer, Size: step.size, Rounds: step.rounds}
		if err := c.storeRows("python", step.version, []bench.VersusRow{row}); err != nil {
			t.Fatal(err)
		}
		var v bench.Versus
		b, err := os.ReadFile(filepath.Join(c.out, "interfaces-python.json"))
		if err == nil {
			err = json.Unmarshal(b, &v)
		}
		var got []int
		for _, r := range v.Rows {
			got = append(got, r.Rounds)
		}
		if err != nil || v.Version != step.version || !slices.Equal(got, step.want) {
			t.Fatalf("after %+v, the version %s has %v: %v", step, v.Version, got, err)
		}
	}
}
