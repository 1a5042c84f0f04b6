// Package testkit contains test helpers that several packages share: the -long flag, allocation measurement, and file
// systems that simulate power cuts and failures. Only tests import it.
package testkit

import (
	"flag"
	"testing"
)

var long = flag.Bool("long", false, "run the tests that take minutes or hours (make soak)")

// Long reports whether the tests run with -long, as in make soak.
func Long(testing.TB) bool { return *long }

// Size chooses how much a randomized test does, such as its number of seeds. It returns short with -short (make test),
// long with -long (make soak), and usual otherwise (make test-full).
func Size[T any](t testing.TB, short, usual, long T) T {
	switch {
	case Long(t):
		return long
	case Short(t):
		return short
	}
	return usual
}

// Short reports whether the tests run with -short, as in make test. Use it instead of [testing.Short]: it notes in the
// test's log that make test-full has more to run.
func Short(t testing.TB) bool {
	if testing.Short() {
		t.Log("make test-full runs more of this test")
	}
	return testing.Short()
}

// NotUnderRace skips a test under the race detector. It is for tests that would take long there and cannot be made
// smaller. make test runs every test without the race detector, and make test-race runs chosen packages with it.
func NotUnderRace(t testing.TB) {
	t.Helper()
	if Race {
		t.Skip("not under the race detector")
	}
}

// NotInShortRace skips a test that is expensive under the race detector, if that runs with -short as it does in CI.
// make test runs the test without the race detector, and make test-race without SHORT runs it with it.
func NotInShortRace(t testing.TB) {
	t.Helper()
	if Race && testing.Short() {
		t.Skip("make test-race runs this test, unless SHORT is set")
	}
}

// NotWhenShort skips an expensive test in make test. Its package must be among those of make test-full. CI finds such
// tests by the text of the skip, and runs them.
func NotWhenShort(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("make test-full runs this test")
	}
}
