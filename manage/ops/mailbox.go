package ops

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/sqsgroup"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/doctor"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/wire"
)

// ShowMailbox describes a mailbox, with the problems of its keys as far as the client can tell.
func ShowMailbox(ctx context.Context, c *client.Client, name string) (d api.MailboxDetails, err error) {
	box, err := c.ShowMailbox(ctx, name)
	if err != nil {
		return d, err
	}
	d = api.MailboxDetailsOf(box)
	d.Unreadable, _ = c.Unreadable(ctx, name) // only its owner can tell
	d.LifeUnsigned, _ = c.LifeUnsigned(ctx, name)
	if box.RecordVersion > 0 && slices.Contains(box.Settings, client.SignedReceiptsSetting(true)) {
		signs, err := c.SignsReceipts(ctx, name)
		d.ReceiptsUnsigned = err == nil && !signs
	}
	keys, _ := c.PublishedKeys(ctx, name)
	d.KeysLastUnsigned = keys.ExtensionUnsigned
	if keys.Away {
		d.KeysUntil = api.Time(keys.Until)
	}
	if keys.Misdated {
		d.KeysFrom = api.Time(keys.From)
	}
	labels, err := c.Labels(ctx, box.Name)
	d.Labels = labels
	if err != nil {
		d.LabelsError = fail.CodeOf(err)
	}
	return d, nil
}

// SurveyMailboxes lists the mailboxes that have messages, filtered and sorted as o specifies.
func SurveyMailboxes(ctx context.Context, c *client.Client, o client.SurveyOptions) (api.Survey, error) {
	d := api.Survey{Kind: "MailboxList", Items: []api.Condition{}}
	s, err := c.SurveyMailboxes(ctx, o)
	if err != nil {
		return d, err
	}
	for _, found := range s.First {
		box, err := c.ShowMailbox(ctx, found.Name)
		if err == nil {
			d.Items = append(d.Items, api.ConditionOf("", box, found))
		} else if fail.CodeOf(err) != string(client.CodeNotFound) { // else deleted meanwhile
			return d, err
		}
	}
	d.Found = s.Found
	if o.By == wire.OrderName && len(s.First) == o.Limit && s.Found > uint64(o.Limit) {
		d.Next = s.First[o.Limit-1].Name
	}
	return d, nil
}

// findClusterObstacles returns the problems that keep the whole cluster from storing messages. It returns none to a
// service, which may not ask. If the mailbox's group has no quorum, that is an error, because no leader can be asked
// about the mailbox.
func findClusterObstacles(ctx context.Context, c *client.Client, mailbox string) ([]doctor.Finding, error) {
	if !fail.HasRole(c.Principal()) {
		return nil, nil
	}
	s, err := doctor.Status(ctx, c)
	if err != nil {
		return nil, err
	}
	obstacles := doctor.Obstacles(s)
	if s.Health != admin.HealthNoQuorum || survivesOutage(ctx, c, s, mailbox) {
		return obstacles, nil
	}
	var hint string
	for _, o := range api.FindingsOf(obstacles) {
		hint += api.Text(o)
	}
	f := *fail.CannotStore[s.Health]
	f.Hint = strings.TrimSpace(hint)
	return nil, &f
}

// survivesOutage reports whether the group of a mailbox answers, although some group has no quorum.
func survivesOutage(ctx context.Context, c *client.Client, s *admin.Status, mailbox string) bool {
	hasOtherVoters := func(g admin.GroupStatus) bool { return !slices.Equal(g.Voters, s.Groups[0].Voters) }
	if !slices.ContainsFunc(s.Groups, hasOtherVoters) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, remainderWithin)
	defer cancel()
	_, err := c.ExplainMailbox(ctx, mailbox)
	return err == nil
}

