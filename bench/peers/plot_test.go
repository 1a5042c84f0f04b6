package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestPublishedChartsAreCurrent(t *testing.T) {
	dir := t.TempDir()
	if err := drawPlots([]string{"--out", dir, "../results/peers.json"}); err != nil {
		t.Fatal(err)
	}
	const name = "peers-throughput.svg"
	drawn, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		t.Fatal(err)
	}
	published, err := os.ReadFile(filepath.Join("../results", name))
	if err != nil || !bytes.Equal(drawn, published) {
		t.Errorf("%s differs (%v); run: go run . plot --out ../results ../results/peers.json", name, err)
	}
	if bytes.Count(drawn, []byte("textLength=")) != bytes.Count(drawn, []byte("<text ")) {
		t.Errorf("a text in %s has no width", name)
	}
}

func TestPlotsOfIncompleteResults(t *testing.T) {
	const latency = `{"kind":"BenchRun","workload":"latency","runs":`
	const versus = `{"kind":"BenchCompare","rows":[{"peer":"p","ours_median":2,"peer_median":1,"workload":`
	for content, want := range map[string]string{
		latency + `[]}`:                  "has no p",
		latency + `[{"latency_us":{}}]}`: "has no p",
		versus + `"single_p50"}]}`:       "none of them",
		versus + `"send"}]}`:             "",
	} {
		file := filepath.Join(t.TempDir(), "result.json")
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		err := drawPlots([]string{"--out", filepath.Dir(file), file})
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", content, err)
		}
	}
}
