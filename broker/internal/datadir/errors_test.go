package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/sealmq/sealmq/internal/nodeerr"
)

// TestSystemErrorsAreNoDamage checks that errors of the operating system are not taken for damage. Otherwise operators
// would throw away a directory that is sound.
func TestSystemErrorsAreNoDamage(t *testing.T) {
	for _, system := range []error{
		syscall.ENOSPC, syscall.EMFILE, syscall.EACCES, syscall.EPERM, syscall.EROFS, syscall.EIO, fs.ErrPermission,
	} {
		err := UnusableError("data", fmt.Errorf("opening: %w", &os.PathError{Op: "open", Path: "data/x", Err: system}),
			false)
		var e *nodeerr.SystemError
		if !errors.As(err, &e) || e.Advice == "" || !errors.Is(err, system) || errors.As(err, new(*nodeerr.DataError)) {
			t.Errorf("%v is %T %v", system, err, err)
		}
	}
	var d *nodeerr.DataError
	if err := UnusableError("data", errors.New("a tag is wrong"), true); !errors.As(err, &d) || !d.Begun {
		t.Errorf("damage is %T %v", err, err)
	}
	if err := UnusableError("data", fs.ErrNotExist, false); !errors.As(err, &d) || d.Begun {
		t.Errorf("a file that is missing is %T %v", err, err)
	}
}

// A running node that cannot open a file for lack of descriptors says so, and does not blame the disk.
func TestRunningOutOfDescriptorsIsExplained(t *testing.T) {
	for _, system := range []error{syscall.EMFILE, syscall.ENFILE} {
		err := ExplainFatal("data",
			fmt.Errorf("store state: %w", &os.PathError{Op: "open", Path: "data/x", Err: system}))
		var e *nodeerr.SystemError
		if !errors.As(err, &e) || !strings.Contains(e.Advice, "open file limit") {
			t.Errorf("%v is %T %v", system, err, err)
		}
	}
}
