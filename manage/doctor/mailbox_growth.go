package doctor

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/wire"
)

// The doctor looks for growing mailboxes among the largest fullListed that are full, and names growingNamed of them.
const fullListed, growingNamed = 1024, 20

// askGrowing finds the mailboxes that are refused because they grow while a disk is short of space. The survey of all
// troubles may lack them, because it lists only the mailboxes with the oldest messages.
func (f *Facts) askGrowing(ctx context.Context, c *client.Client) {
	if f.Troubled == nil || f.Troubled.Counts[wire.TroubleFull] == 0 {
		return
	}
	full, err := c.SurveyMailboxes(ctx, client.SurveyOptions{
		Troubles: wire.TroubleFull, By: wire.OrderBytes, Limit: fullListed,
	})
	if f.noteFailure("full mailboxes", err); err == nil {
		f.Growing = slices.DeleteFunc(full.First, func(c client.Condition) bool { return c.RefusedGrowth() == 0 })
	}
}

// checkGrowing names the mailboxes that are refused for their growth.
func (d *diagnosis) checkGrowing() {
	if len(d.Growing) == 0 {
		return
	}
	var named []string
	for _, c := range d.Growing[:min(len(d.Growing), growingNamed)] {
		named = append(named, fmt.Sprintf("%s has %s", c.Name, human.Bytes(int64(c.Bytes))))
	}
	if more := len(d.Growing) - len(named); more > 0 {
		named = append(named, fmt.Sprintf("and %d more are refused", more))
	}
	d.add(mailboxesGrowing, "", "%s", strings.Join(named, ", ")).
		advise("enlarge the disk, or find out why messages are not consumed: sealmq mailbox explain %s",
			d.Growing[0].Name)
}

// explainRefusedGrowth says that the mailbox is refused because it has grown by so much.
func (e *explanation) explainRefusedGrowth(bytes uint64) {
	e.addCause("growing", true, "the mailbox keeps growing while a disk is short of space, so sends are refused",
		"it has %s, and has grown by %s since space became short",
		human.Bytes(int64(e.Bytes)), human.Bytes(int64(bytes))).
		advise("consume its messages, or enlarge the disk. If nobody needs them, delete them: sealmq mailbox purge %s",
			e.Name)
}
