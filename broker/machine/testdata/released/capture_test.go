package machine

// This file records the logs that one of the release's own tests applies. Those reach states that the random commands
// of record_test.go rarely reach. record.sh adds the call of capture to the release's source tree.

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/sealmq/sealmq/internal/codec"
)

// These limits keep the recorded files small.
const (
	maxCapturedLogs    = 3
	maxCapturedEntries = 1000
	maxCapturedBytes   = 600 << 10
)

type capturedLog struct {
	group   *base
	entries []Entry
	bytes   int
}

var (
	capturedMu sync.Mutex
	captured   []*capturedLog
)

// capture notes the entries of a mail group, from the first one for as long as they have no gap.
func capture(b *base, entries []Entry, r rules) {
	if _, ok := r.(*Mail); !ok {
		return
	}
	capturedMu.Lock()
	defer capturedMu.Unlock()
	i := slices.IndexFunc(captured, func(l *capturedLog) bool { return l.group == b })
	if i < 0 {
		i = len(captured)
		captured = append(captured, &capturedLog{group: b})
	}
	l := captured[i]
	for _, e := range entries {
		if int(e.Index) == len(l.entries)+1 && e.Index <= maxCapturedEntries && l.bytes < maxCapturedBytes {
			l.entries = append(l.entries, Entry{Index: e.Index, Term: 1, Data: bytes.Clone(e.Data)})
			l.bytes += len(e.Data)
		}
	}
}

// TestCapture applies the longest captured logs again, and writes them with their digests. It must run after the test
// whose logs it records.
func TestCapture(t *testing.T) {
	logs := slices.Clone(captured)
	slices.SortStableFunc(logs, func(a, b *capturedLog) int { return b.bytes - a.bytes })
	logs = slices.CompactFunc(logs, func(a, b *capturedLog) bool { return a.bytes == b.bytes || a.bytes == 0 })
	for i, l := range logs[:min(len(logs), maxCapturedLogs)] {
		name := fmt.Sprintf("mail-%s-%d.gz", os.Getenv("RECORD_AS"), i)
		apply := openForHistory(t, name)
		var file bytes.Buffer
		w, _ := gzip.NewWriterLevel(&file, gzip.BestCompression)
		for _, e := range l.entries {
			digest := apply([]Entry{e})
			w.Write(append(codec.AppendBytes(nil, e.Data), digest[:4]...))
		}
		w.Close()
		if err := os.WriteFile(filepath.Join(os.Getenv("RECORD_TO"), name), file.Bytes(), 0o666); err != nil {
			t.Fatal(err)
		}
	}
}
