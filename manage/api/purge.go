package api

import (
	"fmt"
	"strings"

	"github.com/sealmq/sealmq/client"
)

// Purged is the result of "mailbox purge".
type Purged struct {
	Kind    string `json:"kind"`
	Mailbox string `json:"mailbox"`
	// States has the number of messages in each selected state when the purge began, and Selected is their sum.
	States   map[client.MessageState]uint64 `json:"states"`
	Selected uint64                         `json:"selected"`
	Before   Uint64                         `json:"before"` // messages from this sequence number on were not affected
	Removed  uint64                         `json:"removed"`
	DryRun   bool                           `json:"dry_run"`
}

// PurgedOf describes a purge of a mailbox.
func PurgedOf(mailbox string, p client.Purged, dryRun bool) Purged {
	return Purged{
		Kind: "Purged", Mailbox: mailbox, States: p.Counts, Selected: p.Total, Before: Uint64(p.Before),
		Removed: p.Removed, DryRun: dryRun,
	}
}

// Selection describes the selected messages, as in "5 messages (3 ready, 2 dead)".
func (d Purged) Selection() string {
	var parts []string
	for _, state := range []client.MessageState{
		client.StateReady, client.StateLeased, client.StateDelayed, client.StateWaiting, client.StateDead,
		client.StateRetained,
	} {
		if n := d.States[state]; n > 0 {
			parts = append(parts, fmt.Sprint(count(n), " ", state))
		}
	}
	switch d.Selected {
	case 0:
		return "0 messages"
	case 1:
		return "1 message (" + parts[0] + ")"
	}
	return count(d.Selected) + " messages (" + strings.Join(parts, ", ") + ")"
}

func (d Purged) Render(p *Page) {
	if d.DryRun {
		p.Line("would be removed: %s", d.Selection())
	} else {
		p.Line("removed: %s", count(d.Removed))
	}
}
