//go:build !unix

package process

import "math"

// FileLimit returns a number that is never reached: this system has no limit of open files.
func FileLimit() int { return math.MaxInt32 }
