package parse

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/sealmq/sealmq/internal/sys/textfile"
)

// timeLayouts are the forms of a time without its zone. Seconds may have a fraction.
var timeLayouts = []string{
	"2006-01-02T15:04:05", "2006-01-02T15:04", time.DateTime, "2006-01-02 15:04", time.DateOnly, "2 Jan 2006, 15:04",
}

// Time reads a time, which is in the local time zone unless it has an offset. unclear reports that daylight saving time
// skips or repeats that time. The result is then the later interpretation, so that nothing happens early.
func Time(text string) (t time.Time, unclear bool, err error) {
	spaced := singleSpaced(text)
	for _, layout := range timeLayouts {
		for _, zone := range []string{"Z07:00", " Z07:00", " UTC"} {
			// A date alone takes no offset, because 2027-01-31-08:00 may be meant as a time of day.
			if t, err := time.Parse(layout+zone, spaced); err == nil && layout != time.DateOnly {
				return t, false, nil
			}
		}
		wall, err := time.Parse(layout, spaced)
		if err != nil {
			continue
		}
		zone, err := localZone()
		if err != nil {
			return t, false, fmt.Errorf("%w. Set TZ to a name like Europe/Paris, or give the time with its offset, "+
				"like 2027-01-31T18:00:00+01:00", err)
		}
		t, unclear = inZone(wall, zone)
		return t, unclear, nil
	}
	return t, false, fmt.Errorf("%q is not a time like \"2027-01-31 18:00\" or 2027-01-31T18:00:00Z", text)
}

// Since reads a limit of a past period: a [Time], a duration before now, or a time of day, which is its latest
// occurrence. It refuses an unclear time, because the wrong guess would leave out an hour.
func Since(text string) (time.Time, error) {
	if ago, err := Span(text); err == nil {
		return time.Now().Add(-ago), nil
	}
	t, unclear, err := pastTime(text, time.Now())
	if unclear {
		return time.Time{}, fmt.Errorf("%q: daylight saving time skips or repeats this time. Give it with its offset, "+
			"like 2027-01-31T18:00:00+01:00", text)
	}
	return t, err
}

// timeOfDay matches the beginning of a time without a date.
var timeOfDay = regexp.MustCompile(`^\s*\d\d?:\d\d`)

// pastTime is [Time], but also reads a time of day as its latest occurrence up to now.
func pastTime(text string, now time.Time) (t time.Time, unclear bool, err error) {
	if !timeOfDay.MatchString(text) {
		return Time(text)
	}
	// The date in the zone of the text is within a day of that in UTC.
	for days := 1; days >= -2; days-- {
		t, unclear, err = Time(now.UTC().AddDate(0, 0, days).Format(time.DateOnly) + " " + text)
		if err != nil || !t.After(now) {
			break
		}
	}
	if _, zoneErr := localZone(); err != nil && zoneErr == nil {
		err = fmt.Errorf("%q is not a time of day like 18:00 or \"18:00 UTC\"", text)
	}
	return t, unclear, err
}

// inZone returns when the clocks of a zone show the time that wall has in UTC. It tries the offsets of the day before
// and the day after.
func inZone(wall time.Time, zone *time.Location) (t time.Time, unclear bool) {
	reading := func(days int) (t time.Time, valid bool) {
		_, offset := wall.AddDate(0, 0, days).In(zone).Zone()
		t = wall.Add(-time.Duration(offset) * time.Second).In(zone)
		_, then := t.Zone()
		return t, then == offset
	}
	before, beforeValid := reading(-1)
	after, afterValid := reading(1)
	unclear = beforeValid == afterValid && !before.Equal(after)
	if unclear && before.After(after) || !unclear && beforeValid {
		return before, unclear
	}
	return after, unclear
}

// localZone returns the time zone of this machine, or an error where [time.Local] would silently be UTC.
func localZone() (*time.Location, error) {
	const systemZone = "/etc/localtime"
	name, set := os.LookupEnv("TZ")
	if !set {
		target, notLink := os.Readlink(systemZone)
		if _, err := os.Stat(systemZone); notLink == nil && err != nil {
			return nil, fmt.Errorf("cannot determine the time zone: %s points to %s, which is missing",
				systemZone, target)
		}
		return time.Local, nil
	}
	name = strings.TrimPrefix(name, ":")
	zone, err := time.LoadLocation(name)
	if filepath.IsAbs(name) {
		zone, err = readZone(name)
	}
	if err != nil {
		return nil, fmt.Errorf("unknown time zone TZ=%q", name)
	}
	return zone, nil
}

// readZone reads the binary file of a time zone.
func readZone(path string) (*time.Location, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := textfile.ReadBytes(path, f, textfile.MaxBytes)
	if err != nil {
		return nil, err
	}
	return time.LoadLocationFromTZData(path, data)
}
