package wire

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sealmq/sealmq/internal/codec"
)

// Setting identifies a mailbox setting. The number and name of a setting never change.
type Setting uint8

// The mailbox settings. A value of 0 selects the default. docs/reference/protocol.md describes the values.
const (
	SettingLife         Setting = 1  // TTL, in milliseconds
	SettingLease        Setting = 2  // default lease, in milliseconds
	SettingFailures     Setting = 3  // number of failures after which a message is dead-lettered
	SettingMaxMessages  Setting = 4  // maximum number of messages
	SettingMaxBytes     Setting = 5  // maximum total size of the sealed messages
	SettingOverflow     Setting = 6  // OverflowReject or OverflowDropOldest
	SettingPause        Setting = 7  // PauseSending, PauseReceiving or both
	SettingBackOff      Setting = 8  // initial retry delay, in milliseconds
	SettingBackOffMost  Setting = 9  // maximum retry delay, in milliseconds
	SettingDedupWindow  Setting = 10 // deduplication window, in milliseconds
	SettingDeadKeep     Setting = 11 // retention of dead letters, in milliseconds
	SettingKeys         Setting = 15 // KeysCluster or KeysLocal
	SettingTargetAge    Setting = 16 // waiting time after which the mailbox is unhealthy, in milliseconds
	SettingOpens        Setting = 17 // bits of Opens
	SettingOrder        Setting = 18 // OrderByKey or OrderStrict
	SettingOnDead       Setting = 19 // OnDeadHold or OnDeadContinue
	SettingKeep         Setting = 20 // retention of acknowledged messages, in milliseconds
	SettingKeepMessages Setting = 21 // maximum number of retained messages
	SettingKeepBytes    Setting = 22 // maximum total size of the retained messages
	SettingReceipts     Setting = 23 // ReceiptsUnsigned or ReceiptsSigned
	SettingAudit        Setting = 24 // AuditNone or AuditAccess
	SettingKeysLast     Setting = 25 // KeysLastDefault or KeysLastTTL
	SettingLeaseExpiry  Setting = 26 // LeaseExpiryCrash or LeaseExpiryFailure
)

// The values of SettingLeaseExpiry, which decides what an expired lease counts as.
const (
	LeaseExpiryCrash   = 0 // a crash, and a failure only for a message that was kept apart from others
	LeaseExpiryFailure = 1 // a failure of each message that the receiver was handling
)

// The values of SettingOverflow.
const (
	OverflowReject     = 0 // a full mailbox refuses new messages
	OverflowDropOldest = 1 // a full mailbox deletes its oldest messages
)

// The values of SettingAudit.
const (
	AuditNone   = 0
	AuditAccess = 1 // the cluster records who sends and reads the messages
)

// The values of SettingKeys, which selects where a mailbox's private keys are stored.
const (
	KeysUnset   = 0 // only on the owner's hosts; the owner of a new mailbox chooses when it creates the first keys
	KeysCluster = 1 // in the cluster, sealed to the owner's identity
	KeysLocal   = 2 // only on the owner's hosts
)

// The bits of SettingPause.
const (
	PauseSending   = 1 << 0
	PauseReceiving = 1 << 1
)

var settingNames = [...]string{
	SettingLife: "life", SettingLease: "lease", SettingFailures: "failures", SettingMaxMessages: "max-messages",
	SettingMaxBytes: "max-bytes", SettingOverflow: "overflow", SettingPause: "pause",
	SettingBackOff: "backoff", SettingBackOffMost: "backoff-most",
	SettingDedupWindow: "dedup-window", SettingDeadKeep: "dead-keep", SettingKeys: "keys",
	SettingTargetAge: "target-age", SettingOpens: "opens",
	SettingOrder: "order", SettingOnDead: "on-dead",
	SettingKeep: "keep", SettingKeepMessages: "keep-messages", SettingKeepBytes: "keep-bytes",
	SettingReceipts: "receipts", SettingAudit: "audit", SettingKeysLast: "keys-last",
	SettingLeaseExpiry: "lease-expiry",
}

