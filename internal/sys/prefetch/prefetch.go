// Package prefetch hints to the CPU that memory is about to be used, without waiting for the load.
//
// With thousands of mailboxes, most of the time per message goes to a chain of cache misses. Code that processes a
// batch first prefetches the memory of all its messages, so that these misses overlap. A prefetch has no visible effect
// and never faults, so it needs no lock. On architectures other than amd64 it does nothing.
//
// BenchmarkSpread in package machine measures the gain.
package prefetch

import "unsafe"

// Value prefetches all of *p, which may be nil.
func Value[T any](p *T) {
	if p != nil {
		lines(uintptr(unsafe.Pointer(p)), unsafe.Sizeof(*p))
	}
}

// Between prefetches the memory from one field of a struct up to a later one.
func Between[F, T any](from *F, to *T) {
	lines(uintptr(unsafe.Pointer(from)), uintptr(unsafe.Pointer(to))-uintptr(unsafe.Pointer(from)))
}

// Slice prefetches the elements of s.
func Slice[T any](s []T) {
	if len(s) > 0 {
		lines(uintptr(unsafe.Pointer(&s[0])), uintptr(len(s))*unsafe.Sizeof(s[0]))
	}
}

// End prefetches the last n elements of s, and for the next element if it is within the capacity of s.
func End[T any](s []T, n int) { Slice(s[max(len(s)-n, 0):min(len(s)+1, cap(s))]) }

// Start prefetches the first bytes of b. The CPU prefetches the rest when it detects sequential reads.
func Start(b []byte) { Slice(b[:min(len(b), 2<<10)]) }
