package main

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/sealmq/sealmq/client"
)

const grantLimitsHelp = `--rate and --bytes limit what each service that a grant of send names may send to all
mailboxes that it names, whatever else allows that. All of one period may go at once.
Beyond that, senders are told when to come back, and wait. Each node counts by itself,
from its start. To change the limits, make the grant again with all that it is to have;
--rate none alone lifts both.`

// periods are the units of rates, in seconds.
var periods = map[string]uint32{"s": 1, "m": 60, "h": 3600, "d": 24 * 3600}

// parseLimits parses the flags of `grant add`.
func parseLimits(rate, bytes string) (l client.GrantLimits, err error) {
	if rate != "none" {
		amount, unit, hasUnit := strings.Cut(rate, "/")
		if !hasUnit {
			unit = "s"
		}
		n, err := parseCount(amount)
		if err != nil || periods[unit] == 0 {
			return l, usage("--rate %q is not a rate like 100/s, 5/m, 1000/h or 50000/d, nor none", rate)
		}
		l.Messages = client.Rate{Count: uint64(n), PerSeconds: periods[unit]}
	}
	if bytes != "none" {
		amount, unit, _ := strings.Cut(bytes, "/")
		n, err := parseSize(amount)
		if err != nil || periods[unit] == 0 {
			return l, usage("--bytes %q is not a size with a period, like 10MiB/s or 1GiB/d, nor none. "+
				"What a mailbox may hold is set with sealmq mailbox set", bytes)
		}
		l.Bytes = client.Rate{Count: uint64(n), PerSeconds: periods[unit]}
	}
	return l, nil
}

type rateDoc struct {
	Count      uint64 `json:"count"`
	PerSeconds uint32 `json:"per_seconds"`
}

// text returns a rate as its flag takes it. Each unit is 1,024 of the one before.
func (d rateDoc) text(units ...string) string {
	if d.Count == 0 {
		return "none"
	}
	for len(units) > 1 && d.Count%1024 == 0 {
		d.Count, units = d.Count/1024, units[1:]
	}
	period := strconv.Itoa(int(d.PerSeconds)) + "s"
	for unit, seconds := range periods {
		if seconds == d.PerSeconds {
			period = unit
		}
	}
	return fmt.Sprintf("%d%s/%s", d.Count, units[0], period)
}
