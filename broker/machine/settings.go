package machine

import (
	"cmp"
	"math"
	"slices"

	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/storage"
)

// settingBounds has the lowest and the highest value that can be set for each setting, apart from 0, and its default.
// It indexes [schema.Settings] by number, for the paths that every message takes.
var settingBounds = func() (all [maxSetting + 1]struct{ min, max, byDefault uint64 }) {
	for _, s := range schema.Settings {
		bounds := &all[s.Number]
		bounds.min, bounds.max = s.Bounds()
		bounds.byDefault = s.Default
	}
	return all
}()

// SettingsLevel returns the feature level that a command with these settings requires, even to restore a default.
func SettingsLevel(settings []storage.Setting) uint8 {
	level := uint8(levelSettings)
	for _, s := range settings {
		if declared, ok := schema.ByNumber(s.Number); ok {
			level = max(level, declared.LevelFor(s.Value))
		}
	}
	return level
}

// chosenOldest stands for RetryOrderOldest in a row from levelRetryTurns on. A row cannot store 0, and one without
// SettingRetryOrder takes turns from that level on. Commands and clients never have this value.
const chosenOldest = 2

// takesTurns reports whether native leases use the retry lanes, given the row's value of SettingRetryOrder.
func takesTurns(stored uint64, level uint8) bool {
	return stored == RetryOrderTurns || stored != chosenOldest && level >= levelRetryTurns
}

// ReportedSettings returns the settings that a node lists for a mailbox whose group has the given level.
func ReportedSettings(row *storage.Mailbox, level uint8) []storage.Setting {
	values := SettingsOf(row)
	all := make([]storage.Setting, 0, len(schema.Settings))
	for i := range schema.Settings {
		s := &schema.Settings[i]
		switch value := values[s.Number]; {
		case s.Number != SettingRetryOrder:
			if s.IsReported(value) {
				all = append(all, storage.Setting{Number: s.Number, Value: value})
			}
		case takesTurns(value, level):
			all = append(all, storage.Setting{Number: s.Number, Value: RetryOrderTurns})
		case value == chosenOldest: // An export has only the listed settings, and an import must repeat this choice.
			all = append(all, storage.Setting{Number: s.Number, Value: RetryOrderOldest})
		}
	}
	return all
}

// SettingsOf returns the value of each setting of a mailbox, by the setting's number. Index 0 is not used. The value of
// SettingRetryOrder is the stored one, whose meaning depends on the level: see [ReportedSettings].
func SettingsOf(row *storage.Mailbox) (values [len(settingBounds)]uint64) {
	for n := range settingBounds {
		values[n] = settingBounds[n].byDefault
	}
	for _, s := range row.Settings {
		if int(s.Number) < len(values) {
			values[s.Number] = s.Value
		}
	}
	return values
}

// settings are the settings of a mailbox in the form that its rules use.
type settings struct {
	ttlMillis    int64 // math.MaxInt64 if only the sender's not-after counts
	maxTTLMillis int64 // the longest TTL that a sender may give a message
	leaseMillis  int64
	deadMillis   int64 // how long dead messages are kept
	dedupMillis  int64 // how long keyed ids are known at least; 0: as in every mailbox
	failures     uint32
	messages     uint64 // how many messages may be live; math.MaxUint64 if there is no limit
	bytes        uint64 // how many bytes their body records may have; likewise
	dropOldest   bool
	strict       bool  // all messages are delivered in order
	passDead     bool  // a dead letter does not hold the messages behind it
	audited      bool  // sends and reads get access records
	expiryFails  bool  // an expired lease is a failure, and no crash
	retryOrder   uint8 // as the row has it, because these settings outlast a raise of the level
	paused       uint64

	maxLeased     uint64 // 0 if the mailbox has no limit of its own
	deliveryNanos int64  // the time that one delivery uses of the delivery rate; 0 if there is none

	keepMinutes             uint32 // how long acknowledged messages are retained; 0: not at all
	keepMessages, keepBytes uint64 // limits of the retained messages; math.MaxUint64 if there is none
}

// limited reports whether there is a limit that a new message could exceed.
func (s *settings) limited() bool { return s.messages != math.MaxUint64 || s.bytes != math.MaxUint64 }

