package raftlog

import (
	"bytes"
	"fmt"
	"io"
	"log"
	"log/slog"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/sealmq/sealmq/internal/sys/throttle"
)

// quietFor is how long a repeated line stays silent. An unreachable peer makes Raft warn several times a second.
const quietFor = 10 * time.Second

// raftLogger passes Raft's own lines to slog. INFO becomes DEBUG: a group without a majority campaigns several times a
// second for ever, and changes of leaders are logged elsewhere. Warnings and errors are throttled by their text. TRACE
// and DEBUG are dropped.
type raftLogger struct {
	out      *slog.Logger
	repeated *throttle.Log // writes to out as well, for lines that may repeat
	name     string
	args     []any // alternating keys and values, before those of a line
	// stop is closed when the group stops. Later lines are dropped: Raft then complains only of being stopped.
	stop <-chan struct{}
}

var _ hclog.Logger = raftLogger{}

// Log writes one of Raft's lines.
func (l raftLogger) Log(level hclog.Level, msg string, args ...any) {
	if level < hclog.Info {
		return
	}
	select {
	case <-l.stop:
		return
	default:
	}
	all := make([]any, 0, len(l.args)+len(args))
	all = append(all, l.args...)
	for i := 0; i+1 < len(args); i += 2 {
		all = append(all, fmt.Sprint(args[i]), toLogValue(args[i+1]))
	}
	switch level {
	case hclog.Warn, hclog.Error:
		l.repeated.Write(slog.LevelWarn, l.throttleKey(msg), msg, all...)
	default:
		l.out.Debug(msg, all...)
	}
}

// throttleKey returns the key under which repetitions of a message from this logger are throttled.
func (l raftLogger) throttleKey(msg string) string { return fmt.Sprint(msg, l.args) }

// toLogValue turns a value into one that any slog handler can print without looking inside it: Raft passes even itself.
func toLogValue(v any) any {
	switch v := v.(type) {
	case string, bool, int, uint16, uint64, time.Duration:
		return v
	case hclog.Format:
		if len(v) > 0 {
			if format, ok := v[0].(string); ok {
				return fmt.Sprintf(format, v[1:]...)
			}
		}
	}
	return fmt.Sprint(v)
}

// Trace writes nothing.
func (l raftLogger) Trace(msg string, args ...any) { l.Log(hclog.Trace, msg, args...) }

// Debug writes nothing.
func (l raftLogger) Debug(msg string, args ...any) { l.Log(hclog.Debug, msg, args...) }

// Info writes at DEBUG.
func (l raftLogger) Info(msg string, args ...any) { l.Log(hclog.Info, msg, args...) }

// Warn writes at WARN.
func (l raftLogger) Warn(msg string, args ...any) { l.Log(hclog.Warn, msg, args...) }

// Error writes at WARN. In a node's log ERROR means that somebody has to act, but Raft calls it an error when another
// node restarts. What it cannot get over ends the node, and is logged then.
func (l raftLogger) Error(msg string, args ...any) { l.Log(hclog.Error, msg, args...) }

// IsTrace reports that trace lines are dropped.
func (l raftLogger) IsTrace() bool { return false }

// IsDebug reports that debug lines are dropped.
func (l raftLogger) IsDebug() bool { return false }

// IsInfo reports that info lines are written.
func (l raftLogger) IsInfo() bool { return true }

// IsWarn reports that warnings are written.
func (l raftLogger) IsWarn() bool { return true }

// IsError reports that errors are written.
func (l raftLogger) IsError() bool { return true }

// ImpliedArgs returns the keys and values that every line begins with.
func (l raftLogger) ImpliedArgs() []any { return l.args }

// With returns a logger whose lines begin with more keys and values.
func (l raftLogger) With(args ...any) hclog.Logger {
	l.args = append(append([]any(nil), l.args...), args...)
	return l
}

// Name returns the logger's name.
func (l raftLogger) Name() string { return l.name }

// Named returns a logger of that name.
func (l raftLogger) Named(name string) hclog.Logger { return l.ResetNamed(name) }

// ResetNamed returns a logger of that name.
func (l raftLogger) ResetNamed(name string) hclog.Logger {
	l.name = name
	return l
}

// SetLevel does nothing: the level belongs to slog.
func (l raftLogger) SetLevel(hclog.Level) {}

// GetLevel returns INFO.
func (l raftLogger) GetLevel() hclog.Level { return hclog.Info }

// StandardLogger returns a logger of the standard library that writes here.
func (l raftLogger) StandardLogger(o *hclog.StandardLoggerOptions) *log.Logger {
	return log.New(l.StandardWriter(o), "", 0)
}

// StandardWriter returns a writer that logs each write as a line.
func (l raftLogger) StandardWriter(*hclog.StandardLoggerOptions) io.Writer { return lineWriter{l} }

type lineWriter struct{ l raftLogger }

func (w lineWriter) Write(b []byte) (int, error) {
	w.l.Info(string(bytes.TrimSpace(b)))
	return len(b), nil
}
