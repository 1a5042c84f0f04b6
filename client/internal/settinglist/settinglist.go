// Package settinglist reads and checks lists of mailbox settings.
package settinglist

import (
	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/wire"
)

// ValueOf returns the value that settings give to one of them, 0 if it is not among them.
func ValueOf(settings []wire.SettingValue, of wire.Setting) (value uint64) {
	for _, s := range settings {
		if s.Setting == of {
			value = s.Value
		}
	}
	return value
}

// Ordered puts settings in the order of their numbers. Of several values of one setting the last one counts.
func Ordered(settings []wire.SettingValue) (all []wire.SettingValue) {
	values := map[wire.Setting]uint64{}
	most := wire.Setting(0)
	for _, s := range settings {
		values[s.Setting] = s.Value
		most = max(most, s.Setting)
	}
	for n := range int(most) + 1 {
		if value, ok := values[wire.Setting(n)]; ok {
			all = append(all, wire.SettingValue{Setting: wire.Setting(n), Value: value})
		}
	}
	return all
}

// Check checks what the cluster does not, of settings that are in order.
func Check(settings []wire.SettingValue) error {
	if len(settings) == 0 || settings[0].Setting == 0 {
		return errs.New(errs.CodeBadRequest, nil, "at least one setting is required, and a zero Setting is not valid")
	}
	first, most := ValueOf(settings, wire.SettingBackOff), ValueOf(settings, wire.SettingBackOffMost)
	if most != 0 && first > most {
		return errs.New(errs.CodeBadRequest, nil, "the initial backoff (%v) is longer than the maximum backoff (%v)",
			wire.SettingValue{Setting: wire.SettingBackOff, Value: first},
			wire.SettingValue{Setting: wire.SettingBackOffMost, Value: most})
	}
	return nil
}