// takesTurns reports whether native leases use the retry lanes at a feature level.
func (s *settings) takesTurns(level uint8) bool { return takesTurns(uint64(s.retryOrder), level) }

// epochs returns how many different key epochs the live messages may have.
func (s *settings) epochs() int {
	if s.keepMinutes > 0 {
		return MaxRetainingEpochs
	}
	return MaxWaitingEpochs
}

// defaultSettings are shared by all mailboxes for which nothing was set.
var defaultSettings = newSettings(&storage.Mailbox{})

// settingsOf returns the settings that a mailbox's row implies. Mailboxes with the defaults all share one value.
func settingsOf(row *storage.Mailbox) *settings {
	if len(row.Settings) == 0 {
		return defaultSettings
	}
	if s := newSettings(row); *s != *defaultSettings {
		return s
	}
	return defaultSettings // what is set is for clients only
}

func newSettings(row *storage.Mailbox) *settings {
	v := SettingsOf(row)
	s := &settings{
		ttlMillis: int64(v[SettingLife]), leaseMillis: int64(v[SettingLease]), failures: uint32(v[SettingFailures]),
		deadMillis: int64(v[SettingDeadKeep]),
		messages:   cmp.Or(v[SettingMaxMessages], math.MaxUint64), bytes: cmp.Or(v[SettingMaxBytes], math.MaxUint64),
		dropOldest: v[SettingOverflow] == OverflowDropOldest, paused: v[SettingPause],
		strict: v[SettingOrder] == OrderStrict, passDead: v[SettingOnDead] == OnDeadContinue,
		audited: v[SettingAudit] == AuditAccess, expiryFails: v[SettingLeaseExpiry] == LeaseExpiryFailure,
		retryOrder: uint8(v[SettingRetryOrder]), maxLeased: v[SettingMaxLeased],
		deliveryNanos: deliveryNanos(v[SettingDeliveryRate]),
	}
	s.keepMinutes = minutesUp(int64(v[SettingKeep]))
	s.keepMessages = cmp.Or(v[SettingKeepMessages], math.MaxUint64)
	s.keepBytes = cmp.Or(v[SettingKeepBytes], math.MaxUint64)
	if window := int64(v[SettingDedupWindow]); window > dedupWindowMillis {
		s.dedupMillis = window
	}
	s.maxTTLMillis = max(s.ttlMillis, MaxTimeToLiveMillis)
	if s.maxTTLMillis == s.ttlMillis {
		s.ttlMillis = math.MaxInt64
	}
	return s
}

// changed returns the old settings with some changes made at a feature level, and leaves out those that have their
// default value.
func changed(old []storage.Setting, changes []storage.Setting, level uint8) []storage.Setting {
	all := slices.Clone(old)
	for _, c := range changes {
		if c.Number == SettingRetryOrder && c.Value == RetryOrderOldest && level >= levelRetryTurns {
			c.Value = chosenOldest
		}
		i, found := slices.BinarySearchFunc(all, c.Number, func(s storage.Setting, number uint8) int {
			return cmp.Compare(s.Number, number)
		})
		switch {
		case c.Value == 0 || c.Value == settingBounds[c.Number].byDefault:
			if found {
				all = slices.Delete(all, i, i+1)
			}
		case found:
			all[i] = c
		default:
			all = slices.Insert(all, i, c)
		}
	}
	if len(all) == 0 {
		return nil
	}
	return all
}

// SettingBounds returns the lowest and the highest value of a setting, apart from 0, which stands for the default. ok
// is false if there is no such setting.
func SettingBounds(number uint8) (lowest, highest uint64, ok bool) {
	if !known(number) {
		return 0, 0, false
	}
	b := &settingBounds[number]
	return b.min, b.max, true
}

// known reports whether there is a setting with a number.
func known(number uint8) bool {
	return int(number) < len(settingBounds) && settingBounds[number].max > 0
}

// Paused reports whether sending to a mailbox or receiving from it is paused.
func Paused(row *storage.Mailbox, bit uint64) bool {
	return len(row.Settings) > 0 && SettingsOf(row)[SettingPause]&bit != 0
}

// Strict reports whether a mailbox has the setting [OrderStrict].
func Strict(row *storage.Mailbox) bool {
	return slices.Contains(row.Settings, storage.Setting{Number: SettingOrder, Value: OrderStrict})
}
