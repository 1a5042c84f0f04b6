package files

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
)

// CreateTemp is [os.CreateTemp].
func CreateTemp(dir, pattern string) (File, error) {
	if Simulated(dir) {
		return OpenFile(tempName(dir, pattern), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	}
	return asFile(os.CreateTemp(dir, pattern))
}

// MkdirTemp is [os.MkdirTemp].
func MkdirTemp(dir, pattern string) (string, error) {
	if !Simulated(dir) {
		return os.MkdirTemp(dir, pattern)
	}
	name := tempName(dir, pattern)
	if err := Mkdir(name, 0o700); err != nil {
		return "", err
	}
	return name, nil
}

// tempNames numbers the temporary files of simulated disks. A counter is enough, because no other process shares them.
var tempNames atomic.Uint64

func tempName(dir, pattern string) string {
	prefix, suffix := pattern, ""
	if i := strings.LastIndexByte(pattern, '*'); i >= 0 {
		prefix, suffix = pattern[:i], pattern[i+1:]
	}
	return filepath.Join(dir, prefix+strconv.FormatUint(tempNames.Add(1), 10)+suffix)
}
