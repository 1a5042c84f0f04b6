//go:build !race

package testkit

// Race reports whether the race detector is enabled, which multiplies memory use and run time.
const Race = false
