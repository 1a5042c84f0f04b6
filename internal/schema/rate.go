package schema

import (
	"errors"
	"math"
	"regexp"
	"strconv"
	"time"
)

var (
	rateForm    = regexp.MustCompile(`^(\d{1,12}(?:\.\d{1,6})?)/([smh])$`)
	unitsInHour = map[string]uint64{"s": 3600, "m": 60, "h": 1}
)

// ParseRate reads a rate such as "50/s", "10/m" or "5/h", and returns it per hour.
func ParseRate(text string) (perHour uint64, err error) {
	parts := rateForm.FindStringSubmatch(text)
	if parts == nil {
		return 0, errors.New("a rate is a positive number per s, m or h, such as 50/s")
	}
	n, err := strconv.ParseFloat(parts[1], 64)
	perHour = uint64(math.Floor(n*float64(unitsInHour[parts[2]]) + 1e-6)) // The margin absorbs the float's error.
	if perHour == 0 {
		return 0, errors.New("the lowest rate is 1/h, and none removes the limit")
	}
	return perHour, err
}

// formatRate returns a rate per the shortest unit that gives a whole number.
func formatRate(perHour uint64) string {
	unit := "h"
	if perHour%unitsInHour["s"] == 0 {
		unit = "s"
	} else if perHour%unitsInHour["m"] == 0 {
		unit = "m"
	}
	return strconv.FormatUint(perHour/unitsInHour[unit], 10) + "/" + unit
}

// DrainTime returns how long a number of deliveries takes at a rate that is not 0.
func DrainTime(messages, perHour uint64) time.Duration {
	return DurationOf(uint64(min(float64(messages)*hour/float64(perHour), MaxAmount)))
}
