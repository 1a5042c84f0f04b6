// Package parse reads the values that users type in flags and configuration files, such as sizes, times and mailbox
// settings.
package parse

import (
	"fmt"
	"io"
	"math/big"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/fail"
	"github.com/sealmq/sealmq/wire"
)

var (
	sizeForm = regexp.MustCompile(`^([-+]?\d+(?:\.\d+)?) ?([A-Za-z]*)$`)
	// sizeUnits lacks KB, which some people read as 1,000 bytes and others as 1,024.
	sizeUnits = map[string]int64{
		"": 1, "B": 1,
		"kB": 1e3, "MB": 1e6, "GB": 1e9, "TB": 1e12,
		"KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30, "TiB": 1 << 40,
		"Ki": 1 << 10, "Mi": 1 << 20, "Gi": 1 << 30, "Ti": 1 << 40,
	}
)

// Size reads a positive number of bytes, such as 512KiB or 1.5 GB. It rounds down to whole bytes.
func Size(text string) (int64, error) {
	wrong := fmt.Errorf("%q is not a size like 512KiB, 32MiB or 1.5GB", text)
	match := sizeForm.FindStringSubmatch(strings.Join(strings.Fields(text), " "))
	if match == nil {
		return 0, wrong
	}
	amount, ok := new(big.Rat).SetString(match[1])
	unit := sizeUnits[match[2]]
	if !ok || unit == 0 || unit == 1 && strings.Contains(match[1], ".") {
		return 0, wrong
	}
	bytes := new(big.Int).Mul(amount.Num(), big.NewInt(unit))
	bytes.Quo(bytes, amount.Denom())
	if bytes.Sign() <= 0 {
		return 0, fmt.Errorf("the size %q must be above zero", text)
	}
	if !bytes.IsInt64() || bytes.Int64() > 1<<62 {
		return 0, wrong
	}
	return bytes.Int64(), nil
}

// Count reads a positive 32-bit integer.
func Count(text string) (int, error) {
	n, err := strconv.ParseInt(text, 10, 32)
	if err != nil || n <= 0 {
		return 0, fmt.Errorf("%q is not a positive integer", text)
	}
	return int(n), nil
}

// Duration reads a positive duration in Go's syntax. [Span] also accepts days.
func Duration(text string) (time.Duration, error) {
	d, err := time.ParseDuration(text)
	if err != nil || d <= 0 {
		return 0, fmt.Errorf("%q is not a duration like 500ms, 2s or 10m", text)
	}
	return d, nil
}

// Day is the length of the unit d.
const Day = 24 * time.Hour

// Span reads a duration of at least 1 ms that may start with days, such as 7d or 1d12h.
func Span(text string) (time.Duration, error) {
	wrong := fmt.Errorf("%q is not a duration like 30s, 12h or 7d", text)
	total := time.Duration(0)
	if days, rest, ok := strings.Cut(text, "d"); ok {
		n, err := strconv.ParseUint(days, 10, 16)
		if err != nil {
			return 0, wrong
		}
		if total, text = time.Duration(n)*Day, rest; rest == "" {
			text = "0s"
		}
	}
	d, err := time.ParseDuration(text)
	if total += d; err != nil || d < 0 || total < time.Millisecond {
		return 0, wrong
	}
	return total, nil
}

// OneOf returns an error unless text is one of words.
func OneOf(text string, words ...string) error {
	if !slices.Contains(words, text) {
		return fmt.Errorf("%q is not one of %s", text, strings.Join(words, ", "))
	}
	return nil
}

// CheckLease rejects a lease outside the nodes' limits, which a node would silently clamp. It accepts 0.
func CheckLease(d time.Duration) error {
	if d != 0 && (d < client.LeaseLeast || d > client.LeaseMost) {
		return fail.Usage("--lease %v: must be from %v to %v", d, client.LeaseLeast, client.LeaseMost)
	}
	return nil
}

// SmallFile returns the contents of a file, or an error if the file is larger than 1 MiB.
func SmallFile(path string) ([]byte, error) {
	const limit = 1 << 20
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, limit+1))
	if len(b) > limit {
		return nil, fail.Usage("the file is larger than 1 MiB: is it the right one?")
	}
	return b, err
}

// Time reads a time, which is in the local time zone unless it has an offset. unclear reports that daylight saving time
// skips or repeats that time. The result is then the later interpretation, so that nothing happens early.
func Time(text string) (t time.Time, unclear bool, err error) {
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
			return nil, fmt.Errorf("cannot determine the time zone: %s points to %s, which is missing",
				systemZone, target)
		}
		return time.Local, nil
	}
	name = strings.TrimPrefix(name, ":")
	zone, err := time.LoadLocation(name)
	if filepath.IsAbs(name) {
		data, _ := SmallFile(name) // a file that cannot be read is no zone either
		zone, err = time.LoadLocationFromTZData(name, data)
	}
	if err != nil {
		return nil, fmt.Errorf("unknown time zone TZ=%q", name)
	}
	return zone, nil
}

