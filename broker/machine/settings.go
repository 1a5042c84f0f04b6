package machine

import (
	"cmp"
	"math"
	"slices"

	"github.com/sealmq/sealmq/storage"
)

// The numbers of a mailbox's settings. The protocol and stored rows use them, so a number never changes its meaning.
// The value 0 stands for the default.
const (
	SettingLife         = 1  // maximum TTL of a message, in ms
	SettingLease        = 2  // default duration of a lease, in ms
	SettingFailures     = 3  // number of failures after which a message is dead-lettered
	SettingMaxMessages  = 4  // maximum number of live messages
	SettingMaxBytes     = 5  // maximum total size of the body records of live messages
	SettingOverflow     = 6  // what a full mailbox does: OverflowReject or OverflowDropOldest
	SettingPause        = 7  // bits: PauseSending, PauseReceiving
	SettingBackOff      = 8  // initial retry backoff in ms, which receivers double with each failure
	SettingBackOffMost  = 9  // maximum retry backoff, in ms
	SettingDedupWindow  = 10 // minimum deduplication window for idempotency keys, in ms
	SettingDeadKeep     = 11 // retention of dead letters, in ms
	SettingKeys         = 15 // where the owner's private keys are: KeysCluster or KeysLocal
	SettingTargetAge    = 16 // how long a message may wait before the mailbox counts as unhealthy, in ms
	SettingOpens        = 17 // bits: the optional message formats that all receivers can open
	SettingOrder        = 18 // which messages are delivered in order: OrderByKey or OrderStrict
	SettingOnDead       = 19 // what the messages behind a dead letter do: OnDeadHold or OnDeadContinue
	SettingKeep         = 20 // how long acknowledged messages are retained, in ms
	SettingKeepMessages = 21 // maximum number of retained messages
	SettingKeepBytes    = 22 // maximum total size of the body records of retained messages
	SettingReceipts     = 23 // ReceiptsSigned if the owner has agreed to sign receipts
	SettingAudit        = 24 // AuditAccess if the group records who sends and reads the messages
	SettingKeysLast     = 25 // KeysLastTTL if the owner extends its key records
	SettingLeaseExpiry  = 26 // LeaseExpiryFailure if every expired lease counts as a failure
)

// The values of SettingOrder.
const (
	OrderByKey  = 0 // messages with the same ordering key
	OrderStrict = 1 // all messages
)

// The values of SettingOnDead.
const (
	OnDeadHold     = 0 // they wait
	OnDeadContinue = 1 // they are delivered
)

// ReceiptsSigned is the value of SettingReceipts that comes with the owner's consent.
const ReceiptsSigned = 1

// AuditAccess is the value of SettingAudit that turns access records on.
const AuditAccess = 1

// KeysLastTTL is the value of SettingKeysLast that comes with the extension of a key record.
const KeysLastTTL = 1

// LeaseExpiryFailure is the value of SettingLeaseExpiry that turns the isolation of poison messages off.
const LeaseExpiryFailure = 1

// The values of SettingKeys.
const (
	KeysUnset   = 0 // the owner has not chosen yet, and only the owner has the keys
	KeysCluster = 1 // the cluster also stores the keys, sealed to the owner's identity
	KeysLocal   = 2 // only the owner has the keys
)

// The values of SettingOverflow.
const (
	OverflowReject     = 0 // refuse new messages
	OverflowDropOldest = 1 // delete the oldest messages that are not leased
)

// The bits of SettingPause.
const (
	PauseSending   = 1 << 0
	PauseReceiving = 1 << 1
)

// The bits of SettingOpens.
const (
	OpensCompressed = 1 << 0
	OpensLarge      = 1 << 1
	OpensShared     = 1 << 2
	OpensReceipts   = 1 << 3
)

// settingBounds has the lowest and the highest value that can be set for each setting, apart from 0, and its default.
var settingBounds = [...]struct{ least, most, byDefault uint64 }{
	SettingLife:         {minuteMillis, MaxLifeMillis, MaxTimeToLiveMillis},
	SettingLease:        {MinLeaseMillis, MaxLeaseMillis, DefaultLeaseMillis},
	SettingFailures:     {1, MostFailures, MaxFailures},
	SettingMaxMessages:  {1, MaxLimit, 0},
	SettingMaxBytes:     {1, MaxLimit, 0},
	SettingOverflow:     {OverflowDropOldest, OverflowDropOldest, OverflowReject},
	SettingPause:        {PauseSending, PauseSending | PauseReceiving, 0},
	SettingBackOff:      {MinDelayMillis, MaxDelayMillis, 1_000},
	SettingBackOffMost:  {MinDelayMillis, MaxDelayMillis, 5 * minuteMillis},
	SettingDedupWindow:  {dedupWindowMillis, MaxDedupMillis, dedupWindowMillis},
	SettingDeadKeep:     {minuteMillis, MaxTimeToLiveMillis, MaxTimeToLiveMillis},
	SettingKeys:         {KeysCluster, KeysLocal, KeysUnset},
	SettingTargetAge:    {1_000, MaxLifeMillis, 10 * minuteMillis},
	SettingOpens:        {1, OpensCompressed | OpensLarge | OpensShared | OpensReceipts, 0},
	SettingOrder:        {OrderStrict, OrderStrict, OrderByKey},
	SettingOnDead:       {OnDeadContinue, OnDeadContinue, OnDeadHold},
	SettingKeep:         {minuteMillis, MaxLifeMillis, 0},
	SettingKeepMessages: {1, MaxLimit, 0},
	SettingKeepBytes:    {1, MaxLimit, 0},
	SettingReceipts:     {ReceiptsSigned, ReceiptsSigned, 0},
	SettingAudit:        {AuditAccess, AuditAccess, 0},
	SettingKeysLast:     {KeysLastTTL, KeysLastTTL, 0},
	SettingLeaseExpiry:  {LeaseExpiryFailure, LeaseExpiryFailure, 0},
}

