package client

import (
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/internal/sys/throttle"
)

const (
	// reportEvery is how often each kind of failure is printed at most.
	reportEvery = time.Minute
	// reportWithin is how long a report may hold up a worker. Nobody may be reading standard error.
	reportWithin = 100 * time.Millisecond

	reportAdvice = "Set Options.OnEvent or Options.Logger for details, or Options.Quiet for silence."
)

// A reporter prints the failures of workers for a program that has no other way to learn of them. Logs travel further
// than messages do, so it prints codes and stacks, but no name, no panic value and no text of an error. A nil reporter
// prints nothing.
type reporter struct {
	to       io.Writer
	limit    *throttle.Limit
	inOutage atomic.Bool
}

// newReporter returns nil if the program is quiet, or has a logger or OnEvent. It must be called before the options get
// their default logger.
func newReporter(o *Options) *reporter {
	if o.Quiet || o.Logger != nil || o.OnEvent != nil {
		return nil
	}
	return &reporter{to: os.Stderr, limit: throttle.NewLimit(reportEvery)}
}

// reportFailure prints a failure, unless one of its kind was printed lately. m may be nil.
func (r *reporter) reportFailure(what string, m *Message, err error) {
	if r == nil {
		return
	}
	code := reportedCode(err)
	skipped, allowed := r.limit.Allow(what + code)
	if !allowed {
		return
	}
	text := what + " (" + code
	if m != nil {
		text += fmt.Sprintf(", seq %d, attempt %d", m.Seq, m.Attempt)
	}
	if skipped > 0 {
		text += fmt.Sprintf(", and %d more since the last report", skipped)
	}
	text += "). " + reportAdvice
	if p, ok := errors.AsType[*panicError](err); ok {
		text += describeStack(p.callers)
	}
	r.printReport(text)
}

// reportWarning prints something that the program's operator should know, unless it was printed lately.
func (r *reporter) reportWarning(what string) {
	if r == nil {
		return
	}
	if _, allowed := r.limit.Allow(what); allowed {
		r.printReport(what + ". " + reportAdvice)
	}
}

// reportedCode returns the code of an error of this package, and otherwise the verdict of a handler's error.
func reportedCode(err error) string {
	if e, ok := errors.AsType[*Error](err); ok && e != nil {
		return string(e.Code)
	}
	if code, ok := errors.AsType[Code](err); ok {
		return string(code)
	}
	return string(VerdictOf(err))
}

// describeStack leaves out the arguments of the calls, which the runtime's own format has.
func describeStack(callers []uintptr) string {
	var text strings.Builder
	frames := runtime.CallersFrames(callers)
	for more := len(callers) > 0; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		fmt.Fprintf(&text, "\n\t%s\n\t\t%s:%d", frame.Function, frame.File, frame.Line)
	}
	return text.String()
}

// reportOutage prints the beginning of an outage once, however many workers there are. It needs no limit, because
// trouble must last for seconds to be an outage.
func (r *reporter) reportOutage(err error) {
	if r.inOutage.CompareAndSwap(false, true) {
		r.printReport(fmt.Sprintf("a worker cannot use the cluster, and keeps trying (%s). %s", errs.As(err).Code,
			reportAdvice))
	}
}

// reportRecovery prints the end of an outage whose beginning was printed.
func (r *reporter) reportRecovery() {
	if r != nil && r.inOutage.CompareAndSwap(true, false) {
		r.printReport("the cluster is available again")
	}
}

// printReport writes a line to standard error, and waits for that no longer than reportWithin.
func (r *reporter) printReport(text string) {
	written := make(chan struct{})
	go func() {
		defer close(written)
		fmt.Fprintf(r.to, "%s sealmq: %s\n", time.Now().Format("2006/01/02 15:04:05"), text)
	}()
	select {
	case <-written:
	case <-time.After(reportWithin):
	}
}
