package doctor

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/wire"
)

// NewFacts returns empty facts with the current time.
func NewFacts() *Facts {
	return &Facts{
		Now: time.Now(), Certificates: map[string][]pki.Life{}, Starts: map[string]string{},
		Unchecked: map[string]string{}, Failed: map[string]string{},
	}
}

// electionWait is how long a group may be without a leader before that is worth telling.
const electionWait = 2 * time.Second

// Status is like [admin.Client.Status], but waits up to two seconds for a leader election to finish.
func Status(ctx context.Context, c *client.Client) (*admin.Status, error) {
	began := time.Now()
	s, err := admin.New(c).Status(ctx)
	for err == nil && s.Health == admin.HealthNoLeader && time.Since(began) < electionWait {
		time.Sleep(electionWait / 20)
		again, err := admin.New(c).Status(ctx)
		if err != nil || ctx.Err() != nil {
			break
		}
		s = again
	}
	return s, err
}

// These reasons for an omitted check are no fault, so the reader has nothing to resolve.
const (
	isNoOperator  = " is not an operator, and only operators may inspect nodes"
	needsOperator = "this check requires an operator"
)

// AskCluster queries the cluster and adds the results. If a group has no leader, it skips queries that need one.
func (f *Facts) AskCluster(ctx context.Context, c *client.Client) {
	var err error
	var refusal *client.Error
	f.Status, err = Status(ctx, c)
	switch {
	case errors.As(err, &refusal) && refusal.Code == client.CodePermissionDenied:
		f.Unchecked["nodes"] = c.Principal() + isNoOperator
	case err != nil:
		f.Unreachable = err
		return
	case !f.Status.HasLeaders():
		f.Unchecked["mailboxes"] = "a group has no leader that serves it"
		return
	default:
		if f.Status.Backups == nil {
			f.Failed["backups"] = "no node reported the backup status"
		}
		f.Blocks, err = client.Collect(admin.New(c).Blocks(ctx))
		f.noteFailure("blocks", err)
		f.askLayout(ctx, c)
		f.askFormerKept(ctx, c)
		defer f.askNodes(ctx, c) // last, because a key service may use up the time
	}
	if f.Security != nil {
		f.Security.readPermissions(ctx, c)
	}
	f.Troubled, err = c.SurveyMailboxes(ctx, client.SurveyOptions{
		Troubles: wire.KnownTroubles, By: wire.OrderAge, Limit: 100,
	})
	f.noteFailure("mailboxes", err)
	f.askGrowing(ctx, c)
	f.rehearseSends(ctx, c)
	f.askOverdueStatements(ctx, c)
}

// wouldNotStartAgain begins the answer of a node whose rehearsal has failed.
const wouldNotStartAgain = "it would not start again: "

// askNodes asks each node about its keys, and has it rehearse its next start with its own files and environment.
func (f *Facts) askNodes(ctx context.Context, c *client.Client) {
	var err error
	f.Keys, err = admin.New(c).KeyStatus(ctx)
	f.noteFailure("keys", err)
	errs := make([]error, len(f.Status.Nodes))
	mayRehearse := !isViewer(ctx, c)
	var asked sync.WaitGroup
	for i, n := range f.Status.Nodes {
		if !mayRehearse { // Each report would leave a denial in the audit log.
			f.Unchecked["next start of "+n.Node] = needsOperator
		} else if n.Info != nil {
			asked.Go(func() { _, errs[i] = admin.New(c).RehearseRestart(ctx, n.Node) })
		}
	}
	asked.Wait()
	for i, err := range errs {
		node := f.Status.Nodes[i].Node
		e, _ := errors.AsType[*client.Error](err)
		switch {
		case e != nil && strings.HasPrefix(e.Detail, wouldNotStartAgain):
			f.Starts[node] = strings.TrimPrefix(e.Detail, wouldNotStartAgain)
		case e != nil && strings.Contains(e.Detail, "cannot restart itself"): // it has no configuration file
		case e != nil && e.Code == client.CodePermissionDenied:
			f.Unchecked["next start of "+node] = needsOperator
		case e != nil && e.Code == client.CodePreconditionFailed:
			f.Unchecked["next start of "+node] = e.Detail
		default:
			f.noteFailure("next start of "+node, err)
		}
	}
}

// isViewer reports whether a client has the certificate or the account of a viewer.
func isViewer(ctx context.Context, c *client.Client) bool {
	name, isPerson := strings.CutPrefix(c.Principal(), "person/")
	if !isPerson {
		return strings.HasPrefix(name, "viewer/")
	}
	for account, err := range admin.New(c).Accounts(ctx, admin.AccountFilter{Name: name}) {
		return err == nil && account.Role == admin.Viewer
	}
	return false
}

// noteFailure records that a query has failed, unless err is nil. what names its subject. The error goes to f.Unchecked
// if asking again would not help, and otherwise to f.Failed, which becomes a warning.
func (f *Facts) noteFailure(what string, err error) {
	_, remote := errors.AsType[*client.Error](err)
	switch {
	case err == nil:
	case !remote, errors.Is(err, client.CodePermissionDenied):
		f.Unchecked[what] = errorWithoutHint(err)
	default:
		f.Failed[what] = errorWithoutHint(err)
		if f.Outage == nil && isOutage(err) {
			f.Outage = err
		}
	}
}

// isOutage reports whether an error says that a group has no leader, or is unavailable or unreachable.
func isOutage(err error) bool {
	return errors.Is(err, client.CodeNotLeader) || errors.Is(err, client.CodeUnavailable) ||
		errors.Is(err, client.CodeUnreachable)
}

// errorWithoutHint returns the text of an error without the client's advice.
func errorWithoutHint(err error) string {
	if e := (*client.Error)(nil); errors.As(err, &e) {
		plain := *e
		plain.Hint = ""
		return plain.Error()
	}
	return err.Error()
}
