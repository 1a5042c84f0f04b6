//go:build !linux

package bench

import (
	"errors"
	"os"
	"time"
)

func sleepExactly(d time.Duration) { time.Sleep(d) }

func interceptFsync() (*os.File, error) { return nil, errors.ErrUnsupported }

func delayCalls(uintptr, time.Duration, func(uint32)) error { return errors.ErrUnsupported }
