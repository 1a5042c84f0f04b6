package main

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// directory returns a directory with files that hold their own names.
func directory(t *testing.T, files ...string) *os.Root {
	dir, err := os.OpenRoot(t.TempDir())
	must(t, err)
	t.Cleanup(func() { dir.Close() })
	for _, file := range files {
		must(t, dir.WriteFile(file, []byte(file), 0o600))
	}
	return dir
}

func compressed(dir *os.Root, file string) bool {
	packed, _ := dir.ReadFile(file + ".gz")
	z, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return false
	}
	content, err := io.ReadAll(z)
	return err == nil && string(content) == file
}

// Two workers get a good job, a delayed one, one that can never work, and one that keeps failing.
func TestJobs(t *testing.T) {
	cluster := clienttest.Start(t)
	worker, web := cluster.Identity("worker"), cluster.Identity("web")
	owner := cluster.Connect(worker)
	must(t, setUp(t.Context(), owner))
	dir := directory(t, "now", "later")
	must(t, dir.Mkdir("unreadable", 0o700))
	var workers sync.WaitGroup
	t.Cleanup(workers.Wait)
	for range 2 {
		workers.Go(func() {
			if err := run(t.Context(), worker, settings{workers: 2}, "work", dir.Name()); t.Context().Err() == nil {
				t.Errorf("a worker has ended: %v", err)
			}
		})
	}
	must(t, run(t.Context(), web, settings{}, "add", "now", "missing", "unreadable"))
	must(t, run(t.Context(), web, settings{delay: time.Hour}, "add", "later"))
	if box := cluster.WaitIdle(mailbox); box.Dead != 1 || !compressed(dir, "now") || compressed(dir, "later") {
		t.Errorf("at first: %+v", box)
	}

	for range 8 { // A late try does not count if it goes to a worker that has had only failures of late.
		cluster.Advance(time.Hour)
		cluster.WaitIdle(mailbox)
	}
	dead, err := client.Collect(owner.DeadMessages(t.Context(), client.DeadFilter{Mailbox: mailbox}))
	must(t, err)
	if len(dead) != 2 || dead[0].Reason != "verdict" || dead[1].Failures != 5 || !compressed(dir, "later") {
		t.Fatalf("dead after eight hours: %+v", dead)
	}

	must(t, dir.WriteFile("missing", []byte("missing"), 0o600))
	_, err = owner.RequeueDead(t.Context(), mailbox, dead[0].Seq)
	must(t, err)
	if cluster.WaitIdle(mailbox); !compressed(dir, "missing") {
		t.Error("the job that was brought back has not run")
	}
}

func TestBadJobsAreNotTriedAgain(t *testing.T) {
	for _, body := range []string{`no JSON`, `{}`, `{"file":"../outside"}`} {
		r := clienttest.Handle(t.Context(), handler(directory(t)), &client.Message{Body: []byte(body)})
		if r.Verdict != client.VerdictNeverAgain {
			t.Errorf("%s: %+v", body, r)
		}
	}
}

func TestInterruptedJobLeavesNothing(t *testing.T) {
	dir := directory(t, "a")
	ctx, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	r := clienttest.Handle(ctx, handler(dir), &client.Message{Body: []byte(`{"file":"a"}`)})
	if files, _ := os.ReadDir(dir.Name()); !errors.Is(r.Err, context.DeadlineExceeded) || len(files) != 1 {
		t.Errorf("%v, and it left %v", r.Err, files)
	}
}
