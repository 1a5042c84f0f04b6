//go:build !linux

package process

import (
	"errors"
	"runtime"
)

// ScheduleAsBatch does nothing: only Linux has such a policy.
func ScheduleAsBatch() error { return nil }

// RelaxTimers does nothing: only Linux has a timer slack.
func RelaxTimers() {}

// Processors returns [errors.ErrUnsupported]: it is implemented only on Linux.
func Processors() ([]int, error) { return nil, errors.ErrUnsupported }

// StayOn fails like [Processors].
func StayOn(pid int, processors ...int) error { return errors.ErrUnsupported }

// Yield lets waiting goroutines run first.
func Yield() { runtime.Gosched() }
