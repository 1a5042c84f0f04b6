package machine

import (
	"bytes"
	"compress/gzip"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/test/testkit"
)

// releasedKinds has the numbers of the commands that came with each released level.
var releasedKinds = map[uint8][]Kind{
	1: {1, 2, 10, 11, 12, 13, 20, 21, 22, 23, 24, 25, 26, 27, 30, 40, 41},
	2: {31},
	3: {14, 15, 18, 28, 32, 33, 35, 36, 37, 38, 42, 43, 44, 45, 46, 47, 50, 53, 60, 64, 69, 91},
	4: {
		19, 100, 110, 115, 120, 121, 131, 132, 133, 134, 140, 145, 146, 155, 160, 161, 162, 163, 170, 171, 172, 173,
		174, 175, 176,
	},
	5: {141, 142, 147, 177},
	6: {143, 144, 148, 178, 190},
	7: {149},
	8: {},
}

// Every released command keeps its level, and a group at a released level refuses every other command without reading
// it, as the release does.
func TestReleasedLevelsHaveTheirCommands(t *testing.T) {
	control, err := OpenControl(newStores(t))
	if err != nil {
		t.Fatal(err)
	}
	mail, log := newMail(t), testLog{now: testNow}
	var want []Kind
	for level := uint8(1); int(level) <= len(releasedKinds); level++ {
		entries := []Entry{log.entry(&Raise{level}), log.entry()}
		for kind := range 256 { // each with fields that no command can read
			start := len(entries[1].Data)
			entries[1].Data = frame(append(begin(entries[1].Data, Kind(kind)), 0xff, 0xff, 0xff), start)
		}
		ofControl, err := control.Apply(entries, nil, true)
		if err != nil {
			t.Fatal(err)
		}
		var got []Kind
		for kind, o := range apply(t, mail, entries...)[1] {
			if o.Code != CodeUnsupported || ofControl[1][kind].Code != CodeUnsupported {
				got = append(got, Kind(kind))
			}
		}
		want = append(want, releasedKinds[level]...)
		if slices.Sort(want); !slices.Equal(got, want) {
			t.Errorf("level %d has the commands\n%v, and was released with\n%v", level, got, want)
		}
	}
}

// At the levels of a release, every entry leaves the rows that it leaves in the release. See testdata/released.
func TestReleasedLevelsAreFrozen(t *testing.T) {
	testkit.NotUnderRace(t)
	files, _ := filepath.Glob("testdata/released/*/*.gz")
	seen := map[Kind]bool{}
	for _, file := range files {
		logs := readHistories(t, file)
		for _, log := range logs {
			for _, e := range log.entries {
				for _, kind := range kindsIn(e) {
					seen[kind] = true
				}
			}
		}
		t.Run(filepath.Base(filepath.Dir(file))+"/"+filepath.Base(file), func(t *testing.T) {
			t.Parallel()
			for _, log := range logs {
				// A digest after every entry is expensive, but a short log can end without a trace of its effects.
				if len(log.entries) <= shortLog || !testing.Short() {
					log.checkDigests(t, file, 1)
				}
				log.checkDigests(t, file, 37) // In longer runs, changes wait in memory.
			}
		})
	}
	for level, kinds := range releasedKinds {
		for _, kind := range kinds {
			if !seen[kind] {
				t.Errorf("no history has command %d of level %d", kind, level)
			}
		}
	}
}

const shortLog = 100

// releasedLog has entries, and for each the first bytes of the digest that follows it in a release.
type releasedLog struct {
	number  int // within its file
	entries []Entry
	digests [][]byte
}

func (l *releasedLog) checkDigests(t *testing.T, file string, run int) {
	apply := openForHistory(t, file)
	for part := range slices.Chunk(l.entries, run) {
		last := part[len(part)-1]
		if got := apply(part); !bytes.HasPrefix(got[:], l.digests[last.Index-1]) {
			t.Fatalf("in runs of %d, the rows differ from the release's after entry %d of log %d, with commands of "+
				"the kinds %v: gate the change on a level that is not released",
				run, last.Index, l.number, kindsIn(last))
		}
	}
}

// openForHistory opens an empty group of the kind that a file is about. The function applies entries to it and returns
// the digest of its rows.
func openForHistory(t *testing.T, file string) func([]Entry) [32]byte {
	sum := func(rows storage.Reader) [32]byte { return digestOf(t, rows, io.NopCloser(nil)) }
	if strings.HasPrefix(filepath.Base(file), "mail") {
		m := newMail(t)
		return func(entries []Entry) [32]byte {
			apply(t, m, entries...)
			return sum(written(t, m))
		}
	}
	c, err := OpenControl(newStores(t))
	if err != nil {
		t.Fatal(err)
	}
	return func(entries []Entry) [32]byte {
		if _, err := c.Apply(entries, nil, false); err != nil {
			t.Fatal(err)
		}
		return sum(c.reader)
	}
}

// readHistories returns the logs of a file. An empty entry separates them.
func readHistories(t *testing.T, file string) []*releasedLog {
	t.Helper()
	packed, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	unpacker, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		t.Fatal(err)
	}
	data, err := io.ReadAll(unpacker)
	if err != nil {
		t.Fatal(err)
	}
	logs := []*releasedLog{{}}
	for r := codec.NewReader(data); r.Len() > 0; {
		if l, entry := logs[len(logs)-1], r.Bytes(len(data)); len(entry) == 0 {
			logs = append(logs, &releasedLog{number: len(logs)})
		} else {
			l.entries = append(l.entries, Entry{Index: uint64(len(l.entries) + 1), Term: 1, Data: entry})
			l.digests = append(l.digests, r.Take(4))
		}
		if r.Err() != nil {
			t.Fatalf("%s: %v", file, r.Err())
		}
	}
	return logs
}

func kindsIn(e Entry) (kinds []Kind) {
	_, r, count, _ := readEntry(e.Data)
	for range count {
		kinds = append(kinds, Kind(r.Bytes(len(e.Data))[0]))
	}
	return kinds
}
