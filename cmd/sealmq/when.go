package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
	_ "time/tzdata" // containers often have no zone files
)

// parseWhen reads a time, which is in the local time zone unless it has an offset. unclear reports that the local
// clocks skip that time or show it twice. The result is then the later of both readings, so that nothing comes early.
func parseWhen(text string) (t time.Time, unclear bool, err error) {
	if t, err = time.Parse(time.RFC3339Nano, text); err == nil {
		return t, false, nil
	}
	for _, layout := range []string{"2006-01-02 15:04", time.DateTime, "2006-01-02T15:04"} {
		wall, err := time.Parse(layout, text)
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
			return nil, fmt.Errorf("the time zone is not known: %s points to %s, which is missing", systemZone, target)
		}
		return time.Local, nil
	}
	name = strings.TrimPrefix(name, ":")
	zone, err := time.LoadLocation(name)
	if filepath.IsAbs(name) {
		data, _ := readSmallFile(name) // a file that cannot be read is no zone either
		zone, err = time.LoadLocationFromTZData(name, data)
	}
	if err != nil {
		return nil, fmt.Errorf("the time zone TZ=%q is not known", name)
	}
	return zone, nil
}
