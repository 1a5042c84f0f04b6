// Package testkit contains test helpers that several packages share: the -long flag, allocation measurement, and real
// disks that can lose power. Only tests import it.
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
	case testing.Short():
		return short
	}
	return usual
}

// NotUnderRace skips a test under the race detector. It is for tests that would take long there and cannot be made
// smaller, or that measure memory.
func NotUnderRace(t testing.TB) {
	t.Helper()
	if Race {
		t.Skip("not under the race detector")
	}
}
