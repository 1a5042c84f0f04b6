package console

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/cmd/internal/page"
	"github.com/sealmq/sealmq/cmd/internal/parse"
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
	Entered string // Value, or the change that has just been refused
	Fixed   bool   // the session cannot change it
}

type settingGroup struct {
	Title    string
	Settings []setting
}

const lowerKeep = "Lowering it deletes retained messages."

var settingGroups = []settingGroup{
	{"Delivery", []setting{
		{id: wire.SettingLease, Name: "lease", Help: "How long a receiver has for a message, 1s to 12h."},
		{id: wire.SettingOrder, Name: "order", Choices: []string{"key", "strict"},
			Help: "Whether messages with the same key are in order, or all."},
		{id: wire.SettingPause, Name: "pause", Choices: []string{"none", "send", "receive", "both"},
			Help: "What is paused."},
		{id: wire.SettingTargetAge, Name: "target-age", Help: "A longer wait makes the mailbox unhealthy."},
		{id: wire.SettingDedupWindow, Name: "dedup-window", Help: "How long idempotency keys count, 10m to 7d."},
	}},
	{"Failures", []setting{
		{id: wire.SettingFailures, Name: "failures", Help: "After so many, a message becomes a dead letter."},
		{id: wire.SettingLeaseExpiry, Name: "lease-expiry", Choices: []string{"crash", "failure"},
			Help: "What an expired lease counts as. With crash, poison messages are isolated first."},
		{id: wire.SettingBackOff, Name: "backoff", Help: "The delay after the first failure. It then doubles."},
		{id: wire.SettingBackOffMost, Name: "backoff-max", Help: "The longest delay after a failure."},
		{id: wire.SettingDeadKeep, Name: "dead-keep", Help: "How long dead letters are kept, up to 14d."},
		{id: wire.SettingOnDead, Name: "on-dead", Choices: []string{"hold", "continue"},
			Help: "What messages behind a dead letter of their key do."},
	}},
	{"Limits and retention", []setting{
		{id: wire.SettingLife, Name: "ttl", Help: "When a message expires. Only the owner can exceed 14d."},
		{id: wire.SettingMaxMessages, Name: "max-messages", Help: "A number, or none."},
		{id: wire.SettingMaxBytes, Name: "max-bytes", Help: "A size such as 500MiB, or none."},
		{id: wire.SettingOverflow, Name: "overflow", Choices: []string{"reject", "drop-oldest"},
			Help: "What a full mailbox does.", warning: "With drop-oldest, a full mailbox deletes messages unread."},
		{id: wire.SettingKeep, Name: "keep", warning: lowerKeep,
			Help: "How long acknowledged messages stay for replay. Only the owner can raise it."},
		{id: wire.SettingKeepMessages, Name: "keep-messages", Help: "How many of them stay.", warning: lowerKeep},
		{id: wire.SettingKeepBytes, Name: "keep-bytes", Help: "How much of them stays.", warning: lowerKeep},
	}},
	{"Security and formats", []setting{
		{id: wire.SettingAudit, Name: "audit", Choices: []string{"none", "access"},
			Help:    "Whether the cluster records who sends and reads. Only operators can turn it off.",
			warning: "With none, nobody can tell later who has read the messages."},
		{id: wire.SettingKeys, Name: "keys", Choices: []string{"cluster", "local"}, owners: true,
			Help: "Where the private keys are stored. Only the owner can change it."},
		{id: wire.SettingKeysLast, Name: "keys-last", Choices: []string{"30d", "ttl"}, owners: true,
			Help: "How long senders can send while the owner is away. Only the owner can change it."},
		{id: wire.SettingReceipts, Name: "receipts", Choices: []string{"unsigned", "signed"}, owners: true,
			Help: "Whether receivers sign receipts. Only the owner can change it."},
		{id: wire.SettingOpens, Name: "opens", owners: true,
			Help: "The formats that senders may use. Only the owner can change it."},
	}},
}

// settingFields returns a field for each setting, and the field "was". That has NAME=VALUE for each setting as the form
// showed it, so that only the user's own changes are sent, and those of others are not undone.
func settingFields() []page.Field {
	fields := []page.Field{mailboxField}
	for _, g := range settingGroups {
		for _, s := range g.Settings {
			fields = append(fields, page.Match(s.Name, 64, `[A-Za-z0-9 .,-]+`, "a word, number, size or duration"))
		}
	}
	return append(fields, page.Match("was", 80, `[a-z-]+=[A-Za-z0-9.,-]+`, "a setting").Times(len(fields)))
}

func showSettings(v *visit) (err error) {
	var d struct {
		mailboxView
		Groups []settingGroup
	}
	if d.mailboxView, err = v.mailbox(); err != nil {
		return err
	}
	for _, g := range settingGroups {
		shown := settingGroup{Title: g.Title}
		for _, s := range g.Settings {
			i := slices.IndexFunc(d.Box.Settings, func(x wire.SettingValue) bool { return x.Setting == s.id })
			if i >= 0 {
				s.Value = d.Box.Settings[i].Text()
			} else if s.Value = (wire.SettingValue{Setting: s.id}).Text(); s.Choices == nil && s.Value != "none" {
				s.Value = "default" // Nodes leave out some settings that have their default.
			}
			if s.Entered = s.Value; v.Typed(s.Name) != "" && !v.Ticked("was", s.Name+"="+v.Typed(s.Name)) {
				s.Entered = v.Typed(s.Name)
			}
			s.Fixed = !v.has(manage) || s.owners && !d.Owned
			shown.Settings = append(shown.Settings, s)
		}
		d.Groups = append(d.Groups, shown)
	}
	return v.show("settings", "Settings of "+d.Box.Name, d)
}

func planSettings(v *visit) (*plan, error) {
	name, was := v.Get("mailbox"), map[string]string{}
	for _, text := range v.Values["was"] {
		key, value, _ := strings.Cut(text, "=")
		was[key] = value
	}
	p := &plan{Verb: "Change", Object: "the settings of " + name, Asks: true}
	var changes []string
	// Only the changes stay in the form, so that its URL is short enough to come back to after a new sign-in.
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
		return nil, invalid("you have not changed any setting")
	}
	settings, err := parse.Settings(changes)
	if err != nil {
		return nil, invalid("%v", err)
	}
	p.Args = append([]string{"mailbox", "set", name}, changes...)
	p.run = func(ctx context.Context) (*notice, error) {
		defer v.console.survey.expire()
		_, err := v.Client.SetMailbox(ctx, name, settings...)
		return done("The settings are changed.", nil, err)
	}
	return p, nil
}