// SettingsOf returns the value of each setting of a mailbox, by the setting's number. Index 0 is not used.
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
	lifeMillis  int64 // math.MaxInt64 if only the sender's not-after counts
	mostMillis  int64 // the longest life that a sender may give a message
	leaseMillis int64
	deadMillis  int64 // how long dead messages are kept
	dedupMillis int64 // how long keyed ids are known at least; 0: as in every mailbox
	failures    uint32
	messages    uint64 // how many messages may be live; math.MaxUint64 if there is no limit
	bytes       uint64 // how many bytes their body records may have; likewise
	dropOldest  bool
	strict      bool // all messages are delivered in order
	passDead    bool // a dead letter does not hold the messages behind it
	audited     bool // sends and reads get access records
	expiryFails bool // an expired lease is a failure, and no crash
	paused      uint64

	keepMinutes             uint32 // how long acknowledged messages are retained; 0: not at all
	keepMessages, keepBytes uint64 // limits of the retained messages; math.MaxUint64 if there is none
}

// limited reports whether there is a limit that a new message could exceed.
func (s *settings) limited() bool { return s.messages != math.MaxUint64 || s.bytes != math.MaxUint64 }

// epochs returns how many different key epochs the live messages may have.
func (s *settings) epochs() int {
	if s.keepMinutes > 0 {
		return MaxRetainingEpochs
	}
	return MaxWaitingEpochs
}

// defaultSettings are shared by all mailboxes for which nothing was set.
var defaultSettings = newSettings(&storage.Mailbox{})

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
		lifeMillis: int64(v[SettingLife]), leaseMillis: int64(v[SettingLease]), failures: uint32(v[SettingFailures]),
		deadMillis: int64(v[SettingDeadKeep]),
		messages:   cmp.Or(v[SettingMaxMessages], math.MaxUint64), bytes: cmp.Or(v[SettingMaxBytes], math.MaxUint64),
		dropOldest: v[SettingOverflow] == OverflowDropOldest, paused: v[SettingPause],
		strict: v[SettingOrder] == OrderStrict, passDead: v[SettingOnDead] == OnDeadContinue,
		audited: v[SettingAudit] == AuditAccess, expiryFails: v[SettingLeaseExpiry] == LeaseExpiryFailure,
	}
	s.keepMinutes = minutesUp(int64(v[SettingKeep]))
	s.keepMessages = cmp.Or(v[SettingKeepMessages], math.MaxUint64)
	s.keepBytes = cmp.Or(v[SettingKeepBytes], math.MaxUint64)
	if window := int64(v[SettingDedupWindow]); window > dedupWindowMillis {
		s.dedupMillis = window
	}
	if s.mostMillis = max(s.lifeMillis, MaxTimeToLiveMillis); s.mostMillis == s.lifeMillis {
		s.lifeMillis = math.MaxInt64
	}
	return s
}

// changed returns the old settings with some changes made, and leaves out those that have their default value.
func changed(old []storage.Setting, changes []storage.Setting) []storage.Setting {
	all := slices.Clone(old)
	for _, c := range changes {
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
func SettingBounds(number uint8) (least, most uint64, ok bool) {
	if !known(number) {
		return 0, 0, false
	}
	b := &settingBounds[number]
	return b.least, b.most, true
}

// known reports whether there is a setting with a number.
func known(number uint8) bool {
	return int(number) < len(settingBounds) && settingBounds[number].most > 0
}

// Paused reports whether sending to a mailbox or receiving from it is paused.
func Paused(row *storage.Mailbox, bit uint64) bool {
	return len(row.Settings) > 0 && SettingsOf(row)[SettingPause]&bit != 0
}

// Strict reports whether a mailbox has the setting [OrderStrict].
func Strict(row *storage.Mailbox) bool {
	return slices.Contains(row.Settings, storage.Setting{Number: SettingOrder, Value: OrderStrict})
}
