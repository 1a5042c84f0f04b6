package cli

import (
	"errors"

	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
)

// Exit code 0 means that the job is done. A command that has stored its change passes whatever remains to [App.Leave],
// and goes on to print its result. [App.Conclude] then turns its success into exit code 9.

// Leave notes a part of the command's job that is not done. part may be nil. With --yes, the user vouches for a name
// that nobody has yet, so such a name is only a warning.
func (a *App) Leave(part error) {
	switch {
	case part == nil:
	case a.Yes && errors.As(part, new(ops.UnknownName)):
		a.Out.Say("warning: %v", part)
	default:
		a.Out.mu.Lock()
		defer a.Out.mu.Unlock()
		a.Out.left = append(a.Out.left, part)
	}
}

// LeaveUnfinished passes an error of [fail.Unfinished] to [App.Leave], and returns any other error.
func (a *App) LeaveUnfinished(err error) error {
	if !fail.IsUnfinished(err) {
		return err
	}
	a.Leave(err)
	return nil
}

// Conclude returns the error with which the program ends, given the error that its command has returned.
func (a *App) Conclude(err error) error {
	left := fail.JoinUnfinished(a.Out.left...)
	if err == nil {
		return left
	}
	if left != nil && !a.Out.JSON {
		a.Out.Problem(fail.Explain(left))
	}
	return err
}
