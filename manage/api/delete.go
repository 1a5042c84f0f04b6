package api

import (
	"github.com/sealmq/sealmq/client"
)

// MessagesDeleted is the result of deleting chosen messages.
type MessagesDeleted struct {
	Kind     string   `json:"kind"`
	Mailbox  string   `json:"mailbox"`
	Messages int      `json:"messages"` // how many were deleted
	Leased   []Uint64 `json:"leased"`   // the messages that stay, because a receiver holds them
}

// MessagesDeletedOf describes a deletion of chosen messages.
func MessagesDeletedOf(mailbox string, d client.Deleted) MessagesDeleted {
	leased := []Uint64{}
	for _, seq := range d.Leased {
		leased = append(leased, Uint64(seq))
	}
	return MessagesDeleted{Kind: "MessagesDeleted", Mailbox: mailbox, Messages: d.Messages, Leased: leased}
}

// Deletion is the result of "delete".
type Deletion struct {
	MessagesDeleted
	Selected []SelectedMessage `json:"selected"` // the messages that were found
	Unopened []Uint64          `json:"unopened"` // the messages that the search could not open, and that stay
	DryRun   bool              `json:"dry_run"`
}

// SelectedMessage is a message that "delete" has found, with its state at that time.
type SelectedMessage struct {
	Seq      Uint64              `json:"seq"`
	State    client.MessageState `json:"state"`
	StoredAt Time                `json:"stored_at"`
}

func (d Deletion) Render(p *Page) {
	if !d.DryRun {
		p.Line("deleted: %s", count(d.Messages))
		return
	}
	if len(d.Selected) > 0 {
		Tabulate(p, d.Selected, "NUMBER, STATE, STORED", func(m SelectedMessage) []string {
			return []string{m.Seq.String(), string(m.State), m.StoredAt.String()}
		})
	}
	p.Line("would be deleted: %s", count(len(d.Selected)-len(d.Leased)))
}
