package throttle

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestRepeatedLinesAreSkipped checks that one line of each kind is written in an interval, with the number left out
// before.
func TestRepeatedLinesAreSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var text bytes.Buffer
		l := New(slog.New(slog.NewTextHandler(&text, nil)), time.Second)
		for i := range 1000 {
			l.Warn("one", "port", i)
			l.Info("two")
		}
		time.Sleep(time.Second)
		l.Warn("one", "port", 7)
		l.Write(slog.LevelError, "one of n2", "one")
		lines := strings.Split(strings.TrimSpace(text.String()), "\n")
		for i, want := range []string{"WARN msg=one port=0", "INFO msg=two", "WARN msg=one port=7 skipped=999",
			"ERROR msg=one"} {
			if len(lines) != 4 || !strings.HasSuffix(lines[i], want) {
				t.Fatalf("line %d does not end with %q:\n%s", i, want, text.String())
			}
		}
		for i := range 3 * mostKinds {
			l.Warn(fmt.Sprint(i))
		}
		if len(l.limit.last) > mostKinds {
			t.Errorf("%d kinds are remembered", len(l.limit.last))
		}
	})
}
