//go:build !linux

package program

// reapOrphans does nothing, because only on Linux can this process inherit processes.
func reapOrphans(*Set) (stop func()) { return func() {} }

// AdoptOrphans does nothing, for the same reason.
func AdoptOrphans() {}

// HasDetached reports false, for the same reason.
func (*Set) HasDetached(*Run) bool { return false }
