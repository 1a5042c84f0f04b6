package main

import (
	"context"
	"errors"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/wire"
)

// mailboxList returns the mailboxes in a list with commas, each once, and nil if the argument is a single name.
func (s *send) mailboxList(arg string) (names []string, err error) {
	if !strings.Contains(arg, ",") {
		return nil, nil
	}
	for name := range strings.SplitSeq(arg, ",") {
		if name = strings.TrimSpace(name); name == "" {
			continue
		}
		if slices.Contains(names, name) {
			s.out.say("%s is in the list more than once, and gets the message once", name)
			continue
		}
		if err := wire.CheckName(name); err != nil {
			return nil, usage("%q in the list of mailboxes: %v", name, err)
		}
		if names = append(names, name); len(names) > wire.FanoutMailboxes {
			return nil, usage("a message goes to %d mailboxes at most: divide the list", wire.FanoutMailboxes)
		}
	}
	switch {
	case len(names) == 0:
		return nil, usage("the list of mailboxes is empty")
	case s.delimiter != nil:
		return nil, usage("--delimiter sends to one mailbox: name only one")
	case s.reply:
		return nil, usage("--reply waits for one answer: name one mailbox")
	}
	return names, nil
}

func (s *send) toMany(ctx context.Context, names []string, from *flow, options []client.SendOption) error {
	if from.large {
		return usage("a message to a list of mailboxes has 1 MiB at most: send it to each by itself")
	}
	body, err := io.ReadAll(from)
	if err != nil {
		return err
	}
	return s.with(ctx, func(ctx context.Context, c *client.Client) error {
		return s.fanout(ctx, c, names, body, options)
	})
}

// fanout sends a message to many mailboxes, and prints the result for each.
func (s *send) fanout(ctx context.Context, c *client.Client, names []string, body []byte, options []client.SendOption,
) error {
	results, _ := c.Fanout(ctx, names, body, options...)
	doc := fanoutDoc{Kind: "Fanout", BodyBytes: len(body)}
	var all tally
	var unknown error
	for _, r := range results {
		item := fanoutItem{Mailbox: r.Mailbox, Result: "stored"}
		if e, failed := errors.AsType[*client.Error](r.Err); !failed {
			item.ID, item.Seq, item.DueAt = r.ID.String(), r.Seq, stamp(r.Due)
			item.Duplicate, item.Shared = r.Duplicate, r.Shared
		} else if item.Result, item.Code = "failed", string(e.Code); e.Outcome == client.Unknown {
			item.Result, unknown = "unknown", e
		}
		doc.Items = append(doc.Items, item)
		all.note(r.Mailbox, needs(wire.ActionSend, r.Mailbox, c, s.maybeStored(r.Mailbox, r.Err)))
	}
	if !s.out.quiet || s.out.json || len(all.failed) > 0 {
		if err := s.out.document(doc); err != nil {
			return err
		}
	}
	err := all.err()
	if f, ok := err.(*failure); ok {
		switch {
		case unknown != nil:
			p := explain(s.maybeStored("", unknown))
			f.exit, f.code, f.hint, f.err = p.exit, p.code, p.hint, unknown
		case all.done > 0 && s.key != "":
			f.hint = "run the same command again: it stores the message where it is missing, and nowhere twice"
		case all.done > 0:
			f.hint = "send it again only to those that failed. With --dedup-key KEY, the same command can be repeated"
		}
	}
	return err
}

type fanoutDoc struct {
	Kind      string       `json:"kind"`
	BodyBytes int          `json:"body_bytes"`
	Items     []fanoutItem `json:"items"`
}

type fanoutItem struct {
	Mailbox   string `json:"mailbox"`
	Result    string `json:"result"`         // stored, failed or unknown
	Code      string `json:"code,omitempty"` // of the error
	ID        string `json:"id,omitempty"`
	Seq       uint64 `json:"seq,string"`
	Duplicate bool   `json:"duplicate"`
	Shared    bool   `json:"shared"`
	DueAt     stamp  `json:"due_at,omitzero"`
}

func (d fanoutDoc) render(p *page) {
	var rows [][]string
	for _, it := range d.Items {
		seq, note := "-", "own copy"
		if it.Seq != 0 {
			seq = strconv.FormatUint(it.Seq, 10)
		}
		switch {
		case it.Code != "":
			note = it.Code
		case it.Duplicate:
			note = "was already stored"
		case it.Shared:
			note = "shared body"
		}
		if it.DueAt != (stamp{}) {
			note += ", due " + it.DueAt.String() + ", id " + it.ID
		}
		rows = append(rows, []string{it.Mailbox, it.Result, seq, note})
	}
	p.table([]string{"MAILBOX", "RESULT", "SEQ", "NOTE"}, rows)
}
