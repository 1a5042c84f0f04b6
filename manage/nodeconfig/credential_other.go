//go:build !linux

package nodeconfig

import (
	"errors"
	"os"
)

func createMemoryFile(string) (*os.File, error) { return nil, errors.ErrUnsupported }
