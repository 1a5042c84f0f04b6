package backup

import (
	"errors"
	"time"
)

const (
	// DefaultEvery is the interval of backups unless an operator has chosen another one.
	DefaultEvery = 5 * time.Minute

	minEveryMillis = 1000
	maxEveryMillis = 30 * 24 * 3600 * 1000
	minRateBytes   = 10_000
)

// CheckSchedule returns an error unless backups can have an interval, and a rate in bytes per second. Both may be 0.
func CheckSchedule(everyMillis, rateBytes int64) error {
	switch {
	case everyMillis != 0 && (everyMillis < minEveryMillis || everyMillis > maxEveryMillis):
		return errors.New("the backup interval must be between one second and 30 days")
	case rateBytes != 0 && rateBytes < minRateBytes:
		return errors.New("the rate must be at least 10 kB per second")
	}
	return nil
}
