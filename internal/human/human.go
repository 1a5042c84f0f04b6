// Package human formats sizes, numbers, durations and versions for display.
package human

import "fmt"

// Bytes formats a size in decimal units, such as "1.5 MB".
func Bytes(n int64) string {
	if n < 1000 {
		return fmt.Sprintf("%d B", n)
	}
	value, unit := float64(n), ""
	for _, unit = range []string{"kB", "MB", "GB", "TB"} {
		if value /= 1000; value < 1000 {
			break
		}
	}
	return fmt.Sprintf("%.1f %s", value, unit)
}

// Count formats a number with spaces as thousands separators.
func Count(n int64) string {
	digits := fmt.Sprint(n)
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + " " + digits[i:]
	}
	return digits
}

// Span formats a number of seconds in a suitable unit, such as "5 min".
func Span(seconds int64) string {
	switch {
	case seconds < 120:
		return fmt.Sprintf("%d s", seconds)
	case seconds < 120*60:
		return fmt.Sprintf("%d min", seconds/60)
	case seconds < 48*3600:
		return fmt.Sprintf("%d h", seconds/3600)
	}
	return fmt.Sprintf("%d days", seconds/(24*3600))
}

// Version formats the version that a node reports. The releases up to 0.6.0 report their commit, which Version
// translates to the release number.
func Version(reported string) string {
	switch reported {
	case "v0.0.0-20261220221524-5ac0023f1717":
		return "v0.1.0"
	case "v0.0.0-20261226025747-994fcfddd8cc":
		return "v0.2.0"
	case "v0.3.0-dev.20261231074435-4fd92e214bb5":
		return "v0.3.0"
	case "v0.4.0-dev.20270101200112-ef7d85e69295":
		return "v0.4.0"
	case "v0.5.0-dev.20270103021851-cd9466f33470":
		return "v0.5.0"
	case "v0.6.0-dev.20270104143222-30cb4848325b":
		return "v0.6.0"
	}
	return reported
}
