package api

import (
	"encoding/hex"
	"fmt"
	"strconv"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/sys/shell"
)

// UnsignedSenders is the result of "trust unsigned".
type UnsignedSenders struct {
	Kind     string           `json:"kind"`
	Items    []UnsignedSender `json:"items"`
	Unopened int              `json:"unopened"` // the messages whose sender this host cannot know
}

// UnsignedSender is a key whose stored messages no signature covers.
type UnsignedSender struct {
	Name        string `json:"name"`
	Key         string `json:"key"`
	Fingerprint string `json:"fingerprint"`
	Messages    int    `json:"messages"`
	FirstAt     Time   `json:"first_at"`
	LastAt      Time   `json:"last_at"`
	Pinned      bool   `json:"pinned"`
	Command     string `json:"command"` // signs the key for these messages
}

// UnsignedSendersOf describes the unsigned keys in some mailboxes.
func UnsignedSendersOf(all []client.UnsignedSender, unopened int) UnsignedSenders {
	d := UnsignedSenders{Kind: "UnsignedSenderList", Items: []UnsignedSender{}, Unopened: unopened}
	for _, s := range all {
		d.Items = append(d.Items, UnsignedSender{
			Name: s.Name, Key: hex.EncodeToString(s.Key[:]), Fingerprint: envelope.Fingerprint(s.Key),
			Messages: s.Messages, FirstAt: Time(s.First), LastAt: Time(s.Last), Pinned: s.Pinned,
			Command: fmt.Sprintf("sealmq org sign %s %x --earlier", shell.Quote(s.Name), s.Key),
		})
	}
	return d
}

func (d UnsignedSenders) Render(p *Page) {
	if len(d.Items) == 0 {
		p.Line("no stored message is from an unsigned key")
	} else {
		Tabulate(p, d.Items, "NAME, FINGERPRINT, PINNED, MESSAGES, FIRST, LAST", func(s UnsignedSender) []string {
			pinned := "no"
			if s.Pinned {
				pinned = "yes"
			}
			return []string{
				s.Name, s.Fingerprint, pinned, strconv.Itoa(s.Messages), s.FirstAt.String(), s.LastAt.String(),
			}
		})
		p.Line("\nFor each key that you know to be right, run this where the organisation's key is:")
	}
	for _, s := range d.Items {
		p.Line("  %s", s.Command)
	}
	if d.Unopened > 0 {
		p.Line("%d message(s) cannot be opened on this host, so their senders are unknown", d.Unopened)
	}
}
