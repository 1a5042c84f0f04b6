package parse

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/wire"
)

// Settings reads mailbox settings of the form KEY=VALUE.
func Settings(texts []string) (all []client.Setting, err error) {
	seen := map[uint8]bool{}
	for _, text := range texts {
		name, value, ok := strings.Cut(text, "=")
		if !ok {
			return nil, fail.Usage("%q: a setting has the form KEY=VALUE, such as ttl=7d", text)
		}
		s, ok := schema.ByName(name)
		if !ok {
			return nil, unknownSetting(name)
		}
		if seen[s.Number] {
			return nil, fail.Usage("%s is given twice", s.Name)
		}
		seen[s.Number] = true
		n, err := settingValue(s, value)
		if err != nil {
			return nil, fail.Usage("%s=%s: %v", name, value, err)
		}
		all = append(all, client.Setting{Setting: wire.Setting(s.Number), Value: n})
	}
	return all, nil
}

// unknownSetting returns the usage error for an unknown mailbox setting. It suggests a similar name, or else lists all.
func unknownSetting(name string) error {
	var names []string
	for _, s := range schema.Settings {
		names = append(names, s.Name)
	}
	for _, s := range schema.Settings {
		if min(fail.Distance(s.Name, name), fail.Distance(s.OutputName(), name)) <= fail.Typos {
			return fail.Usage("there is no setting %q; did you mean %s?", name, s.Name)
		}
	}
	return fail.Usage("there is no setting %q: the settings are %s", name, strings.Join(names, ", "))
}

// settingValue reads the value of a setting. The nodes check its range.
func settingValue(s schema.Setting, text string) (uint64, error) {
	isLimit := s.Kind == schema.Count || s.Kind == schema.Size || s.Kind == schema.Rate
	switch {
	case text == "default":
		return s.ClientDefault, nil
	case s.AllowsNone() && (IsOff(text) || isLimit && IsNoLimit(text)):
		return 0, nil
	}
	switch s.Kind {
	case schema.Choice:
		if i := s.IndexOf(text); i >= 0 {
			return uint64(i), nil
		}
		return 0, fmt.Errorf("the values are %s", s.RangeText())
	case schema.Flags:
		return s.ParseFlags(text)
	case schema.Duration:
		d, err := Span(text)
		return uint64(d.Milliseconds()), err
	case schema.Rate:
		return schema.ParseRate(text)
	case schema.Size:
		n, err := Size(text)
		return uint64(n), err
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil || n == 0 || n > schema.MaxAmount {
		return 0, fmt.Errorf("%q is not a positive integer", text)
	}
	return n, nil
}
