package schema

import (
	"testing"
	"time"
)

func TestRates(t *testing.T) {
	for text, want := range map[string]string{
		"50/s": "50/s", "0.5/s": "30/m", "120/m": "2/s", "5/h": "5/h", "1.1/m": "66/h", "0.0003/s": "1/h",
		"": "", "50": "", "-1/s": "", "0/s": "", "0.5/h": "", "1e3/s": "", "NaN/s": "", "5/d": "", "1/s\n": "",
		"9999999999999/s": "",
	} {
		perHour, err := ParseRate(text)
		if (err != nil) != (want == "") || err == nil && formatRate(perHour) != want {
			t.Errorf("%q gives %d per hour and %v, want %q", text, perHour, err, want)
		}
	}
}

func TestOutlastsTTL(t *testing.T) {
	for _, x := range []struct {
		backlog, perHour uint64
		waited           time.Duration
		want             bool
	}{
		{61, 60, 0, false}, {62, 60, 0, true}, {32, 60, 30 * time.Minute, true}, {1, 1, 2 * time.Hour, false},
		{MaxAmount, 0, 0, false}, {MaxAmount, 1, 0, true},
	} {
		if OutlastsTTL(x.backlog, x.perHour, time.Hour, x.waited) != x.want {
			t.Errorf("wrong result for %+v", x)
		}
	}
}
