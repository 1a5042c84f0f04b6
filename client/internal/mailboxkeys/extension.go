package mailboxkeys

import (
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

func checkExtendable(ttl time.Duration) error {
	if ttl.Truncate(time.Minute) > RecordLength {
		return nil
	}
	e := errs.New(errs.CodeBadRequest, nil, "keys-last=ttl needs a TTL above 30 days")
	e.Hint = "Set both together, such as ttl=200d keys-last=ttl, or set keys-last=30d or keys-last=1y"
	return e
}

// restsOnExtension reports whether a listed key record has an extension with more than half of its time left. Nobody
// needs to renew such a record in the background. The extension is not verified, because it only says where to look.
func restsOnExtension(record *envelope.KeyRecord, signed []byte, now time.Time) bool {
	e, ok := lineage.ParseExtension(signed)
	return ok && e.Record == record.Hash() && halfLeft(record.Signed(), time.Unix(int64(e.Until)*60, 0), now)
}

func halfLeft(from, until, now time.Time) bool { return until.Sub(now) > until.Sub(from)/2 }
