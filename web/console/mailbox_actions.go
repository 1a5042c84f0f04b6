package console

import (
	"context"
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

var mailboxActions = []action{
	{"pause", manage, []page.Field{mailboxField, page.Enum("pause", "none", "send", "receive", "both").Required()},
		toMailbox, planPause},
	{"purge", manage, []page.Field{mailboxField, stateField}, toMailbox, planPurge},
	{"requeue", manage, []page.Field{mailboxField, seqField}, toMailbox, planRequeue},
	{"retry", manage, []page.Field{mailboxField, seqField}, toMailbox, planRetry},
	{"discard", manage, []page.Field{mailboxField, seqField.Required()}, toMailbox, planDiscard},
	{"cancel", manage, []page.Field{mailboxField, seqField.Required()}, toMailbox, planCancel},
	{"set", manage, settingFields(), func(v *visit) string { return toMailbox(v) + "/settings" }, planSettings},
}

func toMailbox(v *visit) string { return "/mailboxes/" + v.Get("mailbox") }

var pauseEffects = map[string]string{
	"none": "Sending and receiving work again.", "send": "Sending is paused.", "receive": "Receiving is paused.",
	"both": "Sending and receiving are paused.",
}

func planPause(v *visit) (*plan, error) {
	name, setting := v.Get("mailbox"), "pause="+v.Get("pause")
	settings, err := parse.Settings([]string{setting})
	return &plan{Verb: "Set", Object: setting + " on " + name, Args: []string{"mailbox", "set", name, setting},
		run: func(ctx context.Context) (*notice, error) {
			return done(pauseEffects[v.Get("pause")], v.setMailbox(ctx, name, settings))
		}}, err
}

func planPurge(v *visit) (*plan, error) {
	name, noun := v.Get("mailbox"), "message"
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
		defer v.console.survey.expire()
		purged, err := v.Client.PurgeMailbox(ctx, name, client.PurgeOptions{States: states})
		return &notice{Text: "Deleted " + plural(purged.Removed, noun) + "."}, err
	}
	return p, err
}

func planRequeue(v *visit) (*plan, error) {
	name, all := v.Get("mailbox"), v.Get("seq") == ""
	p := &plan{Verb: "Requeue", Object: "message " + v.Get("seq") + " of " + name,
		Args:    []string{"dead", "requeue", name, v.Get("seq")},
		Effects: []string{"Requeued messages are delivered again, and their failure counts begin at 0."}}
	if all {
		p.Object, p.Args[3], p.Asks = "all dead letters of "+name, "--all", true
	}
	p.run = func(ctx context.Context) (*notice, error) {
		defer v.console.survey.expire()
		var r client.Requeued
		var err error
		if all {
			r, err = requeueAll(ctx, v.Client, name)
		} else {
			r, err = v.Client.Requeue(ctx, name, v.Number("seq"))
		}
		n := &notice{Text: "Requeued " + plural(r.Messages, "message") + "."}
		if notes := (api.DeadMoved{Mailbox: name, Expired: r.Expired}).Notes(); notes != nil {
			v.warn("%s", strings.Join(notes, "\n"))
		}
		return n, err
	}
	return p, nil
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

func planRetry(v *visit) (*plan, error) {
	name := v.Get("mailbox")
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
		defer v.console.survey.expire()
		d, err := ops.RetryNow(ctx, v.Client, name, seqs)
		return done("Retried "+plural(d.Messages, "message")+".", err)
	}
	return p, nil
}

func planDiscard(v *visit) (*plan, error) {
	name, seq := v.Get("mailbox"), v.Get("seq")
	return &plan{Verb: "Discard", Object: "dead letter " + seq + " of " + name, Destroy: true,
		Args: []string{"dead", "discard", name, seq, "--yes"}, Effects: []string{"The message is deleted permanently."},
		run: func(ctx context.Context) (*notice, error) {
			defer v.console.survey.expire()
			n, err := v.Client.DiscardDead(ctx, name, v.Number("seq"))
			return done("Discarded "+plural(n, "message")+".", err)
		}}, nil
}

func planCancel(v *visit) (*plan, error) {
	name, seq := v.Get("mailbox"), v.Get("seq")
	return &plan{Verb: "Delete", Object: "scheduled message " + seq + " of " + name, Destroy: true,
		Args:    []string{"scheduled", "cancel", name, seq},
		Effects: []string{"The message is deleted permanently, unless it has become due."},
		run: func(ctx context.Context) (*notice, error) {
			n, err := v.Client.CancelScheduled(ctx, name, v.Number("seq"))
			return done("Deleted "+plural(n, "scheduled message")+".", err)
		}}, nil
}
