package raftlog

import (
	"bytes"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/sealmq/sealmq/internal/sys/throttle"
)

func newTestLog() (*slog.Logger, *bytes.Buffer) {
	var b bytes.Buffer
	noTime := func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}
	return slog.New(slog.NewTextHandler(&b, &slog.HandlerOptions{Level: slog.LevelDebug, ReplaceAttr: noTime})), &b
}

func TestRaftLinesGoToSlog(t *testing.T) {
	l, b := newTestLog()
	stop := make(chan struct{})
	r := raftLogger{out: l, repeated: throttle.New(l, time.Hour), args: []any{"group", uint16(3)}, stop: stop}
	r.Debug("hidden")
	r.Trace("hidden")
	r.Info("servers", "servers", hclog.Fmt("%+v", []int{1, 2}), "took", time.Second)
	r.With("peer", "n2").Warn("warned", "error", errors.New("broken"))
	r.Named("x").Error("failed", "value", struct{ A int }{7}, "odd")
	r.StandardLogger(nil).Print("a line")
	close(stop)
	r.Error("after the end")
	want := `level=DEBUG msg=servers group=3 servers="[1 2]" took=1s
level=WARN msg=warned group=3 peer=n2 error=broken
level=WARN msg=failed group=3 value={7}
level=DEBUG msg="a line" group=3
`
	if got := b.String(); got != want {
		t.Errorf("wrote\n%s\nwant\n%s", got, want)
	}
	if r.IsDebug() || r.IsTrace() || !r.IsInfo() || !r.IsWarn() || !r.IsError() || r.GetLevel() != hclog.Info {
		t.Error("the level is not INFO")
	}
}
