package cli

import (
	"context"
	"io"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/fail"
)

// BodyFlagUsage is the help of --body, which makes a command call [Output.StoredBody].
const BodyFlagUsage = "write only the body, unchanged, to standard output"

// ErrBodyWithJSON is the error for --body together with -o json.
var ErrBodyWithJSON = fail.Usage("--body cannot be combined with -o json")

// StoredBody writes the body of a message to stdout, or returns the reason why the message cannot be opened.
func (o *Output) StoredBody(ctx context.Context, m *client.StoredMessage) error {
	switch {
	case m.Err != nil:
		return m.Err
	case !m.Message.IsLarge():
		return o.Body(m.Message.Body)
	case o.StdoutTerminal:
		return fail.WithHint(fail.Usage("the message is too large for a terminal"), "redirect standard output")
	}
	body := m.Message.Open(ctx)
	defer body.Close()
	_, err := io.Copy(o.results(), body)
	return err
}
