package local

import (
	"errors"
	"os"

	"golang.org/x/sys/windows"
)

// interrupt fails: Windows has no way to ask a process from outside to stop. The caller then kills it.
func interrupt(*os.Process) error { return errors.ErrUnsupported }

func addressInUse(err error) bool { return errors.Is(err, windows.WSAEADDRINUSE) }

func suspend(int, bool) error { return errors.ErrUnsupported }
