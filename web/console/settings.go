package console

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/web/page"
	"github.com/sealmq/sealmq/wire"
)

// A setting describes a mailbox setting for its form.
type setting struct {
	id         wire.Setting
	Name, Help string
	Choices    []string
	owners     bool   // only the owner can change it
	warning    string // if it is set, a change can delete messages or records

	Value   string
	Entered formField // Value, or the change that has just been refused or cancelled
	Fixed   bool      // the session cannot change it
}

type settingGroup struct {
	Title    string
	Settings []setting
}

// settingGroups is the form without a mailbox's values.
var settingGroups = func() (groups []settingGroup) {
	for _, title := range schema.Groups {
		group := settingGroup{Title: title}
		for _, s := range schema.InGroup(title) {
			group.Settings = append(group.Settings, newSetting(s))
		}
		groups = append(groups, group)
	}
	return groups
}()

func newSetting(s schema.Setting) setting {
	field := setting{
		id: wire.Setting(s.Number), Name: s.Name, Help: s.Summary(), owners: s.OwnerOnly, warning: s.Warning,
	}
	if s.Kind == schema.Choice {
		field.Choices = s.Words()
	} else {
		field.Help += " Values: " + s.RangeText() + "."
	}
	return field
}

// settingFields returns a field for each setting, and the field "was". That has NAME=VALUE for each setting as the form
// showed it, so that only the user's own changes are sent, and those of others are not undone.
func settingFields() []page.Field {
	fields := []page.Field{mailboxField, mailboxIDField}
	for _, g := range settingGroups {
		for _, s := range g.Settings {
			fields = append(fields, page.Match(s.Name, 64, `[A-Za-z0-9 .,/-]+`,
				"a word, number, size, rate or duration").Typed())
		}
	}
	return append(fields, page.Match("was", 80, `[a-z-]+=[A-Za-z0-9.,/-]+`, "a setting").Times(len(fields)))
}

func showSettings(v *visit) (err error) {
	var d struct {
		mailboxView
		Groups []settingGroup
	}
	if d.mailboxView, err = v.mailbox(); err != nil {
		return err
	}
	edits := v.Form("set")
	was := parseShownValues(edits.entered)
	for _, g := range settingGroups {
		shown := settingGroup{Title: g.Title}
		for _, s := range g.Settings {
			i := slices.IndexFunc(d.Box.Settings, func(x wire.SettingValue) bool { return x.Setting == s.id })
			if i >= 0 {
				s.Value = d.Box.Settings[i].Text()
			} else if s.Value = (wire.SettingValue{Setting: s.id}).Text(); s.Choices == nil && s.Value != "none" {
				s.Value = "default" // Nodes leave out some settings that have their default.
			}
			s.Entered = edits.Field(s.Name)
			if old, edited := was[s.Name]; !edited || old == s.Entered.Value {
				s.Entered.Value = s.Value
			}
			s.Fixed = !v.has(manage) || s.owners && !d.Owned
			shown.Settings = append(shown.Settings, s)
		}
		d.Groups = append(d.Groups, shown)
	}
	return v.show("settings", "Settings of "+d.Box.Name, d)
}

// parseShownValues returns the values of the field "was" by the names of their settings.
func parseShownValues(form url.Values) map[string]string {
	was := map[string]string{}
	for _, text := range form["was"] {
		name, value, _ := strings.Cut(text, "=")
		was[name] = value
	}
	return was
}

func planSettings(v *visit) (*plan, error) {
	name, was := v.Get("mailbox"), parseShownValues(v.Values)
	p := &plan{Verb: "Change", Object: "the settings of " + name, Asks: true}
	var changes []string
	// Only the changes stay in the form, so that its URL stays short.
	v.Values.Del("was")
	for _, g := range settingGroups {
		for _, s := range g.Settings {
			value := cmp.Or(strings.ReplaceAll(v.Get(s.Name), " ", ""), "default")
			if old, shown := was[s.Name]; shown && old != value {
				changes, p.Destroy = append(changes, s.Name+"="+value), p.Destroy || s.warning != ""
				p.Effects = append(p.Effects, s.Name+" changes from "+old+" to "+value+". "+s.warning)
				v.Values.Add("was", s.Name+"="+old)
			} else {
				v.Values.Del(s.Name)
			}
		}
	}
	if len(changes) == 0 {
		return nil, unchanged("You have not changed any setting.")
	}
	before, err := v.findShownMailbox()
	if err != nil {
		return nil, err
	}
	settings, err := parseChanges(before, changes)
	if err != nil {
		return nil, err
	}
	p.Args = append([]string{"mailbox", "set", name}, changes...)
	p.run = func(ctx context.Context) (*notice, error) {
		settings, err := ops.ResolveSettings(ctx, v.Client, name, changes, settings)
		if err != nil {
			return nil, err
		}
		after, err := v.setMailbox(ctx, name, settings)
		if err == nil && slices.Equal(after.Settings, before.Settings) {
			return nil, unchanged("The settings have these values already.")
		}
		return done("The settings are changed.", err)
	}
	return p, nil
}

// parseChanges reads changes of the form NAME=VALUE. Its error is a mistake in the field of a setting.
func parseChanges(box client.Mailbox, changes []string) (all []client.Setting, _ error) {
	var backoffField string
	for _, change := range changes {
		field, _, _ := strings.Cut(change, "=")
		parsed, err := parse.Settings([]string{change})
		if err != nil {
			return nil, blame(field, err)
		}
		declared, _ := schema.ByName(field)
		least, most := declared.Bounds()
		if value := parsed[0].Value; value != 0 && (value < least || value > most) {
			return nil, mistake(field, "It must be from %s to %s.", declared.Format(least), declared.Format(most))
		}
		all = append(all, parsed...)
		if id := parsed[0].Setting; id == wire.SettingBackOff || id == wire.SettingBackOffMost {
			backoffField = cmp.Or(backoffField, field)
		}
	}
	if err := ops.CheckBackoff(box, all...); err != nil && backoffField != "" {
		return nil, blame(backoffField, err)
	}
	return all, nil
}

func (v *visit) setMailbox(ctx context.Context, name string, settings []client.Setting) (client.Mailbox, error) {
	box, err := v.Client.SetMailbox(ctx, name, settings...)
	if err == nil {
		warnings := ops.Env{Timeout: env.Timeout, Say: v.warn, Step: env.Step}
		ops.WarnOfSettings(warnings, box, settings)
		ops.WarnOfBacklog(ctx, warnings, v.Client, name, settings)
		if tooLow := box.CheckDeliveryRate(); tooLow != nil {
			v.warn("%v", tooLow)
		}
	}
	return box, err
}
