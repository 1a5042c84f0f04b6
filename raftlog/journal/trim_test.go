package journal_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/test/testkit/crashfs"
)

// The journal counts only the used bytes of a closed segment, so the file must not keep its unused end, even if a power
// cut has undone the truncation.
func TestLostTrimIsRepeated(t *testing.T) {
	files := crashfs.New()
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

// A segment behind the start of every log holds only bodies, which other nodes can supply. Its loss must not keep the
// journal from opening.
func TestTrimSkipsAMissingSegment(t *testing.T) {
	o := options(t, crashfs.New())
	j := openNew(t, o)
	g := j.Group(1)
	if err := g.Append([]journal.Entry{{Index: 1, Term: 1, Data: []byte("body")}}); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(g.SetBase(2, 1), j.Close()); err != nil {
		t.Fatal(err)
	}
	j, err := journal.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	name := filepath.Join(o.Dir, fmt.Sprintf("%016x.seg", j.Closed()[0].Number))
	if err := errors.Join(j.Close(), o.FS.Remove(name)); err != nil {
		t.Fatal(err)
	}
	if j, err = journal.Open(o); err != nil {
		t.Fatal(err)
	}
	j.Close()
}
