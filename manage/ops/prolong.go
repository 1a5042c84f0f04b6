package ops

import (
	"context"
	"slices"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/wire"
)

// ProlongBacklog gives the waiting messages of a mailbox the TTL that it has just got.
func ProlongBacklog(ctx context.Context, e Env, c *client.Client, name string) (api.Prolongation, error) {
	r, err := c.ProlongMessages(ctx, name, client.ProlongOptions{Timeout: e.Timeout})
	if err != nil {
		e.Say("the mailbox has its settings, but waiting messages may keep their expiry. It is safe to try again")
		return api.Prolongation{}, err
	}
	e.Say("waiting messages that were prolonged: %s", human.Count(int64(r.Prolonged)))
	if r.ExpireEarlier > 0 {
		e.Say("waiting messages that still expire before the TTL has passed: %s. None can outlive the expiry time "+
			"that its sender has sealed", human.Count(int64(r.ExpireEarlier)))
	}
	return api.Prolongation(r), nil
}

// WarnOfBacklog says how many waiting messages keep an earlier expiry time, if the settings that a mailbox has just got
// include the TTL. The change has succeeded, so a count that fails is only reported.
func WarnOfBacklog(ctx context.Context, e Env, c *client.Client, name string, set []client.Setting) api.Prolongation {
	if !slices.ContainsFunc(set, func(s client.Setting) bool { return s.Setting == wire.SettingLife }) {
		return api.Prolongation{}
	}
	r, err := c.ProlongMessages(ctx, name, client.ProlongOptions{CountOnly: true, Timeout: e.Timeout})
	switch {
	case err != nil:
		e.Say("waiting messages of %s keep their expiry, and could not be counted: %s", name, fail.CodeOf(err))
	case r.ExpireEarlier > 0:
		e.Say("waiting messages that keep their earlier expiry: %s. To extend it, as far as their sealed expiry time "+
			"allows: sealmq mailbox set %s --prolong", human.Count(int64(r.ExpireEarlier)), name)
	}
	return api.Prolongation(r)
}
