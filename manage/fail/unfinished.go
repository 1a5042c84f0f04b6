package fail

import (
	"errors"
	"fmt"
	"strings"
)

var errUnfinished = errors.New("unfinished")

// Unfinished returns the error of a command that has stored its change, but whose job is not done. next names the step
// that finishes it.
func Unfinished(next, format string, args ...any) error {
	return &Error{
		Exit: ExitPartial, Code: "partial", Message: fmt.Sprintf(format, args...), Hint: next, Err: errUnfinished,
	}
}

// UnfinishedBy is [Unfinished] for a later step that has failed. It keeps the reason and the hint of that failure, and
// returns nil if cause is nil.
func UnfinishedBy(cause error, next, format string, args ...any) error {
	if cause == nil {
		return nil
	}
	p := Explain(cause)
	if !strings.Contains(p.Hint, "command again") {
		p.Hint = strings.TrimSpace(p.Hint + "\n" + next)
	}
	return Unfinished(p.Hint, "%s: %s", fmt.Sprintf(format, args...), p.Message)
}

// IsUnfinished reports whether an error is from [Unfinished], so that the command has a result to show.
func IsUnfinished(err error) bool { return errors.Is(err, errUnfinished) }

// JoinUnfinished returns one error for all parts that a command has left undone, or nil if there are none. Parts that
// are nil do not count.
func JoinUnfinished(parts ...error) error {
	var messages, hints []string
	for _, part := range parts {
		if part != nil {
			p := Explain(part)
			messages, hints = append(messages, p.Message), append(hints, p.Hint)
		}
	}
	if len(messages) == 0 {
		return nil
	}
	return Unfinished(strings.TrimSpace(strings.Join(hints, "\n")), "%s", strings.Join(messages, "\n"))
}
