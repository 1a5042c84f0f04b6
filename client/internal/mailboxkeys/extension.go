package mailboxkeys

import (
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/settinglist"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/lineage"
	"github.com/sealmq/sealmq/wire"
)

// KeysYear is how long a key record lasts under keys-last=1y.
const KeysYear = 365 * 24 * time.Hour

// extensionLength returns for how long settings that extend keys do so, in a mailbox with a TTL.
func extensionLength(ttl time.Duration, settings ...setting) time.Duration {
	if settinglist.ValueOf(settings, wire.SettingKeysLast) == wire.KeysLastYear {
		return KeysYear
	}
	return ttl
}

// ExtendsKeys reports whether settings let key records last for more than RecordLength.
func ExtendsKeys(settings []setting) bool {
	return settinglist.ValueOf(settings, wire.SettingKeysLast) != wire.KeysLastDefault
}

// lacksExtension reports whether the owner has chosen to extend its key records, and the current one lasts neither
// for the TTL nor for a year.
func (v *View) lacksExtension() bool {
	return v.Extends && !v.isExtendedTo(v.SignedTTL) && !v.isExtendedTo(KeysYear)
}

func (v *View) isExtendedTo(length time.Duration) bool {
	return length > RecordLength && v.Record.UsableUntil().Sub(v.Record.Signed()) == length
}

// extendRecord signs an extension that lets senders use a key record for ttl.
func extendRecord(owner *envelope.Identity, record *envelope.KeyRecord, ttl time.Duration) ([]byte, error) {
	if err := checkExtendable(ttl); err != nil {
		return nil, err
	}
	signed, err := owner.ExtendRecord(record, ttl.Truncate(time.Minute))
	if err != nil {
		return nil, errs.New(errs.CodeBadRequest, err, "")
	}
	return signed, nil
}

// checkExtendable returns an error unless ttl is longer than a key record lasts anyway.
func checkExtendable(ttl time.Duration) error {
	if ttl.Truncate(time.Minute) > RecordLength {
		return nil
	}
	e := errs.New(errs.CodeBadRequest, nil, "keys-last=ttl needs a TTL above 30 days")
	e.Hint = "Set both together, such as ttl=200d keys-last=ttl, or set keys-last=30d or keys-last=1y"
	return e
}

// wantsYearByDefault reports whether a mailbox that its owner creates with these settings gets keys-last=1y.
func wantsYearByDefault(settings []setting) bool {
	return !slices.Contains(settings, keysOnHosts) &&
		!slices.ContainsFunc(settings, func(s setting) bool { return s.Setting == wire.SettingKeysLast })
}

// AddDefaultYear adds keys-last=1y to the settings of a new mailbox, unless they have keys-last or keys=local.
func AddDefaultYear(settings []setting) []setting {
	if !wantsYearByDefault(settings) {
		return settings
	}
	return append(slices.Clone(settings), keysLastYear)
}

// isDueAtVisit reports whether an owner that does not receive from a mailbox renews its key record, which senders may
// use until the given time. That happens weekly. Under keys-last=ttl, which serves very many mailboxes that nobody
// reads, it happens after half of the extension.
func isDueAtVisit(record *envelope.KeyRecord, until, now time.Time) bool {
	if length := until.Sub(record.Signed()); length > RecordLength && length != KeysYear {
		return !halfLeft(record.Signed(), until, now)
	}
	return IsAging(record, now)
}

// isListedAsDue is isDueAtVisit for a record and its extension, which may be nil, as the nodes show them. Neither is
// verified, because they only say where to look.
func isListedAsDue(record *envelope.KeyRecord, extension []byte, now time.Time) bool {
	if extension == nil {
		return isDueAtVisit(record, record.NotAfter, now)
	}
	e, ok := lineage.ParseExtension(extension)
	return !ok || e.Record != record.Hash() || isDueAtVisit(record, time.Unix(int64(e.Until)*60, 0), now)
}

// halfLeft reports whether more than half of a period is left.
func halfLeft(from, until, now time.Time) bool { return until.Sub(now) > until.Sub(from)/2 }
