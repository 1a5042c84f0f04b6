package destination

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/internal/sys/files"
)

func holds(t *testing.T, dir string, want int) {
	t.Helper()
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != want {
		t.Fatalf("%s holds %v (%v), want %d", dir, entries, err, want)
	}
}

func TestDirectoryAsStore(t *testing.T) { behaves(t, open(t, t.TempDir())) }

func TestOnlyProbeMakesTheDirectory(t *testing.T) {
	ctx, dir := t.Context(), filepath.Join(t.TempDir(), "share")
	s := open(t, dir)
	for _, err := range []error{s.Put(ctx, "a", nil, never), failure(s.Get(ctx, "a", 1)), failure(s.List(ctx, "")),
		s.Delete(ctx, "a")} {
		says(t, err, "mount")
	}
	notes(t, dir, "Created the directory", "Deleting is allowed")
	lists(t, s, "")
}

func TestLinksDoNotLeadOut(t *testing.T) {
	ctx, dir, outside := t.Context(), t.TempDir(), t.TempDir()
	check(t, os.WriteFile(filepath.Join(outside, "x"), nil, 0o600))
	check(t, os.Symlink(outside, filepath.Join(dir, "out")))
	check(t, os.Symlink(filepath.Join(outside, "x"), filepath.Join(dir, "x")))
	s := open(t, dir)
	for _, err := range []error{s.Put(ctx, "out/y", nil, never), failure(s.Get(ctx, "out/x", 1)),
		failure(s.Get(ctx, "x", 1)), failure(s.List(ctx, "out/")), s.Delete(ctx, "out/x")} {
		says(t, err, "escapes")
	}
	lists(t, s, "")
	holds(t, outside, 1)
}

func TestUnfinishedFilesAreHiddenAndSwept(t *testing.T) {
	dir := filepath.Join(t.TempDir(), unfinished)
	check(t, os.Mkdir(dir, 0o700))
	check(t, os.WriteFile(filepath.Join(dir, "old"), nil, 0o600))
	check(t, os.WriteFile(filepath.Join(dir, "new"), nil, 0o600))
	check(t, os.Chtimes(filepath.Join(dir, "old"), never, time.Now().Add(-2*staleAfter)))
	s := open(t, filepath.Dir(dir))
	lists(t, s, "")
	holds(t, dir, 2) // a reader changes nothing
	roundTrip(t, s, "a", 1)
	holds(t, dir, 1)
	check(t, failure(os.Stat(filepath.Join(dir, "new"))))
}

// A share has its own clock, and a node whose clock is ahead of it must not delete what another node is writing.
func TestSweepFollowsTheDirectorysClock(t *testing.T) {
	dir := filepath.Join(t.TempDir(), unfinished)
	check(t, os.Mkdir(dir, 0o700))
	check(t, os.WriteFile(filepath.Join(dir, "new"), nil, 0o600))
	ahead := time.Now().AddDate(0, 0, 49)
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(ahead))
		check(t, openDirectory(filepath.Dir(dir)).Put(t.Context(), "a", []byte("x"), never))
	})
	holds(t, dir, 1)
}

func TestDirectoryThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, back := openDirectory(t.TempDir()), make(chan struct{})
		d.sync = func(files.File) error { <-back; return nil }
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		is(t, d.Put(ctx, "a", []byte("x"), never), context.DeadlineExceeded)
		is(t, d.Put(t.Context(), "b", []byte("x"), never), errStalled)
		close(back)
		synctest.Wait()
		lists(t, d, "")
		holds(t, filepath.Join(d.path, unfinished), 0)
	})
}
