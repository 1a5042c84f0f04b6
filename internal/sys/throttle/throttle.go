// Package throttle rate-limits log lines that remote peers can trigger at will, or that repeat while a condition lasts.
// It writes each kind of line at most once per interval, with the number of suppressed lines, so the log cannot be
// flooded.
package throttle

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

// mostKinds bounds the kinds of lines that are remembered.
const mostKinds = 256

// Log writes each kind of line at most once in an interval.
type Log struct {
	out   *slog.Logger
	limit *Limit
}

// Limit allows each kind of line at most once in an interval.
type Limit struct {
	every time.Duration

	mu   sync.Mutex
	last map[string]*written
}

// written is the last line of a kind.
type written struct {
	at      time.Time
	skipped int // lines that were left out since
}

// New returns a log that writes to out, each kind of line at most once in the interval every.
func New(out *slog.Logger, every time.Duration) *Log {
	return &Log{out: out, limit: NewLimit(every)}
}

// NewLimit returns a limit with the interval every.
func NewLimit(every time.Duration) *Limit { return &Limit{every: every, last: map[string]*written{}} }

// Info logs a line at the info level. Lines with the same message are of the same kind, whatever their attributes.
func (l *Log) Info(msg string, args ...any) { l.Write(slog.LevelInfo, msg, msg, args...) }

// Warn is [Log.Info] for a warning.
func (l *Log) Warn(msg string, args ...any) { l.Write(slog.LevelWarn, msg, msg, args...) }

// Error is [Log.Info] for an error.
func (l *Log) Error(msg string, args ...any) { l.Write(slog.LevelError, msg, msg, args...) }

// Write logs a line of a caller-defined kind, such as a message combined with the name of a node.
func (l *Log) Write(level slog.Level, kind, msg string, args ...any) {
	skipped, ok := l.limit.Allow(kind)
	if !ok {
		return
	}
	if skipped > 0 {
		args = append(args, "skipped", skipped)
	}
	l.out.Log(context.Background(), level, msg, args...)
}

// Allow reports whether a line of a kind may be written now, and how many were left out since the last one.
func (l *Limit) Allow(kind string) (skipped int, ok bool) {
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	w := l.last[kind]
	if w == nil {
		if len(l.last) >= mostKinds {
			clear(l.last)
		}
		l.last[kind] = &written{at: now}
		return 0, true
	}
	if now.Sub(w.at) < l.every {
		w.skipped++
		return 0, false
	}
	skipped = w.skipped
	*w = written{at: now}
	return skipped, true
}