// String returns the setting's name.
func (s Setting) String() string {
	if int(s) < len(settingNames) && settingNames[s] != "" {
		return settingNames[s]
	}
	return "setting_" + strconv.Itoa(int(s))
}

// ParseSetting returns the setting with the given name. It accepts the names that [Setting.String] returns, and also
// "ttl" for [SettingLife] and "backoff-max" for [SettingBackOffMost]. ok is false for any other name.
func ParseSetting(name string) (s Setting, ok bool) {
	switch name {
	case "ttl":
		return SettingLife, true
	case "backoff-max":
		return SettingBackOffMost, true
	}
	n := slices.Index(settingNames[:], name)
	return Setting(max(n, 0)), n > 0
}

// Settings returns all settings that this version supports.
func Settings() (all []Setting) {
	for s, name := range settingNames {
		if name != "" {
			all = append(all, Setting(s))
		}
	}
	return all
}

// SettingValue is the value of a setting.
type SettingValue struct {
	Setting Setting
	Value   uint64
}

// String returns the setting in command-line syntax, such as "life=14d".
func (v SettingValue) String() string { return v.Setting.String() + "=" + v.Text() }

// settingWords are the values of settings that have names.
var settingWords = map[Setting][]string{
	SettingOverflow:    {OverflowReject: "reject", OverflowDropOldest: "drop-oldest"},
	SettingPause:       {0: "none", PauseSending: "send", PauseReceiving: "receive", 3: "both"},
	SettingKeys:        {KeysUnset: "local", KeysCluster: "cluster", KeysLocal: "local"},
	SettingOrder:       {OrderByKey: "key", OrderStrict: "strict"},
	SettingOnDead:      {OnDeadHold: "hold", OnDeadContinue: "continue"},
	SettingReceipts:    {ReceiptsUnsigned: "unsigned", ReceiptsSigned: "signed"},
	SettingAudit:       {AuditNone: "none", AuditAccess: "access"},
	SettingKeysLast:    {KeysLastDefault: "30d", KeysLastTTL: "ttl"},
	SettingLeaseExpiry: {LeaseExpiryCrash: "crash", LeaseExpiryFailure: "failure"},
	SettingMaxMessages: {"none"},
	SettingMaxBytes:    {"none"},

	SettingKeep: {"none"}, SettingKeepMessages: {"none"}, SettingKeepBytes: {"none"},
}

// Text returns the value in command-line syntax, such as "14d" or "drop-oldest".
func (v SettingValue) Text() string {
	if words := settingWords[v.Setting]; v.Value < uint64(len(words)) {
		return words[v.Value]
	}
	if d, ok := v.Duration(); ok {
		return durationText(d)
	}
	if v.Setting == SettingOpens {
		return Opens(v.Value).String()
	}
	return strconv.FormatUint(v.Value, 10)
}

// Duration returns the value of a setting that is a duration. ok is false for all other settings.
func (v SettingValue) Duration() (d time.Duration, ok bool) {
	switch v.Setting {
	case SettingLife, SettingLease, SettingBackOff, SettingBackOffMost, SettingDedupWindow, SettingDeadKeep,
		SettingTargetAge, SettingKeep:
		return time.Duration(min(v.Value, math.MaxInt64/uint64(time.Millisecond))) * time.Millisecond, true
	}
	return 0, false
}

