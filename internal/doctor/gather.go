package doctor

import (
	"context"
	"errors"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/wire"
)

// NewFacts returns facts to which nothing was added yet.
func NewFacts() *Facts {
	return &Facts{Now: time.Now(), Certificates: map[string][]pki.Life{}, Unchecked: map[string]string{}}
}

// electionWait is how long a group may be without a leader before that is worth telling.
const electionWait = 2 * time.Second

// Status is [client.Client.Status], but it waits a little for an election.
func Status(ctx context.Context, c *client.Client) (*client.Status, error) {
	began := time.Now()
	s, err := c.Status(ctx)
	for err == nil && s.Health == client.HealthNoLeader && time.Since(began) < electionWait {
		time.Sleep(electionWait / 20)
		again, err := c.Status(ctx)
		if err != nil || ctx.Err() != nil {
			break
		}
		s = again
	}
	return s, err
}

// AskCluster adds what the cluster tells a client. Without leaders it asks for nothing that would wait for one.
func (f *Facts) AskCluster(ctx context.Context, c *client.Client) {
	var err error
	var refusal *client.Error
	switch f.Status, err = Status(ctx, c); {
	case errors.As(err, &refusal) && refusal.Code == client.CodePermissionDenied:
		f.Unchecked["nodes"] = c.Principal() + " may not look at them; an operator may"
	case err != nil:
		f.Unreachable = err
		return
	case f.Status.Health == client.HealthNoQuorum, f.Status.Health == client.HealthNoLeader:
		f.Unchecked["mailboxes"] = "a group has no leader"
		return
	default:
		f.Blocks, err = client.Collect(c.Blocks(ctx))
		f.failed("blocks", err)
	}
	f.Troubled, err = c.SurveyMailboxes(ctx, client.SurveyOptions{
		Troubles: wire.KnownTroubles, By: wire.OrderAge, Limit: 100,
	})
	f.failed("mailboxes", err)
}

func (f *Facts) failed(what string, err error) {
	if err != nil {
		f.Unchecked[what] = reason(err)
	}
}

// reason returns the text of an error without the client's advice.
func reason(err error) string {
	if e := (*client.Error)(nil); errors.As(err, &e) {
		plain := *e
		plain.Hint = ""
		return plain.Error()
	}
	return err.Error()
}
