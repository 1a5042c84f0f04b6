// Package interop tests the sidecar with real, unchanged clients: the AWS SDKs for Go, JavaScript and Python,
// sqs-consumer, Celery, standardwebhooks, curl and Python's standard library. Run it with "make interop", which builds
// the binary and installs the clients. It is a separate module, so that SealMQ does not depend on an AWS SDK.
//
// These tests share one cluster of three processes. Each has its own identity and sidecar. The tests of Java's
// libraries need Maven and PostgreSQL instead of Python and Node.js, and run with "make test-java".
package interop

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/sealmq/sealmq/test/harness"
)

var (
	binary    = flag.String("sealmq", "", "absolute path of the sealmq binary")
	pythonDir = flag.String("python", "", "absolute path of the environment that has python/requirements.txt installed")
	javaDir   = flag.String("java", "", "absolute path of what Maven has built from the folder java")
)

// patience limits every wait. Only a test that fails reaches it.
const patience = 5 * time.Minute

var (
	// repository is the absolute path of the repository's root.
	repository string
	// shared is the cluster of all tests.
	shared *cluster
)

func TestMain(m *testing.M) {
	flag.Parse()
	log.SetFlags(0)
	if *binary == "" || (*pythonDir == "") == (*javaDir == "") {
		log.Fatal("these tests need the flag -sealmq, and -python or -java: run make interop or make test-java")
	}
	code, err := runTests(m)
	if err != nil {
		log.Fatal(err)
	}
	os.Exit(code)
}

func runTests(m *testing.M) (code int, err error) {
	if repository, err = filepath.Abs("../.."); err != nil {
		return 0, err
	}
	dir, err := os.MkdirTemp("", "sealmq-interop-")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	trap, err := isolate(dir)
	if err != nil {
		return 0, err
	}
	defer trap.Close()
	if *pythonDir != "" {
		shared = &cluster{Program: harness.Program{Binary: *binary, Tree: filepath.Join(dir, "cluster")}}
		defer shared.stop()
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		if err := printVersions(ctx); err != nil {
			return 0, err
		}
		if err := shared.start(ctx); err != nil {
			return 0, fmt.Errorf("cannot start the cluster: %w", err)
		}
	}
	code = m.Run()
	if n := trap.requests.Load(); n > 0 {
		return 0, fmt.Errorf("%d requests went to an SDK's default endpoint instead of a sidecar", n)
	}
	return code, nil
}

// patient returns a context that ends with the test, or when patience has run out.
func patient(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return ctx
}

// eventually waits until a condition holds.
func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for limit := time.Now().Add(patience); !holds(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(limit) {
			t.Fatalf("gave up waiting until %s", what)
		}
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func equal[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s is %.200q, want %.200q", what, fmt.Sprint(got), fmt.Sprint(want))
	}
}
