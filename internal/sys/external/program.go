// Package external runs a program that an operator has provided to reach a key service. It limits the program's time
// and output, and keeps what looks like a secret out of its errors.
package external

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"time"
)

const (
	defaultPatience = 20 * time.Second
	mostOutputBytes = 16_000
)

// Program is an executable file.
type Program struct {
	Path     string        // absolute
	Patience time.Duration // how long one run may take
}

// UnfitError says why a file may not be run.
type UnfitError struct {
	Reason string
	Err    error // from the file system; may be nil
}

func (e *UnfitError) Error() string { return e.Reason }

// Find returns the program at a path, which is never looked up in $PATH. Only its owner may be able to change it.
func Find(path string) (*Program, *UnfitError) {
	info, err := os.Stat(path)
	if err == nil {
		path, err = filepath.Abs(path)
	}
	unix := runtime.GOOS != "windows"
	switch {
	case err != nil:
		return nil, &UnfitError{"cannot be read", err}
	case !info.Mode().IsRegular() || unix && info.Mode()&0o111 == 0:
		return nil, &UnfitError{Reason: "is not an executable file"}
	case unix && info.Mode()&0o022 != 0:
		return nil, &UnfitError{Reason: "is writable by other users; run chmod go-w"}
	}
	return &Program{path, defaultPatience}, nil
}

// Run gives the program its input, and returns its output without the surrounding space. The error has the last line
// of the program's stderr, and wraps no other error.
func (p *Program) Run(input []byte, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), p.Patience)
	defer cancel()
	var stdout, stderr firstBytes
	cmd := exec.CommandContext(ctx, p.Path, args...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(input), &stdout, &stderr
	cmd.WaitDelay = time.Second // Its children may keep the pipes open.
	switch err := cmd.Run(); {
	case err != nil && ctx.Err() != nil:
		return nil, fmt.Errorf("no response within %s", p.Patience)
	case err != nil:
		return nil, fmt.Errorf("%v: %q", err, findComplaint(stderr))
	}
	return bytes.TrimSpace(stdout), nil
}

var (
	keyLike = regexp.MustCompile(`[\w+/=-]{24,}`)
	// errorName matches the errors of PKCS #11 and of AWS. Any other long word may be a secret, even one of letters.
	errorName = regexp.MustCompile(`^(CKR_[A-Z_]+|[A-Z][A-Za-z]+Exception)$`)
)

// findComplaint returns the last line of a program's stderr, without anything that looks like a key or a token.
func findComplaint(stderr []byte) string {
	text := strings.TrimSpace(string(stderr))
	text = keyLike.ReplaceAllStringFunc(text[strings.LastIndexByte(text, '\n')+1:], func(word string) string {
		if errorName.MatchString(word) {
			return word
		}
		return "..."
	})
	return text[:min(len(text), 200)]
}

// firstBytes keeps the beginning of what is written to it.
type firstBytes []byte

func (f *firstBytes) Write(p []byte) (int, error) {
	*f = append(*f, p[:min(len(p), mostOutputBytes-len(*f))]...)
	return len(p), nil
}
