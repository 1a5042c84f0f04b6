//go:build unix

package prove

import (
	"fmt"

	"github.com/sealmq/sealmq/client"
)

// checkReleasedReceiverKeepsOrder checks that a released program opens messages with ordering keys, and gets one
// message of each key at a time although it asks for more.
func (c *cluster) checkReleasedReceiverKeepsOrder(released *cluster, mailbox string) {
	released.commands("--as prove mailbox create " + mailbox)
	sender := c.connect("prove").Sender(mailbox)
	for _, key := range []string{"a", "a", "b", "a", "b"} {
		sender.Send(c.t.Context(), nil, client.OrderKey(key))
	}
	must(c.t, sender.Flush(c.t.Context()))
	for _, round := range []struct{ want, verdict string }{
		{"[1 3]", "nack"}, {"[1 3]", "ack"}, {"[2 5]", "ack"}, {"[4]", "ack"},
	} {
		var seqs []any
		for _, d := range released.command("--as prove recv " + mailbox + " --max 9 --ack=false --lease 1h") {
			message := d.(map[string]any)
			seqs = append(seqs, message["seq"])
			released.commands(fmt.Sprint("--as prove ", round.verdict, " ", message["handle"]))
		}
		if got := fmt.Sprint(seqs); got != round.want {
			c.t.Errorf("a released receiver got the messages %s, want %s", got, round.want)
		}
	}
}