// ExplainMailbox returns the reasons why a mailbox's messages are not being delivered, or why sends to it are rejected.
func ExplainMailbox(ctx context.Context, c *client.Client, name string) (d api.Explanation, err error) {
	obstacles, err := findClusterObstacles(ctx, c, name)
	if err != nil {
		return d, err
	}
	var m doctor.Mailbox
	m.Shown, err = c.ShowMailbox(ctx, name)
	if errors.Is(err, client.CodePermissionDenied) {
		return explainToSender(ctx, c, name, err)
	} else if err != nil {
		return d, err
	}
	if m.Condition, err = c.ExplainMailbox(ctx, name); err != nil {
		return d, err
	}
	if m.QuotaReached() > 0 {
		m.FindSpaceUses(c.Mailboxes(ctx, client.MailboxFilter{}))
	}
	m.RefusedSender = findRefusedSender(ctx, c, &m)
	if m.Delayed > 0 {
		first, _, err := Page(c.ScheduledMessages(ctx, client.ScheduledFilter{Mailbox: name}), 1)
		m.Scheduled = len(first) > 0 && err == nil
		m.InClockHold, _ = c.IsInClockHold(ctx, name)
	}
	if strings.HasSuffix(name, sqsgroup.FIFOSuffix) {
		labels, err := c.UnverifiedLabels(ctx, name)
		m.HasNoRedrive = err == nil && labels[sqsgroup.RedriveLabel] == ""
	}
	m.Unreadable, _ = c.Unreadable(ctx, name) // only its owner can tell
	m.LifeUnsigned, _ = c.LifeUnsigned(ctx, name)
	m.Keys, _ = c.PublishedKeys(ctx, name)
	m.Check, m.OwnName = rehearseSend(ctx, c, m.Condition)
	if len(obstacles) > 0 {
		m.Check.Troubles &^= wire.TroubleFull // An obstacle names the disk.
	}
	receiving := findReceivers(ctx, c, &m)
	causes := api.FindingsOf(append(obstacles, doctor.Explain(&m)...))
	condition := api.ConditionOf("Explanation", m.Shown, m.Condition)
	return api.Explanation{
		Condition: condition, Causes: causes, Held: api.HeldKeysOf(m.Condition), Receiving: receiving,
	}, nil
}

// rehearseSend checks whether this client could send to a mailbox, and whether receivers accept its name. It sends
// nothing.
func rehearseSend(ctx context.Context, c *client.Client, box client.Condition) (client.MailboxCheck, doctor.OwnName) {
	checks, err := doctor.CheckMailboxes(ctx, c, box)
	if err != nil {
		return client.MailboxCheck{Err: err}, doctor.OwnName{}
	}
	own, err := doctor.CheckOwnName(ctx, c)
	checks[0].Err = cmp.Or(checks[0].Err, err)
	return checks[0], own
}

// explainToSender explains a mailbox to a client without the stat permission. It returns denied if the client may not
// send either.
func explainToSender(ctx context.Context, c *client.Client, name string, denied error) (api.Explanation, error) {
	check, own := rehearseSend(ctx, c, client.Condition{Name: name})
	if errors.Is(check.Err, client.CodePermissionDenied) {
		return api.Explanation{}, denied
	}
	box := api.ConditionOf("Explanation", client.Mailbox{Name: name}, client.Condition{Troubles: check.Troubles})
	causes := api.FindingsOf(doctor.ExplainToSender(check, own))
	return api.Explanation{Condition: box, Causes: causes, ForSender: true}, check.Err
}

// AnswerMailbox returns the mailbox for replies to m: m.ReplyTo if it is set, otherwise the sender's name.
func AnswerMailbox(m *client.Message) string { return cmp.Or(m.ReplyTo, m.Sender) }

// IsAnswer reports whether m is a reply to another message. Do not reply to a reply: two services would loop forever.
func IsAnswer(m *client.Message) bool { return len(m.Correlation) > 0 && m.ReplyTo == "" }

// SendAnswer sends body as the reply to m. If m is redelivered within the deduplication window, only the first reply is
// stored.
func SendAnswer(ctx context.Context, c *client.Client, m *client.Message, body []byte) error {
	correlation := m.Correlation
	if len(correlation) == 0 {
		correlation = m.ID[:]
	}
	key := fmt.Sprintf("answer %s %d %s", m.Mailbox, m.Seq, m.ID)
	_, err := c.Send(ctx, AnswerMailbox(m), body, client.Correlation(correlation), client.Key(key), client.Answering(m),
		client.BodyMayDiffer())
	if errors.Is(err, client.CodeIDConflict) {
		return nil
	}
	return err
}
