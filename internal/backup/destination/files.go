package destination

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
	"time"

	"github.com/sealmq/sealmq/internal/sys/textfile"
)

const (
	// maxSettings bounds a file of certificates or credentials. A system's whole bundle of authorities has 250 kB.
	maxSettings = 2 << 20
	// pipeWait is for how long the writer of a pipe, as a shell makes for <(command), is waited for.
	pipeWait = 5 * time.Second
)

// readSettings reads a file that the address or the environment names, whatever kind of file that turns out to be.
func readSettings(path string) ([]byte, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a pipe would wait for a writer
	if errors.Is(err, syscall.ENAMETOOLONG) {                      // The path may be the content of a file with keys.
		return nil, fmt.Errorf("got a text in place of a path: %w", syscall.ENAMETOOLONG)
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	f.SetReadDeadline(time.Now().Add(pipeWait)) // only pipes and terminals take one
	data, err := textfile.Read(path, f, maxSettings)
	info, _ := f.Stat()
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, fmt.Errorf("%s is not a regular file, and reading it did not finish within %v", path, pipeWait)
	case err != nil:
		return nil, err
	case len(data) == 0 && info != nil && info.Mode().Type() == fs.ModeNamedPipe:
		return nil, fmt.Errorf("%s is a pipe without a writer", path)
	}
	return data, nil
}

// checkTokenFile refuses a file that the library, which reads tokens itself, would never finish reading.
func checkTokenFile(variable string) error {
	path := os.Getenv(variable)
	if path == "" {
		return nil
	}
	info, err := os.Stat(path)
	if failed, is := errors.AsType[*fs.PathError](err); is { // The path may be the token.
		err = failed.Err
	}
	if err == nil && (!info.Mode().IsRegular() || info.Size() > maxSettings) {
		err = fmt.Errorf("%s is not a regular file of at most %d MiB", path, maxSettings>>20)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", variable, err)
	}
	return nil
}
