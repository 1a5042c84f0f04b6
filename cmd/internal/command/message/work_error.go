package message

import (
	"fmt"
	"io"
	"strings"

	"github.com/sealmq/sealmq/client"
)

// stderrTailBytes is how much of a program's standard error fits into a last error, beside the exit status.
const stderrTailBytes = 400

// stderrTail passes on the standard error of a program, and remembers its end.
type stderrTail struct {
	to   io.Writer
	tail []byte
}

func (s *stderrTail) Write(b []byte) (int, error) {
	s.tail = append(s.tail, b[max(len(b)-stderrTailBytes, 0):]...)
	s.tail = s.tail[max(len(s.tail)-stderrTailBytes, 0):]
	return s.to.Write(b)
}

// text returns the end as valid UTF-8. Replacing invalid bytes makes it longer, so it is cut again afterwards.
func (s *stderrTail) text() string {
	text := strings.ToValidUTF8(string(s.tail), "\uFFFD")
	return strings.TrimSpace(strings.ToValidUTF8(text[max(len(text)-stderrTailBytes, 0):], ""))
}

// failure returns the verdict for a program that has failed. Its exit code and the end of its standard error, if that
// was recorded, become the message's last error.
func (s *stderrTail) failure(err error, exitCode int, opts ...client.NackOption) error {
	opts = append(opts, client.Fail(uint32(max(exitCode, 0)))) // a program that was killed has no exit code
	if text := s.text(); text != "" {
		opts = append(opts, client.Cause(fmt.Errorf("%w: %s", err, text)))
	}
	return client.NackWith(err, opts...)
}
