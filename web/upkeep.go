package web

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/web/account"
	"github.com/sealmq/sealmq/wire"
)

const (
	reviewEvery = 2 * time.Second // the accounts of signed-in people; the nodes themselves refuse them at once
	reloadEvery = time.Minute     // certificates, CAs and the list of nodes
	remindEvery = 24 * time.Hour  // of a certificate that expires soon
)

// upkeep announces the site to the cluster, and then does the periodic work until ctx ends.
func (s *Server) upkeep(ctx context.Context, ready func()) error {
	for err := s.announce(ctx); err != nil; err = s.announce(ctx) {
		switch code := codeOf(err); {
		case errors.As(err, new(ConfigError)):
			return err
		case code == client.CodeUnauthenticated, code == client.CodeWrongCluster:
			return ConfigError{fmt.Errorf("the cluster does not accept %s: %w", s.pages.Issuer.Principal(), err)}
		}
		if ctx.Err() == nil {
			s.repeated.Warn("waiting for the cluster", "error", err)
		}
		if beat.Sleep(ctx, reviewEvery) != nil {
			return nil
		}
	}
	ready()
	var tasks sync.WaitGroup
	for period, task := range map[time.Duration]func(context.Context){
		reviewEvery: s.review, reloadEvery: s.reload, remindEvery: s.remind,
	} {
		tasks.Go(func() {
			for task(ctx); beat.Sleep(ctx, period) == nil; {
				task(ctx)
			}
		})
	}
	tasks.Wait()
	return nil
}

func codeOf(err error) client.Code {
	if e, ok := errors.AsType[*client.Error](err); ok {
		return e.Code
	}
	return ""
}

// announce tells the cluster the URL, which invitations link to.
func (s *Server) announce(ctx context.Context) error {
	own := s.pages.Issuer
	known, err := own.Accounts(ctx, &wire.AccountList{Limit: wire.PageItems})
	if err != nil {
		return err
	}
	for _, i := range known.Issuers {
		if i.Principal == own.Principal() {
			if err := s.checkMove(ctx, i.URL); err != nil {
				return err
			}
		}
	}
	if i := slices.IndexFunc(known.Items, func(a wire.Account) bool { return a.Methods != 0 }); i >= 0 {
		if _, err := s.pages.Accounts.Read(ctx, known.Items[i].Name); errors.Is(err, account.ErrSeal) {
			s.log.Error("web.key does not open an account. Put your copy of the key in place. If the key is lost, "+
				"delete the credentials of each account with sealmq account reset", "account", known.Items[i].Name)
		}
	}
	return own.Note(ctx, &wire.IssuerNote{URL: s.config.URL})
}

// checkMove refuses a new host name that would end passkeys, unless the configuration confirms the change.
func (s *Server) checkMove(ctx context.Context, previous string) error {
	if u, err := url.Parse(previous); err == nil && u.Hostname() == s.config.Site().Hostname() {
		return nil
	}
	const named = 50
	var names []string
	for a, err := range s.pages.Accounts.All(ctx) {
		if err != nil {
			return err
		}
		if a.Methods == wire.MethodPasskey {
			names = append(names, a.Name+" (who has no password)")
		} else if a.Methods&wire.MethodPasskey != 0 {
			names = append(names, a.Name)
		}
	}
	if len(names) > named {
		names = append(names[:named], fmt.Sprintf("%d more, which sealmq account ls shows", len(names)-named))
	}
	switch list := strings.Join(names, ", "); {
	case list == "":
	case s.config.PreviousURL == previous:
		s.log.Warn("the host name has changed, so passkeys no longer work", "previous_url", previous, "accounts", list)
	default:
		return ConfigError{fmt.Errorf("url was %s, and passkeys work only at the host name for which they were made. "+
			"The change would end the passkeys of: %s. To go on, add previous_url = %q to web.toml. Whoever has no "+
			"password then needs an invitation that replaces the passkeys: sealmq account reset "+
			"NAME", previous, list, previous)}
	}
	return nil
}

func (s *Server) review(ctx context.Context) {
	if err := s.pages.Sessions.Review(ctx, s.pages.Accounts); codeOf(err) == client.CodeUnauthenticated {
		s.repeated.Error("the cluster does not accept this issuer, so everybody is signed out", "error", err)
		s.pages.Sessions.EndAll()
	} else if err == nil {
		s.reportRefused(ctx)
	}
}

func (s *Server) reload(ctx context.Context) {
	s.pages.Delays.Forget(s.pages.Now())
	if err := errors.Join(s.reloadCertificate(), s.pages.Issuer.Reload()); err != nil {
		s.repeated.Warn("cannot read a file again, so its previous content stays in use", "error", err)
	}
	if err := s.pages.Issuer.FetchRenewal(ctx); err != nil && ctx.Err() == nil {
		s.repeated.Warn("cannot fetch a renewal of the issuer's certificate", "error", err)
	}
	if err := s.pages.Issuer.LearnNodes(ctx); err != nil && ctx.Err() == nil {
		s.repeated.Warn("cannot ask the cluster for its nodes", "error", err)
	}
}

func (s *Server) remind(context.Context) {
	if at, soon := s.pages.Issuer.Ends(); soon {
		s.log.Warn("the issuer's certificate expires soon. Run this where the CAs are: sealmq renew --unattended "+
			s.pages.Issuer.Principal(), "until", at)
	}
}
