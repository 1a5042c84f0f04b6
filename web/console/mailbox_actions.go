package console

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/web/page"
	"github.com/sealmq/sealmq/wire"
)

var (
	seqField   = page.Number("seq")
	stateField = page.Enum("state", strings.Split(parse.StateNames, ", ")...)
)

var pauseField = page.Enum("pause", "send", "receive", "both").Required()

var mailboxActions = []action{
	onMailbox("pause", planPause, pauseField),
	onMailbox("resume", planResume, pauseField),
	onMailbox("purge", planPurge, stateField),
	onMailbox("requeue", planRequeue, seqField),
	onMailbox("retry", planRetry, seqField),
	onMailbox("discard", planDiscard, seqField.Required()),
	onMailbox("cancel", planCancel, seqField.Required()),
	{"set", manage, settingFields(), func(v *visit) string { return toMailbox(v) + "/settings" }, planSettings},
}

// mailboxIDField names the mailbox that a page has shown. A later one of the same name has the same message numbers.
var mailboxIDField = page.Match("id", 32, `[0-9a-f]+`, "the id of a mailbox")

// onMailbox returns an action whose form is on the page of a mailbox.
func onMailbox(name string, planFor func(*visit, client.Mailbox) (*plan, error), field page.Field) action {
	fields := []page.Field{mailboxField, mailboxIDField, field}
	return action{name, manage, fields, toMailbox, func(v *visit) (*plan, error) {
		box, err := v.findShownMailbox()
		if err != nil {
			return nil, err
		}
		return planFor(v, box)
	}}
}

// findShownMailbox returns the mailbox that an action names, unless another one has taken its name.
func (v *visit) findShownMailbox() (client.Mailbox, error) {
	box, err := v.Client.ShowMailbox(v.ctx, v.Get("mailbox"))
	if shown := v.Get(mailboxIDField.Name); err == nil && shown != "" && shown != hex.EncodeToString(box.ID[:]) {
		return box, unchanged("%s has been deleted and created again since you saw it.", box.Name)
	}
	return box, err
}

func toMailbox(v *visit) string { return "/mailboxes/" + v.Get("mailbox") }

// A pause is a value of the setting pause, which has one bit for sending and one for receiving.
type pause uint64

var pauses = map[string]pause{
	"send": wire.PauseSending, "receive": wire.PauseReceiving, "both": wire.PauseSending | wire.PauseReceiving,
}

func pauseOf(box client.Mailbox) pause {
	if i := slices.IndexFunc(box.Settings, isPause); i >= 0 {
		return pause(box.Settings[i].Value)
	}
	return 0
}

// Has reports whether everything is paused that a value of pauseField names.
func (p pause) Has(name string) bool { return p&pauses[name] == pauses[name] }

// String names what is paused.
func (p pause) String() string {
	return map[pause]string{
		wire.PauseSending: "sending", wire.PauseReceiving: "receiving", pauses["both"]: "sending and receiving",
	}[p]
}

// Sentence says what is paused.
func (p pause) Sentence() string {
	switch p {
	case 0:
		return "Sending and receiving work."
	case pauses["both"]:
		return "Sending and receiving are paused."
	}
	return sentence(p.String()) + " is paused."
}

func planPause(v *visit, box client.Mailbox) (*plan, error) {
	return planPauseChange(v, box, "Pause", pauseOf(box)|pauses[v.Get("pause")])
}

func planResume(v *visit, box client.Mailbox) (*plan, error) {
	return planPauseChange(v, box, "Resume", pauseOf(box)&^pauses[v.Get("pause")])
}

func planPauseChange(v *visit, box client.Mailbox, verb string, after pause) (*plan, error) {
	changed := pauseOf(box) ^ after
	if changed == 0 {
		return nil, unchanged("Somebody has done this already. %s", after.Sentence())
	}
	setting := client.Setting{Setting: wire.SettingPause, Value: uint64(after)}
	return &plan{Verb: verb, Object: changed.String() + " on " + box.Name,
		Args: []string{"mailbox", "set", box.Name, "pause=" + setting.Text()},
		run: func(ctx context.Context) (*notice, error) {
			_, err := v.setMailbox(ctx, box.Name, []client.Setting{setting})
			return done(fmt.Sprintf("%sd %s. %s", verb, changed, after.Sentence()), err)
		}}, nil
}

func planPurge(v *visit, box client.Mailbox) (*plan, error) {
	name, noun := box.Name, "message"
	p := &plan{Verb: "Purge", Object: name, Args: []string{"mailbox", "purge", name}, Destroy: true, Type: name}
	var states []client.MessageState
	if state := v.Get("state"); state != "" {
		states, noun = append(states, client.MessageState(state)), state+" message"
		p.Args = append(p.Args, "--state", state)
	}
	counted, err := v.Client.PurgeMailbox(v.ctx, name, client.PurgeOptions{
		States: states, Confirm: func(client.Purged) bool { return false },
	})
	p.Effects = []string{
		"This permanently deletes " + plural(counted.Total, noun) + ", and any more that arrive before you confirm.",
		"The mailbox, its settings and its keys stay.",
	}
	p.run = func(ctx context.Context) (*notice, error) {
		purged, err := v.Client.PurgeMailbox(ctx, name, client.PurgeOptions{States: states})
		if purged.Removed == 0 { // After an error, the true number is not known.
			return nil, cmp.Or(err, unchanged("%s has no %s.", name, noun))
		}
		return &notice{Text: "Deleted " + plural(purged.Removed, noun) + "."}, err
	}
	return p, err
}

