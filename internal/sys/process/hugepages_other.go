//go:build !linux

package process

// HeapOnHugePages does nothing: other systems use huge pages automatically, or have none.
func HeapOnHugePages(int) error { return nil }

// PauseHugePages does nothing on this system.
func PauseHugePages(bool) {}
