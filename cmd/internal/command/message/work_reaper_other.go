//go:build !linux

package message

// reapOrphans does nothing, because only on Linux can a worker inherit processes.
func reapOrphans(*programSet) (stop func()) { return func() {} }