func planRequeue(v *visit, box client.Mailbox) (*plan, error) {
	name, all := box.Name, v.Get("seq") == ""
	p := &plan{Verb: "Requeue", Object: "message " + v.Get("seq") + " of " + name,
		Args:    []string{"dead", "requeue", name, v.Get("seq")},
		Effects: []string{"Requeued messages are delivered again, and their failure counts begin at 0."}}
	if all {
		p.Object, p.Args[3], p.Asks = "all dead letters of "+name, "--all", true
	}
	p.run = func(ctx context.Context) (*notice, error) {
		var r client.Requeued
		var err error
		if all {
			r, err = requeueAll(ctx, v.Client, name)
		} else {
			r, err = v.Client.Requeue(ctx, name, v.Number("seq"))
		}
		n := &notice{Text: "Requeued " + plural(r.Messages, "message") + "."}
		switch {
		case r.Messages > 0 && !all:
			n.Text = "Requeued message " + v.Get("seq") + "."
		case r.Messages > 0:
		case err != nil:
			return nil, err
		case all:
			return nil, unchanged("%s has no dead letters.", name)
		default:
			return nil, isNoDeadLetter(v.Get("seq"))
		}
		if notes := (api.DeadMoved{Mailbox: name, Expired: r.Expired}).Notes(); notes != nil {
			v.warn("%s", strings.Join(notes, "\n"))
		}
		return n, err
	}
	return p, nil
}

func isNoDeadLetter(seq string) error {
	return unchanged("Message %s is not a dead letter any more. Somebody has requeued or discarded it, or it has "+
		"expired.", seq)
}

// requeueAll requeues page by page. A message that dies again meanwhile is behind the position, and is left alone.
func requeueAll(ctx context.Context, c *client.Client, name string) (sum client.Requeued, _ error) {
	for filter := (client.DeadFilter{Mailbox: name}); ; {
		dead, more, err := ops.Page(c.DeadMessages(ctx, filter), wire.PageItems)
		if err != nil || len(dead) == 0 {
			return sum, err
		}
		var seqs []uint64
		for _, m := range dead {
			seqs, filter.After = append(seqs, m.Seq), m.Seq
		}
		r, err := c.Requeue(ctx, name, seqs...)
		sum.Messages += r.Messages
		sum.Expired += r.Expired
		if err != nil || !more {
			return sum, err
		}
	}
}

func planRetry(v *visit, box client.Mailbox) (*plan, error) {
	name := box.Name
	p := &plan{Verb: "Retry", Object: "all messages of " + name + " that wait for a backoff", Asks: true,
		Args: []string{"mailbox", "retry", name, "--all"},
		Effects: []string{
			"They are delivered again at once, and keep their failure counts.",
			"Messages that were sent with a delay keep waiting.",
		}}
	var seqs []uint64
	if v.Get("seq") != "" {
		seqs = append(seqs, v.Number("seq"))
		p.Object, p.Args[3], p.Asks = "message "+v.Get("seq")+" of "+name, v.Get("seq"), false
	}
	p.run = func(ctx context.Context) (*notice, error) {
		d, err := ops.RetryNow(ctx, v.Client, name, seqs)
		switch {
		case err == nil && d.Messages == 0 && seqs == nil:
			return nil, unchanged("No message of %s waits for a retry. Scheduled messages keep their time.", name)
		case err == nil && d.Messages == 0:
			return nil, unchanged("Message %s does not wait for a retry.", v.Get("seq"))
		case seqs != nil:
			return done("Retried message "+v.Get("seq")+".", err)
		}
		return done("Retried "+plural(d.Messages, "message")+".", err)
	}
	return p, nil
}

func planDiscard(v *visit, box client.Mailbox) (*plan, error) {
	name, seq := box.Name, v.Get("seq")
	return &plan{Verb: "Discard", Object: "dead letter " + seq + " of " + name, Destroy: true,
		Args: []string{"dead", "discard", name, seq, "--yes"}, Effects: []string{"The message is deleted permanently."},
		run: func(ctx context.Context) (*notice, error) {
			n, err := v.Client.DiscardDead(ctx, name, v.Number("seq"))
			if err == nil && n == 0 {
				return nil, isNoDeadLetter(seq)
			}
			return done("Discarded message "+seq+".", err)
		}}, nil
}

func planCancel(v *visit, box client.Mailbox) (*plan, error) {
	name, seq := box.Name, v.Get("seq")
	return &plan{Verb: "Delete", Object: "scheduled message " + seq + " of " + name, Destroy: true,
		Args:    []string{"scheduled", "cancel", name, seq},
		Effects: []string{"The message is deleted permanently, unless it has become due."},
		run: func(ctx context.Context) (*notice, error) {
			n, err := v.Client.CancelScheduled(ctx, name, v.Number("seq"))
			if err == nil && n == 0 {
				return nil, unchanged("Message %s is not scheduled any more. It has become due, or was deleted.", seq)
			}
			return done("Deleted the scheduled message "+seq+".", err)
		}}, nil
}
