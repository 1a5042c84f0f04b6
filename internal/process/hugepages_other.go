//go:build !linux

package process

// HeapOnHugePages does nothing: other systems choose by themselves, or have no huge pages.
func HeapOnHugePages(int) error { return nil }

// PauseHugePages does nothing on this system.
func PauseHugePages(bool) {}
