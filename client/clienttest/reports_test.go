package clienttest_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/test/harness"
)

// connectWithStderr returns a client, and a function that returns what it has written to standard error.
func connectWithStderr(t *testing.T, cluster *clienttest.Cluster, o client.Options) (*client.Client, func() string) {
	file := sure(os.Create(filepath.Join(t.TempDir(), "stderr")))
	t.Cleanup(func() { file.Close() })
	usual := os.Stderr
	os.Stderr = file
	defer func() { os.Stderr = usual }()
	return cluster.Connect(o), func() string { return string(sure(os.ReadFile(file.Name()))) }
}

func failSecretly(_ context.Context, m *client.Message) error {
	if string(m.Body) == "panic" {
		panic("secret value")
	}
	return errors.New("secret text")
}

// This test is not parallel, because it replaces os.Stderr for a moment.
func TestWorkersReportFailuresByDefault(t *testing.T) {
	const box = "secret-mailbox"
	cluster := clienttest.Start(t)
	owner := cluster.Client("shop")
	sure(owner.CreateMailbox(t.Context(), box, client.With(client.FailuresSetting(1))))
	var dead uint64
	// failFour starts a worker, and returns when it has made four dead letters.
	failFour := func(c *client.Client) (stop func()) {
		ctx, cancel := context.WithCancel(t.Context())
		var working sync.WaitGroup
		working.Go(func() { c.Work(ctx, box, failSecretly) })
		for _, body := range []string{"panic", "fail", "panic", "fail"} {
			sure(owner.Send(ctx, box, []byte(body)))
		}
		dead += 4
		if !harness.Poll(func() bool { return sure(owner.ShowMailbox(ctx, box)).Dead == dead }) {
			t.Fatal("the messages have not failed")
		}
		return func() {
			cancel()
			working.Wait()
		}
	}
	for name, change := range map[string]func(*client.Options){
		"Quiet":   func(o *client.Options) { o.Quiet = true },
		"Logger":  func(o *client.Options) { o.Logger = slog.New(slog.DiscardHandler) },
		"OnEvent": func(o *client.Options) { o.OnEvent = func(client.Event) {} },
	} {
		o := cluster.Identity("shop")
		change(&o)
		c, printed := connectWithStderr(t, cluster, o)
		failFour(c)()
		if printed() != "" {
			t.Errorf("with %s, the worker printed:\n%s", name, printed())
		}
	}

	c, printed := connectWithStderr(t, cluster, cluster.Identity("shop"))
	began := time.Now()
	defer failFour(c)()
	mostOfAKind := 1 + int(time.Since(began)/time.Minute)
	await := func(text string) {
		t.Helper()
		if !harness.Poll(func() bool { return strings.Contains(printed(), text) }) {
			t.Fatalf("the worker has not printed %q:\n%s", text, printed())
		}
	}
	for _, text := range []string{
		"a handler panicked (panic, seq", "failSecretly\n", "a handler failed (failed, seq", "dead-letter queue (dead",
	} {
		await(text)
		if strings.Count(printed(), text) > mostOfAKind {
			t.Errorf("%q is repeated:\n%s", text, printed())
		}
	}
	cluster.Kill()
	await("a worker cannot use the cluster")
	cluster.Revive()
	await("the cluster is available again")
	if strings.Contains(printed(), "secret") {
		t.Errorf("the reports have a name, a value or a text:\n%s", printed())
	}
}
