package atrest

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"slices"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/sys/external"
)

const (
	programName    = "exec"
	programVersion = 1
	programLine    = 4000 // bytes of an answer, so that it fits into the ring file
)

// program leaves wrapping to a program, which usually asks a key service. "PROGRAM wrap" turns a line of base64 on
// stdin into a line on stdout, and "PROGRAM unwrap" turns that back. A hash of the additional data is wrapped with the
// key, so the program need not know of any.
type program struct{ *external.Program }

func programRoot(path string) (Root, error) {
	found, unfit := external.Find(path)
	if unfit != nil {
		return nil, &KeyFileError{Path: path, Reason: unfit.Reason, Err: unfit.Err}
	}
	return &program{found}, nil
}

func (p *program) ID() string { return programName }

func (p *program) Wrap(key, aad []byte) ([]byte, error) {
	bound := sha256.Sum256(aad)
	line := base64.StdEncoding.AppendEncode(nil, slices.Concat(key, bound[:]))
	defer clear(line)
	answer, err := p.run("wrap", line)
	if err != nil {
		return nil, err
	}
	if bytes.Contains(answer, line) {
		return nil, fmt.Errorf("%w: its output contains the unencrypted key", ErrProvider)
	}
	wrapped := codec.AppendBytes8(codec.AppendBytes8(nil, []byte(programName)), []byte{programVersion})
	return append(wrapped, answer...), nil
}

func (p *program) Unwrap(wrapped, aad []byte) ([]byte, error) {
	parameters, line, err := splitWrapped(wrapped, programName)
	switch {
	case err != nil:
		return nil, err
	case !bytes.Equal(parameters, []byte{programVersion}):
		return nil, fmt.Errorf("%w: parameters of %s", ErrVersion, programName)
	case !isLine(line):
		return nil, damaged("wrapped key is not a line of text")
	}
	answer, err := p.run("unwrap", line)
	if err != nil {
		return nil, err
	}
	defer clear(answer)
	bound := sha256.Sum256(aad)
	plain, err := base64.StdEncoding.AppendDecode(nil, answer)
	key, ok := bytes.CutSuffix(plain, bound[:])
	if err != nil || !ok {
		return nil, fmt.Errorf("%w: the program did not return the key that was wrapped", ErrWrongKey)
	}
	return key, nil
}

func (p *program) run(verb string, line []byte) ([]byte, error) {
	answer, err := p.Run(slices.Concat(line, []byte("\n")), verb)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: %v", ErrProvider, err)
	case !isLine(answer):
		return nil, fmt.Errorf("%w: its output is not one line of 1 to %d ASCII characters", ErrProvider, programLine)
	}
	return answer, nil
}

func isLine(b []byte) bool {
	return len(b) > 0 && len(b) <= programLine &&
		!bytes.ContainsFunc(b, func(r rune) bool { return r < ' ' || r > '~' })
}
