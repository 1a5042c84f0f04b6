package node

import (
	"context"
	"log/slog"
)

// warnsOnly turns errors into warnings. In a node's log ERROR means that somebody has to act, but Raft calls it an
// error when another node restarts. What it cannot get over ends the node, and is logged then.
type warnsOnly struct{ to slog.Handler }

func (w warnsOnly) Enabled(ctx context.Context, l slog.Level) bool {
	return w.to.Enabled(ctx, min(l, slog.LevelWarn))
}

func (w warnsOnly) Handle(ctx context.Context, r slog.Record) error {
	r.Level = min(r.Level, slog.LevelWarn)
	return w.to.Handle(ctx, r)
}

func (w warnsOnly) WithAttrs(a []slog.Attr) slog.Handler { return warnsOnly{w.to.WithAttrs(a)} }

func (w warnsOnly) WithGroup(name string) slog.Handler { return warnsOnly{w.to.WithGroup(name)} }
