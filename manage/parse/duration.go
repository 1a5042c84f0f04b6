package parse

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"strings"
	"time"
)

// Day is the length of the unit d.
const Day = 24 * time.Hour

const maxDays = 65_535

var (
	durationUnit = regexp.MustCompile(`[\d.] ?\pL+ ?`) // with the last digit of its number
	leadingDays  = regexp.MustCompile(`^(\d+(?:\.\d+)?)d(.*)$`)
	unitSymbols  = map[string]string{
		"sec": "s", "second": "s", "seconds": "s",
		"min": "m", "minute": "m", "minutes": "m",
		"hour": "h", "hours": "h",
		"day": "d", "days": "d",
	}
)

// AnyDuration reads a duration, which may be zero or negative. It accepts Go's syntax, leading days as in 1d12h, and
// units that are spelled out as in "5 min". [Duration], [Span] and [Delay] add a lower limit.
func AnyDuration(text string) (time.Duration, error) {
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	compact := durationUnit.ReplaceAllStringFunc(singleSpaced(text), func(match string) string {
		unit := strings.TrimSpace(match[1:])
		return match[:1] + cmp.Or(unitSymbols[unit], unit)
	})
	var days time.Duration
	if match := leadingDays.FindStringSubmatch(compact); match != nil {
		asHours, err := time.ParseDuration(match[1] + "h")
		if err != nil || asHours > maxDays*time.Hour {
			return 0, newDurationError(text)
		}
		days = 24 * asHours
		compact = cmp.Or(match[2], "0")
	}
	rest, err := time.ParseDuration(compact)
	if err != nil || rest < 0 || rest > math.MaxInt64-days {
		return 0, newDurationError(text)
	}
	return days + rest, nil
}

// Duration reads a positive duration.
func Duration(text string) (time.Duration, error) { return durationFrom(time.Nanosecond, text) }

// Span reads a duration of at least 1 ms, which is the resolution of the protocol.
func Span(text string) (time.Duration, error) { return durationFrom(time.Millisecond, text) }

// TimeLimit reads the time limit of a job. It is like [Delay], and also accepts "none" for zero, which means no limit.
func TimeLimit(text string) (time.Duration, error) {
	if text == "none" {
		return 0, nil
	}
	return Delay(text)
}

// Delay is like [Span], but also accepts zero.
func Delay(text string) (time.Duration, error) {
	if d, err := AnyDuration(text); err != nil || d == 0 {
		return 0, err
	}
	return Span(text)
}

// durationFrom parses a duration, and refuses one that is less than shortest.
func durationFrom(shortest time.Duration, text string) (time.Duration, error) {
	d, err := AnyDuration(text)
	if err == nil && d < shortest {
		return 0, fmt.Errorf("%q is not a duration of at least %v", text, shortest)
	}
	return d, err
}

func newDurationError(text string) error {
	return fmt.Errorf("%q is not a duration like 30s, 12h or 7d", text)
}
