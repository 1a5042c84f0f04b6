package ops

import (
	"context"
	"errors"
	"slices"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/wire"
)

// defaultKeysLast is the only default that depends on the mailbox. The parser reads it as keys-last=1y.
const defaultKeysLast = "keys-last=default"

// ResolveSettings returns the settings that were parsed from texts, with keys-last=default as what the mailbox would
// get if it were new. That is 30 days if its keys are local, or if it has none.
func ResolveSettings(ctx context.Context, c *client.Client, name string, texts []string, settings []client.Setting,
) ([]client.Setting, error) {
	if !slices.Contains(texts, defaultKeysLast) {
		return settings, nil
	}
	box, err := c.ShowMailbox(ctx, name)
	if err != nil {
		return nil, err
	}
	box.Settings = append(box.Settings, settings...)
	if box.RecordVersion == 0 || mapSettings(box)[wire.SettingKeys] != wire.KeysCluster {
		return withShortKeys(settings), nil
	}
	return settings, nil
}

// ResolveSpec is [ResolveSettings] for a mailbox that may be missing. The rules of creation then choose keys-last.
func ResolveSpec(ctx context.Context, c *client.Client, texts []string, spec *client.MailboxSpec) error {
	if !slices.Contains(texts, defaultKeysLast) {
		return nil
	}
	settings, err := ResolveSettings(ctx, c, spec.Name, texts, spec.Settings)
	switch {
	case errors.Is(err, client.CodeNotFound), errors.Is(err, client.CodePermissionDenied): // An owner sees its own.
		spec.Settings = withoutKeysLast(spec.Settings)
	case err != nil:
		return err
	case spec.ShortKeysByDefault:
		spec.Settings = withShortKeys(settings)
	default:
		spec.Settings = settings
	}
	return nil
}

func withoutKeysLast(settings []client.Setting) []client.Setting {
	isKeysLast := func(s client.Setting) bool { return s.Setting == wire.SettingKeysLast }
	return slices.DeleteFunc(slices.Clone(settings), isKeysLast)
}

func withShortKeys(settings []client.Setting) []client.Setting {
	return append(withoutKeysLast(settings), client.KeysLastSetting(false))
}
