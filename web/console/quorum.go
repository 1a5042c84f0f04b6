package console

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/web/page"
)

const (
	// probeWithin is how long the leaders have to answer a service. It is long enough for an election.
	probeWithin = 6 * time.Second
	// watchEvery is the pause between two looks at the quorum while an action runs.
	watchEvery = 2 * time.Second
)

var errQuorumLost = &page.Error{Status: http.StatusGatewayTimeout, Title: "It is not known whether this has worked",
	Text: "The cluster has lost its quorum meanwhile.", Hint: "Look again when the cluster is back."}

// status asks the nodes, which answer even without a quorum. It notes an outage for the page.
func (v *visit) status() (*admin.Status, error) {
	s, err := v.admin().Status(v.ctx)
	if err == nil && !s.Stores() {
		v.Outage = new(healthOf(s))
	}
	return s, err
}

// needQuorum fails within seconds where a request for a leader would wait for its time limit.
func (v *visit) needQuorum() error {
	if !v.has(readStatus) { // The nodes would refuse to tell their status, but every leader answers a listing.
		ctx, cancel := context.WithTimeout(v.ctx, probeWithin)
		defer cancel()
		_, _, err := v.Client.ListMailboxes(ctx, v.Name, "", 1)
		return err
	}
	s, err := v.status()
	if err == nil && s.Health == admin.HealthNoQuorum {
		return &page.Error{Status: http.StatusServiceUnavailable, Title: "The cluster has no quorum",
			Text: "This needs a majority of replicas.", Hint: "The overview says which nodes are missing.",
			Next: page.Link{Text: "Go to the overview", URL: v.Site.Link("/")}}
	}
	return err
}

// watchQuorum returns true when the cluster has been unavailable at two looks in a row, and false when ctx ends.
func (v *visit) watchQuorum(ctx context.Context) (lost bool) {
	watcher := &visit{Request: v.Request, Session: v.Session, ctx: ctx}
	for misses := 0; misses < 2; {
		if beat.Sleep(ctx, watchEvery) != nil {
			return false
		}
		misses++
		e, failed := errors.AsType[*page.Error](explain(watcher.needQuorum()))
		if !failed || e.Status != http.StatusServiceUnavailable {
			misses = 0
		}
	}
	return ctx.Err() == nil
}
