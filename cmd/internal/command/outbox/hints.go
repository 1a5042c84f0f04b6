package outbox

import (
	"context"
	"log/slog"
	"os"
	"regexp"
	"strings"

	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/outbox"
)

// A hint names a command without knowing how the outbox was chosen. This file adds the flags that choose it.

var advisedCommand = regexp.MustCompile(`sealmq outbox (init|relay|status|retry|drop|resend|accept)\b`)

// wrapperVariable has a command that stands for "sealmq outbox", and chooses the database and the schema itself.
const wrapperVariable = "SEALMQ_OUTBOX_WRAPPER"

// completeHints makes each command in a text address this outbox. The database's address may have a password, so it
// gets a placeholder, which at least selects no other database.
func (o *command) completeHints(text string) string {
	var flags string
	if o.address != "" {
		flags += " --database URL"
	}
	if o.schema != outbox.DefaultSchema {
		flags += " --schema " + shell.Quote(o.schema)
	}
	wrapper := os.Getenv(wrapperVariable)
	return advisedCommand.ReplaceAllStringFunc(text, func(advised string) string {
		// A wrapper may log in as the relay's role, whereas init needs the owner of the tables.
		if name := strings.TrimPrefix(advised, "sealmq outbox "); wrapper != "" && o.address == "" && name != "init" {
			return wrapper + " " + name
		}
		return advised + flags
	})
}

// completeError is like completeHints for an error, which may be nil.
func (o *command) completeError(err error) error {
	if err == nil {
		return nil
	}
	p := fail.Explain(err)
	if !advisedCommand.MatchString(p.Message + p.Hint) {
		return err
	}
	return &fail.Error{
		Exit: p.Exit, Code: p.Code, Message: o.completeHints(p.Message), Hint: o.completeHints(p.Hint),
		Again: p.Retryable, Err: err,
	}
}

// A hintHandler completes the hints in a relay's log.
type hintHandler struct {
	slog.Handler
	complete func(string) string
}

func (h hintHandler) Handle(ctx context.Context, r slog.Record) error {
	completed := slog.NewRecord(r.Time, r.Level, h.complete(r.Message), r.PC)
	for a := range r.Attrs {
		if a.Value.Kind() == slog.KindString {
			a.Value = slog.StringValue(h.complete(a.Value.String()))
		}
		completed.AddAttrs(a)
	}
	return h.Handler.Handle(ctx, completed)
}
