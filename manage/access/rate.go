package access

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/wire"
)

// ParseRate reads a limit of messages, such as 100/s. It returns the zero rate for none.
func ParseRate(text string) (admin.Rate, error) {
	if parse.IsNoLimit(text) {
		return admin.Rate{}, nil
	}
	amount, unit, hasUnit := strings.Cut(text, "/")
	if !hasUnit {
		unit = "s"
	}
	count, err := strconv.ParseInt(amount, 10, 64)
	seconds := parsePeriod(unit)
	if err != nil || count <= 0 || seconds == 0 {
		return admin.Rate{}, fmt.Errorf("%q must be a rate such as 100/s, 5/m, 1000/h or 50000/d, or none", text)
	}
	return admin.Rate{Count: uint64(count), PerSeconds: seconds}, nil
}

// ParseByteRate reads a limit of bytes, such as 1GiB/d. It returns the zero rate for none.
func ParseByteRate(text string) (admin.Rate, error) {
	if parse.IsNoLimit(text) {
		return admin.Rate{}, nil
	}
	amount, unit, _ := strings.Cut(text, "/")
	size, err := parse.Size(amount)
	seconds := parsePeriod(unit)
	if err != nil || seconds == 0 {
		return admin.Rate{}, fmt.Errorf("%q must be a size per period such as 10MiB/s or 1GiB/d, or none", text)
	}
	return admin.Rate{Count: uint64(size), PerSeconds: seconds}, nil
}

// parsePeriod returns the seconds of a unit, or of a period such as 90s, which programs can set. It returns 0 for
// anything else.
func parsePeriod(text string) uint32 {
	if seconds, isUnit := api.Periods[text]; isUnit {
		return seconds
	}
	digits, inSeconds := strings.CutSuffix(text, "s")
	seconds, err := strconv.ParseUint(digits, 10, 32)
	if !inSeconds || err != nil || seconds > wire.RateSeconds {
		return 0
	}
	return uint32(seconds)
}