func durationText(d time.Duration) string {
	const day = 24 * time.Hour
	if d >= day && d%day == 0 {
		return strconv.FormatInt(int64(d/day), 10) + "d"
	}
	text := d.String()
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	if strings.HasSuffix(text, "h0m") {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}

func (v SettingValue) append(dst []byte) []byte {
	return codec.AppendUvarint(append(dst, byte(v.Setting)), v.Value)
}

func appendSettings(dst []byte, all []SettingValue) []byte {
	dst = codec.AppendUvarint(dst, uint64(len(all)))
	for _, v := range all {
		dst = v.append(dst)
	}
	return dst
}

func readSettings(r *codec.Reader, reuse []SettingValue) []SettingValue {
	last := Setting(0)
	return readList(r, reuse, SettingItems, 2, func(r *codec.Reader, v *SettingValue) {
		*v = SettingValue{Setting(r.U8()), r.Uvarint()}
		if r.Err() == nil && v.Setting <= last {
			r.Fail(&FieldError{"settings", ErrForm})
		}
		last = v.Setting
	})
}

// MailboxSet changes settings of a mailbox, provided that the mailbox still has this id. The reply is [Done].
type MailboxSet struct {
	Name     string
	ID       [16]byte
	Settings []SettingValue // sorted by setting number
	Options  Options
}

// setLife is the option of a MailboxSet that has the owner's signed word for a life above 14 days; see
// envelope.SignLife.
const setLife = 1

// SetSignedLife adds the owner's signed authorization of a TTL above 14 days, which envelope.Identity.SignLife creates.
func (m *MailboxSet) SetSignedLife(signed []byte) { m.Options = m.Options.Set(setLife, signed) }

// SignedLife returns the owner's signed authorization of a TTL above 14 days, or nil.
func (m *MailboxSet) SignedLife() []byte {
	signed, _ := m.Options.Get(setLife)
	return signed
}

// The options of a MailboxInfo.
const (
	infoSettings = 1 // the settings that the node knows: (u8 number, varint value) for each
	infoEnded    = 2 // varint expired, varint dropped
	infoDisk     = 3 // varint bytes
)

// SetDisk sets the approximate number of bytes that the messages occupy on each node's disk.
func (m *MailboxInfo) SetDisk(bytes uint64) {
	m.Options = m.Options.Set(infoDisk, codec.AppendUvarint(nil, bytes))
}

// Disk returns the approximate number of bytes that the messages occupy on each node's disk, or 0 if the reply does not
// include it.
func (m *MailboxInfo) Disk() uint64 {
	value, _ := m.Options.Get(infoDisk)
	r := codec.NewReader(value)
	if n := r.Uvarint(); r.Done() == nil {
		return n
	}
	return 0
}

// SetSettings adds the mailbox's effective settings.
func (m *MailboxInfo) SetSettings(all []SettingValue) {
	var value []byte
	for _, v := range all {
		value = v.append(value)
	}
	m.Options = m.Options.Set(infoSettings, value)
}

// Settings returns the effective value of each setting that the node supports. It returns nil if the node is too old to
// report settings.
func (m *MailboxInfo) Settings() (all []SettingValue) {
	value, _ := m.Options.Get(infoSettings)
	for r := codec.NewReader(value); r.Len() > 0; {
		v := SettingValue{Setting(r.U8()), r.Uvarint()}
		if r.Err() != nil {
			return nil
		}
		all = append(all, v)
	}
	return all
}

// SetEnded sets the counts that [MailboxInfo.Ended] returns.
func (m *MailboxInfo) SetEnded(expired, dropped uint64) {
	m.Options = m.Options.Set(infoEnded, codec.AppendUvarint(codec.AppendUvarint(nil, expired), dropped))
}

// Ended returns how many messages were deleted without being acknowledged. expired counts the messages that reached
// their TTL. dropped counts the messages that were deleted to free space for newer ones.
func (m *MailboxInfo) Ended() (expired, dropped uint64) {
	value, _ := m.Options.Get(infoEnded)
	r := codec.NewReader(value)
	expired, dropped = r.Uvarint(), r.Uvarint()
	if r.Done() != nil {
		return 0, 0
	}
	return expired, dropped
}

// resolveBackOff is the option of a ResolveReply that says how long receivers put a message aside that failed: varint
// first delay and varint longest, in milliseconds.
const resolveBackOff = 4

// resolveLife is the option of a ResolveReply that has the owner's signed word for a life above 14 days.
const resolveLife = 5

// resolveShortTTL is the option of a ResolveReply that has a SettingLife below 14 days: a varint, milliseconds.
const resolveShortTTL = 12

// SetShortTTL reports that the nodes expire the mailbox's messages after millis milliseconds, which is earlier than the
// expiry time in their clear headers.
func (m *ResolveReply) SetShortTTL(millis uint64) {
	m.Options = m.Options.Set(resolveShortTTL, codec.AppendUvarint(nil, millis))
}

// ShortTTL returns the TTL that [ResolveReply.SetShortTTL] added, or 0. Use it only for warnings. Sealing does not
// depend on it.
func (m *ResolveReply) ShortTTL() (millis uint64) {
	value, _ := m.Options.Get(resolveShortTTL)
	r := codec.NewReader(value)
	if millis = r.Uvarint(); r.Done() != nil || millis >= m.TTLMillis {
		return 0
	}
	return millis
}

// SetSignedLife adds the owner's signed authorization of a TTL above 14 days.
func (m *ResolveReply) SetSignedLife(signed []byte) { m.Options = m.Options.Set(resolveLife, signed) }

// SignedLife returns the owner's signed authorization of a TTL above 14 days, or nil.
func (m *ResolveReply) SignedLife() []byte {
	signed, _ := m.Options.Get(resolveLife)
	return signed
}

// SetBackOff sets the initial and the maximum retry delay for failed messages, in milliseconds.
func (m *ResolveReply) SetBackOff(first, most uint64) {
	m.Options = m.Options.Set(resolveBackOff, codec.AppendUvarint(codec.AppendUvarint(nil, first), most))
}

// BackOff returns the initial and the maximum retry delay for failed messages, in milliseconds. ok is false if the
// reply does not include them.
func (m *ResolveReply) BackOff() (first, most uint64, ok bool) {
	value, _ := m.Options.Get(resolveBackOff)
	r := codec.NewReader(value)
	first, most = r.Uvarint(), r.Uvarint()
	return first, most, r.Done() == nil
}

// Opens is the value of [SettingOpens]. It is the set of optional message formats that, according to the owner, all of
// a mailbox's receivers support. A bit never changes its meaning, and senders ignore unknown bits.
type Opens uint64

// The optional message formats.
const (
	OpensCompressed Opens = 1 << 0 // the body was compressed before it was sealed
	OpensLarge      Opens = 1 << 1 // the body is stored in pieces
	OpensShared     Opens = 1 << 2 // the body was sealed once for many mailboxes

	// OpensReceipts admits the cluster's own receipts, which are not sealed.
	OpensReceipts Opens = 1 << 3

	// OpensAll contains the formats of sealed messages. It does not include OpensReceipts.
	OpensAll = OpensCompressed | OpensLarge | OpensShared
)

var opensNames = []string{"compressed", "large", "shared", "receipts"}

// String returns the names of the formats, separated by commas, or "none".
func (o Opens) String() string {
	if o == 0 {
		return "none"
	}
	var names []string
	for bit := range 64 {
		switch {
		case o&(1<<bit) == 0:
		case bit < len(opensNames):
			names = append(names, opensNames[bit])
		default:
			names = append(names, "form_"+strconv.Itoa(bit))
		}
	}
	return strings.Join(names, ",")
}

// ParseOpens parses "none", or a comma-separated list of format names in which "all" stands for [OpensAll].
func ParseOpens(text string) (o Opens, err error) {
	if text == "none" {
		return 0, nil
	}
	for name := range strings.SplitSeq(text, ",") {
		name = strings.TrimSpace(name)
		switch bit := slices.Index(opensNames, name); {
		case name == "all":
			o |= OpensAll
		case bit < 0:
			return 0, fmt.Errorf("the values are none, all, or some of %s", OpensAll|OpensReceipts)
		default:
			o |= 1 << bit
		}
	}
	return o, nil
}

// resolveOpens is the option of a ResolveReply that has SettingOpens, as a varint.
const resolveOpens = 8

// SetOpens sets the optional message formats that all of the mailbox's receivers support.
func (m *ResolveReply) SetOpens(o Opens) {
	if o != 0 {
		m.Options = m.Options.Set(resolveOpens, codec.AppendUvarint(nil, uint64(o)))
	}
}

// Opens returns the optional message formats that all of the mailbox's receivers support.
func (m *ResolveReply) Opens() Opens {
	value, _ := m.Options.Get(resolveOpens)
	r := codec.NewReader(value)
	if o := r.Uvarint(); r.Done() == nil {
		return Opens(o)
	}
	return 0
}
