// Package token holds the secret with which an application authenticates to its sidecar. It is the bearer token of the
// HTTP API and the secret access key of the SQS API.
package token

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/textfile"
)

const (
	// MinLength and MaxLength limit the characters of a token.
	MinLength = 16
	MaxLength = 512
	// maxTokens allows an old and a new token during a rotation.
	maxTokens = 2
	// rereadAfter is how long the content of the file is used before the file is read again.
	rereadAfter = time.Second
)

// File is a file with one token on each line. A change to the file takes effect within a second. While the file is
// missing or invalid, no token is accepted, because its last change may have been meant to revoke one.
type File struct {
	path    string // empty if the tokens are fixed
	log     *slog.Logger
	reading sync.Mutex
	current atomic.Pointer[content]
}

type content struct {
	tokens []string
	hashes [][sha256.Size]byte
	read   time.Time
	failed bool
}

func newContent(tokens []string) *content {
	c := &content{tokens: tokens, read: time.Now()}
	for _, t := range tokens {
		c.hashes = append(c.hashes, sha256.Sum256([]byte(t)))
	}
	return c
}

// Open reads a token file. If there is none, it creates one with a random token.
func Open(path string, log *slog.Logger) (*File, error) {
	tokens, err := read(path)
	if errors.Is(err, fs.ErrNotExist) {
		shown := credentials.ShowPath(path)
		if err := durable.Create(path, []byte(rand.Text()+"\n"), 0o600); err == nil {
			log.Info("created a token for the application", "file", shown)
		} else if !errors.Is(err, fs.ErrExist) {
			return nil, fmt.Errorf("cannot create the token file: %w", err)
		}
		tokens, err = read(path)
	}
	if err != nil {
		return nil, err
	}
	f := &File{path: path, log: log}
	f.current.Store(newContent(tokens))
	return f, nil
}

// Fixed returns a File that has the given tokens and reads nothing.
func Fixed(tokens ...string) *File {
	f := new(File)
	f.current.Store(newContent(tokens))
	return f
}

// read returns the tokens in a file. Its errors never quote the file.
func read(path string) ([]string, error) {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular():
		return nil, fmt.Errorf("the token file %s is not a regular file", path)
	case durable.Exposed(path, info):
		return nil, fmt.Errorf("other users can access the token file %s: %s", path, durable.HowToProtect(path, 0o600))
	}
	text, err := textfile.ReadFile(path, textfile.MaxBytes)
	if err != nil {
		return nil, err
	}
	tokens, ok := Parse(string(text))
	if !ok {
		return nil, fmt.Errorf("the token file %s must have one or two lines, each with %d to %d printable ASCII "+
			"characters and no space: delete it to get a new token at the next start", path, MinLength, MaxLength)
	}
	return tokens, nil
}

// Parse returns the tokens in the text of a file or a variable. ok is false unless there are one or two valid ones.
func Parse(text string) (tokens []string, ok bool) {
	decoded, _ := textfile.Decode("", []byte(text)) // A variable has often been filled from a file.
	for line := range strings.Lines(string(decoded)) {
		if line = strings.TrimSpace(line); line != "" {
			tokens = append(tokens, line)
		}
	}
	return tokens, len(tokens) > 0 && len(tokens) <= maxTokens && !slices.ContainsFunc(tokens, IsMalformed)
}

// IsMalformed reports whether a text has the wrong length or the wrong characters for a token.
func IsMalformed(text string) bool {
	return len(text) < MinLength || len(text) > MaxLength ||
		strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' })
}

// fresh returns the content of the file. After a failure it reads the file for every request, so that a file that was
// caught in the middle of a write causes no longer outage.
func (f *File) fresh() *content {
	last := f.current.Load()
	if f.path == "" || !last.failed && time.Since(last.read) < rereadAfter {
		return last
	}
	f.reading.Lock()
	defer f.reading.Unlock()
	if now := f.current.Load(); now != last {
		return now
	}
	tokens, err := read(f.path)
	next := newContent(tokens)
	switch next.failed = err != nil; {
	case next.failed && !last.failed:
		f.log.Error("no token is accepted until the token file is repaired", "file", f.path, "error", err)
	case !next.failed && !slices.Equal(tokens, last.tokens):
		f.log.Info("the token file has changed", "tokens", len(tokens))
	}
	f.current.Store(next)
	return next
}

// Valid reports whether presented is one of the tokens. Its duration does not depend on how much of a token matches.
func (f *File) Valid(presented string) bool {
	hash, found := sha256.Sum256([]byte(presented)), 0
	for _, h := range f.fresh().hashes {
		found |= subtle.ConstantTimeCompare(hash[:], h[:])
	}
	return found == 1
}

// ErrUnusable means that a [File] accepts no token at present.
var ErrUnusable = errors.New("the sidecar accepts no token, because its token file is missing or invalid")

// Usable returns [ErrUnusable] while the file is missing or invalid, and otherwise nil.
func (f *File) Usable() error {
	if f.fresh().failed {
		return ErrUnusable
	}
	return nil
}

// All returns the tokens, which the caller must not modify. There are none while the file is invalid.
func (f *File) All() []string { return f.fresh().tokens }
