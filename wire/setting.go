package wire

import (
	"cmp"
	"strconv"
	"time"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/schema"
)

// Setting identifies a mailbox setting. The number and name of a setting never change.
type Setting uint8

// String returns the setting's name in JSON and audit events.
func (s Setting) String() string {
	if declared, ok := schema.ByNumber(uint8(s)); ok {
		return declared.OutputName()
	}
	return "setting_" + strconv.Itoa(int(s))
}

// ParseSetting returns the setting with the given name. It accepts the names that [Setting.String] returns, and also
// "ttl" for [SettingLife] and "backoff-max" for [SettingBackOffMost]. ok is false for any other name.
func ParseSetting(name string) (s Setting, ok bool) {
	declared, ok := schema.ByName(name)
	return Setting(declared.Number), ok
}

// Settings returns all settings that this version supports.
func Settings() (all []Setting) {
	for _, s := range schema.Settings {
		all = append(all, Setting(s.Number))
	}
	return all
}

// SettingValue is the value of a setting.
type SettingValue struct {
	Setting Setting
	Value   uint64
}

// String returns the setting in command-line syntax, such as "ttl=14d".
func (v SettingValue) String() string {
	declared, _ := schema.ByNumber(uint8(v.Setting))
	return cmp.Or(declared.Name, v.Setting.String()) + "=" + v.Text()
}

// Text returns the value in command-line syntax, such as "14d" or "drop-oldest".
func (v SettingValue) Text() string {
	if declared, ok := schema.ByNumber(uint8(v.Setting)); ok {
		return declared.Format(v.Value)
	}
	return strconv.FormatUint(v.Value, 10)
}

// Duration returns the value of a setting that is a duration. ok is false for all other settings.
func (v SettingValue) Duration() (d time.Duration, ok bool) {
	if declared, _ := schema.ByNumber(uint8(v.Setting)); declared.Kind == schema.Duration {
		return schema.DurationOf(v.Value), true
	}
	return 0, false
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

// Settings returns the effective value of each setting that the node supports. It returns nil if the option is absent
// or malformed.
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

// OpensAll contains the formats of sealed messages. It does not include OpensReceipts.
const OpensAll = OpensCompressed | OpensLarge | OpensShared

// String returns the names of the formats, separated by commas, or "none".
func (o Opens) String() string { return SettingValue{SettingOpens, uint64(o)}.Text() }

// ParseOpens parses "none", or a comma-separated list of format names in which "all" stands for [OpensAll].
func ParseOpens(text string) (o Opens, err error) {
	declared, _ := schema.ByNumber(uint8(SettingOpens))
	bits, err := declared.ParseFlags(text)
	return Opens(bits), err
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
