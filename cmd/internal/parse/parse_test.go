package parse

import (
	"strings"
	"testing"
	"time"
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