// Settings reads mailbox settings of the form KEY=VALUE.
func Settings(texts []string) (all []client.Setting, err error) {
	seen := map[wire.Setting]bool{}
	for _, text := range texts {
		name, value, ok := strings.Cut(text, "=")
		if !ok {
			return nil, fail.Usage("%q: a setting has the form KEY=VALUE, such as ttl=7d", text)
		}
		s, err := settingNamed(name)
		if err != nil {
			return nil, err
		}
		if seen[s] {
			if usual := usualName(s); usual != s.String() {
				name = fmt.Sprintf("%s (%s)", usual, s)
			}
			return nil, fail.Usage("%s is given twice", name)
		}
		seen[s] = true
		n, err := parseValue(s, value)
		if err != nil {
			return nil, fail.Usage("%s=%s: %v", name, value, err)
		}
		all = append(all, client.Setting{Setting: s, Value: n})
	}
	return all, nil
}

// words are the values of settings that have names.
var words = map[wire.Setting][]string{
	wire.SettingOverflow: {wire.OverflowReject: "reject", wire.OverflowDropOldest: "drop-oldest"},
	wire.SettingPause:    {0: "none", wire.PauseSending: "send", wire.PauseReceiving: "receive", 3: "both"},
	wire.SettingKeys:     {wire.KeysUnset: "local", wire.KeysCluster: "cluster", wire.KeysLocal: "local"},
	wire.SettingOrder:    {wire.OrderByKey: "key", wire.OrderStrict: "strict"},
	wire.SettingOnDead:   {wire.OnDeadHold: "hold", wire.OnDeadContinue: "continue"},
	wire.SettingReceipts: {wire.ReceiptsUnsigned: "unsigned", wire.ReceiptsSigned: "signed"},
	wire.SettingAudit:    {wire.AuditNone: "none", wire.AuditAccess: "access"},
	wire.SettingKeysLast: {wire.KeysLastDefault: "30d", wire.KeysLastTTL: "ttl"},

	wire.SettingLeaseExpiry: {wire.LeaseExpiryCrash: "crash", wire.LeaseExpiryFailure: "failure"},
}

// usualName returns the spelling of a setting that help and docs use.
func usualName(s wire.Setting) string {
	return strings.NewReplacer("life", "ttl", "-most", "-max").Replace(s.String())
}

func settingNamed(name string) (wire.Setting, error) {
	if s, ok := wire.ParseSetting(name); ok {
		return s, nil
	}
	var names []string
	for _, s := range wire.Settings() {
		names = append(names, usualName(s))
	}
	for _, known := range append(names, "life", "backoff-most") {
		if fail.Distance(known, name) <= fail.Typos {
			return 0, fail.Usage("there is no setting %q; did you mean %s?", name, known)
		}
	}
	return 0, fail.Usage("there is no setting %q: the settings are %s", name, strings.Join(names, ", "))
}

// parseValue reads the value of a setting. The default is 0, which can be no value of its own.
func parseValue(s wire.Setting, text string) (uint64, error) {
	if text == "default" && s == wire.SettingKeys {
		return wire.KeysCluster, nil // 0 leaves it to the owner of a new mailbox
	}
	if text == "default" || text == "none" && s == wire.SettingKeep {
		return 0, nil
	}
	if all, ok := words[s]; ok {
		for n, word := range slices.Backward(all) {
			if word == text {
				return uint64(n), nil
			}
		}
		return 0, fmt.Errorf("the values are %s", strings.Join(all, ", "))
	}
	switch s {
	case wire.SettingLife, wire.SettingLease, wire.SettingBackOff, wire.SettingBackOffMost, wire.SettingDedupWindow,
		wire.SettingDeadKeep, wire.SettingTargetAge, wire.SettingKeep:
		d, err := Span(text)
		return uint64(d.Milliseconds()), err
	case wire.SettingOpens:
		forms, err := wire.ParseOpens(text)
		return uint64(forms), err
	case wire.SettingMaxBytes, wire.SettingKeepBytes:
		if text == "none" {
			return 0, nil
		}
		n, err := Size(text)
		return uint64(n), err
	case wire.SettingMaxMessages, wire.SettingKeepMessages:
		if text == "none" {
			return 0, nil
		}
	}
	n, err := strconv.ParseUint(text, 10, 53)
	if err != nil || n == 0 {
		return 0, fmt.Errorf("%q is not a positive integer", text)
	}
	return n, nil
}
