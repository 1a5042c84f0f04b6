package prefetch

// lines asks for the cache lines that have n bytes from p on.
func lines(p, n uintptr)
