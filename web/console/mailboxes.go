package console

import (
	"context"
	"fmt"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/web/page"
	"github.com/sealmq/sealmq/wire"
)

// nameField returns a field for the name of a mailbox.
func nameField(name string) page.Field {
	return page.Field{Name: name, Max: wire.NameBytes, Expected: "the name of a mailbox",
		Valid: func(s string) bool { return wire.CheckName(s) == nil }}
}

// searchField returns a field for a name or a pattern as somebody may type it, which need not be valid.
func searchField(name string) page.Field {
	return page.Match(name, wire.NameBytes, `[A-Za-z0-9 ._*>/:@-]+`,
		"a name of letters, digits and . - _, or a pattern with * for one part and > for all the rest").Typed()
}

var mailboxField = nameField("mailbox").Required()

func (c *Console) mailboxRoutes() []page.Route {
	return []page.Route{
		c.get("/mailboxes", anybody, showMailboxes,
			append(mailboxList.fields(), nameField("after"), page.Enum("only", "unhealthy"))...),
		c.get("/mailboxes/{mailbox}", anybody, showMailbox, mailboxField, periodField, page.Number("dead"),
			page.Match("due", 40, `[0-9]+-[0-9]+`, "a position")),
		c.get("/mailboxes/{mailbox}/settings", anybody, showSettings, mailboxField),
	}
}

// unhealthy returns the unhealthy mailboxes, with the longest wait first.
func (v *visit) unhealthy() scan[*client.Survey] {
	survey, isService := &v.console.lists.unhealthy, v.Role == service
	if isService {
		survey = &v.console.lists.ownUnhealthy
	}
	return survey.get(v, scanEvery, func(ctx context.Context) (*client.Survey, error) {
		return v.Client.SurveyMailboxes(ctx, client.SurveyOptions{
			Troubles: wire.KnownTroubles, By: wire.OrderAge, Limit: wire.PageItems, OneByOne: isService,
		})
	})
}

// mailboxView is what the pages of one mailbox share.
type mailboxView struct {
	*visit
	Box   client.Mailbox
	Pause pause
	Owned bool // the session can open its messages
}

func (v *visit) mailbox() (d mailboxView, err error) {
	if err := v.needQuorum(); err != nil {
		return d, err
	}
	d.visit = v
	d.Box, err = v.Client.ShowMailbox(v.ctx, v.Get("mailbox"))
	d.Owned = v.Inbox && d.Box.Owner == v.Name
	d.Pause = pauseOf(d.Box)
	return d, err
}

// messageRows is the number of dead letters, and of scheduled messages, on a page.
const messageRows = 15

func showMailbox(v *visit) (err error) {
	var d struct {
		mailboxView
		Explanation api.Explanation
		Dead        []client.DeadMessage
		Scheduled   []client.ScheduledMessage
		NextDead    uint64
		NextDue     string
		CanRetry    bool
		Activity    activity
	}
	if d.mailboxView, err = v.mailbox(); err != nil {
		return err
	}
	name := d.Box.Name
	if d.Explanation, err = ops.ExplainMailbox(v.ctx, v.Client, name); err != nil {
		return err
	}
	dead, more := client.DeadFilter{Mailbox: name, After: v.Number("dead")}, false
	if d.Dead, more, err = ops.Page(v.Client.DeadMessages(v.ctx, dead), messageRows); err != nil {
		return err
	} else if more {
		d.NextDead = d.Dead[messageRows-1].Seq
	}
	due, millis := client.ScheduledFilter{Mailbox: name}, int64(0)
	if _, err := fmt.Sscanf(v.Get("due"), "%d-%d", &millis, &due.After.Seq); err == nil {
		due.After.Due = time.UnixMilli(millis)
	}
	if d.Scheduled, more, err = ops.Page(v.Client.ScheduledMessages(v.ctx, due), messageRows); err != nil {
		return err
	} else if more {
		last := d.Scheduled[messageRows-1]
		d.NextDue = fmt.Sprintf("%d-%d", last.Due.UnixMilli(), last.Seq)
	}
	d.CanRetry = v.has(manage) && v.mayWaitForRetry(d.Box)
	d.Activity = v.readActivity(name, "1h")
	return v.show("mailbox", name, d)
}

// mayWaitForRetry reports whether a mailbox may have delayed messages that are not scheduled ones.
func (v *visit) mayWaitForRetry(box client.Mailbox) bool {
	if box.Parked == 0 || box.Parked > wire.PageItems || box.Behind > 0 { // A scheduled one may be behind its key.
		return box.Parked > 0
	}
	all := v.Client.ScheduledMessages(v.ctx, client.ScheduledFilter{Mailbox: box.Name})
	scheduled, _, _ := ops.Page(all, int(box.Parked))
	return uint64(len(scheduled)) < box.Parked
}
