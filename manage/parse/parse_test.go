package parse

import (
	"cmp"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/wire"
)

// A local time is never read as an earlier one, nor in another zone than the one that is set.
func TestParseWhen(t *testing.T) {
	for _, tt := range []struct {
		zone, text, want string // want is in UTC, and empty for an error
		unclear          bool
	}{
		{"America/New_York", "2026-12-29 18:00", "2026-12-29 23:00:00", false},
		{":Europe/Paris", "2027-07-01T18:00", "2027-07-01 16:00:00", false},
		{"", "2027-07-01 18:00:30", "2027-07-01 18:00:30", false},
		{"America/New_York", "2027-03-14 01:59", "2027-03-14 06:59:00", false},
		{"America/New_York", "2027-03-14 02:30", "2027-03-14 07:30:00", true}, // skipped
		{"America/New_York", "2027-03-14 03:00", "2027-03-14 07:00:00", false},
		{"America/New_York", "2027-11-07 01:30", "2027-11-07 06:30:00", true}, // repeated
		{"Pacific/Auckland", "2027-09-26 02:30", "2027-09-25 14:30:00", true},
		{"Pacific/Auckland", "2027-04-04 02:30", "2027-04-03 14:30:00", true},
		{"America/New_Yrok", "2026-12-29 18:00", "", false},
		{"CET-1CEST,M3.5.0,M10.5.0/3", "2026-12-29 18:00", "", false},
		{"/no/such/zone", "2026-12-29 18:00", "", false},
		{"America/New_Yrok", "2026-12-29T18:00:00-05:00", "2026-12-29 23:00:00", false},
	} {
		t.Setenv("TZ", tt.zone)
		got, unclear, err := Time(tt.text)
		if tt.want == "" && (err == nil || !strings.Contains(err.Error(), tt.zone)) ||
			tt.want != "" && (err != nil || got.UTC().Format(time.DateTime) != tt.want || unclear != tt.unclear) {
			t.Errorf("%+v: %v, unclear %v, %v", tt, got.UTC(), unclear, err)
		}
	}
}

// Every size that the program prints is also accepted.
func TestSize(t *testing.T) {
	for text, want := range map[string]int64{
		"17": 17, "999 B": 999, "512KiB": 512 << 10, "1 GiB": 1 << 30, "1.5GiB": 3 << 29, "512Mi": 512 << 20,
		"1.0 kB": 1000, "500MB": 500e6, "1.1 GB": 11e8, "5000.0 TB": 5e15, "010": 10, "4611686018427387904": 1 << 62,
		"": 0, "0": 0, "-1GB": 0, "1.5": 0, "1,5GB": 0, "1e3": 0, "1/2GB": 0, "1KB": 0, "1Gb": 0, "9999999TiB": 0,
	} {
		if got, err := Size(text); got != want || (err != nil) != (want == 0) {
			t.Errorf("%q: %d, %v", text, got, err)
		}
	}
}

// Durations are accepted as people type them and as the program prints them. -1 stands for an error.
func TestDurations(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"90s": 90 * time.Second, "1h30m0s": 90 * time.Minute, "+.5s": time.Second / 2,
		"1500µs": 1500 * time.Microsecond,
		"7d":     7 * Day, "1d12h": 36 * time.Hour, "1d+1h": 25 * time.Hour, "1d0": Day, "1d-0s": Day,
		"65535d": 65535 * Day,
		"1.5d":   36 * time.Hour, "1d 12h": 36 * time.Hour, "45 s": 45 * time.Second, "5 min": 5 * time.Minute,
		"3 h": 3 * time.Hour, "14 days": 14 * Day, "1 hour": time.Hour, "2\u00a0minutes": 2 * time.Minute,
		"": -1, "5": -1, "d": -1, "0s": -1, "-1d": -1, "1d-1h": -1, "1M": -1, "1 5s": -1, "1,5h": -1, "1d5": -1,
		"213504d": -1, "65535d2000000h": -1,
	} {
		for _, read := range []func(string) (time.Duration, error){Duration, Span} {
			if got, err := read(text); (err != nil) != (want < 0) || err == nil && got != want {
				t.Errorf("%q: %v, %v", text, got, err)
			}
		}
	}
}

func TestFormsOfTime(t *testing.T) {
	t.Setenv("TZ", "Europe/Paris")
	for text, want := range map[string]string{
		"2027-01-02T18:00:00": "2027-01-02 17:00:00", "2027-01-02": "2027-01-01 23:00:00",
		"2027-01-02 18:00:00Z": "2027-01-02 18:00:00", "2027-01-02T18:00+02:00": "2027-01-02 16:00:00",
		"2027-01-02 18:00 UTC": "2027-01-02 18:00:00", "2027-01-02 18:00:00 UTC": "2027-01-02 18:00:00",
	} {
		if got, _, err := Time(text); err != nil || got.UTC().Format(time.DateTime) != want {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
}

func TestNoLimit(t *testing.T) {
	for _, text := range []string{"max-bytes=none", "max-bytes=off", "max-messages=unlimited", "keep=off"} {
		if got, err := Settings([]string{text}); err != nil || got[0].Value != 0 {
			t.Errorf("%s: %v, %v", text, got, err)
		}
	}
	// In these settings, 0 would mean the opposite of what the user asks for.
	for _, text := range []string{"keep=unlimited", "ttl=none", "failures=off"} {
		if got, err := Settings([]string{text}); err == nil {
			t.Errorf("%s is read as %v", text, got)
		}
	}
}

func TestPrintedSettingsAreAccepted(t *testing.T) {
	for _, s := range schema.Settings {
		lowest, highest := s.Bounds()
		for _, value := range []uint64{lowest, highest, cmp.Or(s.ClientDefault, s.Default)} {
			want := wire.SettingValue{Setting: wire.Setting(s.Number), Value: value}
			if got, err := Settings([]string{want.String()}); err != nil || got[0] != want {
				t.Errorf("%v: %v, %v", want, got, err)
			}
		}
	}
}

func TestTimeOfDayIsItsLatestOccurrence(t *testing.T) {
	t.Setenv("TZ", "Pacific/Auckland")
	now := time.Date(2027, 1, 2, 12, 0, 0, 0, time.UTC) // There, it is 01:00 on the next day.
	for text, want := range map[string]string{
		"00:30": "2027-01-02 11:30:00", "1:30": "2027-01-01 12:30:00", "11:59:30 UTC": "2027-01-02 11:59:30",
		"12:01Z": "2027-01-01 12:01:00", "23:00-11:00": "2027-01-02 10:00:00",
	} {
		if got, _, err := pastTime(text, now); err != nil || got.UTC().Format(time.DateTime) != want {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
}
