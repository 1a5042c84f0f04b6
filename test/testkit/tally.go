package testkit

import (
	"os"
	"path/filepath"
)

// TallyDir is the environment variable with the directory for [Tally]. If it is not set, nothing is counted.
const TallyDir = "SEALMQ_TALLY"

// CutsInMemory is the name under which package crashfs tallies its power cuts.
const CutsInMemory = "power cuts in memory"

// Tally counts an event across the tests of several packages, for "make prove". Each call appends one byte to the file
// with the given name.
func Tally(what string) {
	dir := os.Getenv(TallyDir)
	if dir == "" {
		return
	}
	f, err := os.OpenFile(filepath.Join(dir, what), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err == nil {
		_, err = f.Write([]byte{'.'})
		f.Close()
	}
	if err != nil {
		panic(err)
	}
}
