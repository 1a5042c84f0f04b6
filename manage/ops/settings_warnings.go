package ops

import (
	"cmp"
	"slices"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/wire"
)

// WarnOfSettings says what a user may not expect of a mailbox that has just got the settings asked.
func WarnOfSettings(e Env, box client.Mailbox, asked []client.Setting) {
	sayExcessOverLimits(e, box)
	warnOfRetention(e, box)
	warnOfBackoff(e, box)
	// Nodes list retry-order=oldest only if they have stored it, which they cannot do below feature level 8.
	oldest := client.RetryInTurnsSetting(false)
	if slices.Contains(asked, oldest) && len(box.Settings) > 0 && !slices.Contains(box.Settings, oldest) {
		e.Say("%s keeps retry-order=oldest only until the cluster's upgrade is finished. Set it again then", box.Name)
	}
}

func mapSettings(box client.Mailbox) map[wire.Setting]uint64 {
	values := map[wire.Setting]uint64{}
	for _, s := range box.Settings {
		values[s.Setting] = s.Value
	}
	return values
}

// sayExcessOverLimits tells the user by how much a mailbox exceeds its limits.
func sayExcessOverLimits(e Env, box client.Mailbox) {
	messages := box.Ready + box.Leased + box.Parked + box.Dead + box.Behind
	bytes := box.Bytes - min(box.Bytes, box.RetainedBytes) // Retained messages give way.
	until := "new messages are rejected"
	if slices.Contains(box.Settings, client.Setting{Setting: wire.SettingOverflow, Value: wire.OverflowDropOldest}) {
		until = "the next send deletes the oldest messages"
	}
	for _, s := range box.Settings {
		switch {
		case s.Setting == wire.SettingMaxMessages && s.Value != 0 && messages > s.Value:
			e.Say("%s has %d message(s) above max-messages: %s", box.Name, messages-s.Value, until)
		case s.Setting == wire.SettingMaxBytes && s.Value != 0 && bytes > s.Value:
			e.Say("%s has %s above max-bytes: %s", box.Name, human.Bytes(int64(bytes-s.Value)), until)
		}
	}
}

// warnOfRetention warns of retention settings that cannot have their full effect.
func warnOfRetention(e Env, box client.Mailbox) {
	values := mapSettings(box)
	switch keep := values[wire.SettingKeep]; {
	case keep > values[wire.SettingLife]:
		e.Say("%s retains messages only until their TTL ends, which is sooner than keep. To change that: "+
			"sealmq mailbox set %[1]s ttl=TIME", box.Name)
	case keep == 0 && values[wire.SettingKeepMessages]+values[wire.SettingKeepBytes] > 0:
		e.Say("%s retains nothing: keep-messages and keep-bytes only limit keep=TIME", box.Name)
	}
}

// CheckBackoff returns an error if the backoff of a mailbox, after some changes, is above its maximum. The nodes accept
// that, and every retry then waits for the maximum.
func CheckBackoff(box client.Mailbox, changes ...client.Setting) error {
	box.Settings = slices.Concat(box.Settings, changes)
	values := mapSettings(box)
	find := func(id wire.Setting) client.Setting {
		declared, _ := schema.ByNumber(uint8(id))
		return client.Setting{Setting: id, Value: cmp.Or(values[id], declared.Default)}
	}
	if first, most := find(wire.SettingBackOff), find(wire.SettingBackOffMost); first.Value > most.Value {
		return fail.Usage("%v is above %v, which limits every retry delay. Change both", first, most)
	}
	return nil
}

// warnOfBackoff warns of a backoff that the mailbox's maximum cuts short.
func warnOfBackoff(e Env, box client.Mailbox) {
	// A maximum below the default backoff does what its user wants.
	declared, _ := schema.ByNumber(uint8(wire.SettingBackOff))
	if err := CheckBackoff(box); err != nil && mapSettings(box)[wire.SettingBackOff] > declared.Default {
		e.Say("%v: sealmq mailbox set %s backoff=TIME backoff-max=TIME", err, box.Name)
	}
}
