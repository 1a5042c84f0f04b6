package journal_test

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/sealmq/sealmq/internal/testkit"
	"github.com/sealmq/sealmq/raftlog/journal"
)

// The journal counts only the used bytes of a closed segment, so the file must not keep its unused end, even if a power
// cut has undone the truncation.
func TestLostTrimIsRepeated(t *testing.T) {
	files := testkit.NewCrashFS()
	o := options(t, files)
	reopen := func(j *journal.Journal) *journal.Journal {
		err := j.Close()
		if err == nil {
			j, err = journal.Open(o)
		}
		if err != nil {
			t.Fatal(err)
		}
		return j
	}
	j := openNew(t, o)
	appendOne(t, j, 1, []byte("entry"))
	j = reopen(j)
	o.FS = files.PowerCut(nil, 0)
	j = reopen(j)
	defer j.Close()

	closed := j.Closed()[0]
	f, err := o.FS.Open(filepath.Join(o.Dir, fmt.Sprintf("%016x.seg", closed.Number)))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if size, err := f.Size(); size != closed.Bytes {
		t.Errorf("a segment of %d bytes takes %d: %v", closed.Bytes, size, err)
	}
}
