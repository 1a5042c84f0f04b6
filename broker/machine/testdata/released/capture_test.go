package machine

// This file records the logs that one of the release's own tests applies. Those reach states that the random commands
// of record_test.go rarely reach. record.sh adds the call of capture to the release's source tree.

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"testing"

	"github.com/sealmq/sealmq/internal/codec"
)

// These limits keep the recorded files small. They end a log, and no further log is added to a file beyond them.
const (
	maxCapturedEntries = 1000
	maxCapturedBytes   = 600 << 10
)

type capturedLog struct {
	group   *base
	kind    string
	entries []Entry
	bytes   int
}

var (
	capturedMu sync.Mutex
	captured   []*capturedLog
)

// capture notes the entries of a group, from the first one for as long as they have no gap.
func capture(b *base, entries []Entry, r rules) {
	kind := "control"
	if _, ok := r.(*Mail); ok {
		kind = "mail"
	}
	capturedMu.Lock()
	defer capturedMu.Unlock()
	i := slices.IndexFunc(captured, func(l *capturedLog) bool {
		return l.group.stores == b.stores && l.group.number == b.number
	})
	if i < 0 {
		i = len(captured)
		captured = append(captured, &capturedLog{group: b, kind: kind})
	}
	l := captured[i]
	l.group = b
	for _, e := range entries {
		if int(e.Index) == len(l.entries)+1 && e.Index <= maxCapturedEntries && l.bytes < maxCapturedBytes {
			l.entries = append(l.entries, Entry{Index: e.Index, Term: 1, Data: bytes.Clone(e.Data)})
			l.bytes += len(e.Data)
		}
	}
}

// TestCapture applies the captured logs that reach the release's level again, and writes them with their digests. It
// must run after the test whose logs it records.
func TestCapture(t *testing.T) {
	var logs []*capturedLog
	for _, l := range captured {
		same := func(other *capturedLog) bool { return reflect.DeepEqual(other.entries, l.entries) }
		if l.group.levelAt(uint64(len(l.entries))) == Level && !slices.ContainsFunc(logs, same) {
			logs = append(logs, l)
		}
	}
	if len(captured) == 0 {
		t.Fatalf("%s does not exist, or applies no log", os.Getenv("RECORD_AS"))
	}
	if len(logs) == 0 { // The histories of earlier releases have the lower levels.
		fmt.Printf("%s is left out, because it stays below level %d\n", os.Getenv("RECORD_AS"), Level)
		return
	}
	name := fmt.Sprintf("%s-%s.gz", logs[0].kind, os.Getenv("RECORD_AS"))
	var file bytes.Buffer
	w, _ := gzip.NewWriterLevel(&file, gzip.BestCompression)
	entries, size := 0, 0
	for i, l := range logs {
		if l.kind != logs[0].kind || entries >= maxCapturedEntries || size >= maxCapturedBytes {
			continue
		}
		if i > 0 {
			w.Write(codec.AppendBytes(nil, nil))
		}
		apply := openForHistory(t, name)
		for _, e := range l.entries {
			digest := apply([]Entry{e})
			w.Write(append(codec.AppendBytes(nil, e.Data), digest[:4]...))
		}
		entries += len(l.entries)
		size += l.bytes
	}
	w.Close()
	if err := os.WriteFile(filepath.Join(os.Getenv("RECORD_TO"), name), file.Bytes(), 0o666); err != nil {
		t.Fatal(err)
	}
}
