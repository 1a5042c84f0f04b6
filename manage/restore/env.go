package restore

import (
	"context"
	"slices"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/advice"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/manage/doctor"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/storage"
)

// Env is what the package needs from the program that runs it. All fields must be set.
type Env struct {
	Say   func(format string, args ...any) // reports something that the operator should know
	Warn  func(text string)                // is like Say, even if the operator has asked for quiet
	Leave func(part error)                 // reports a part of the job that is not done
	// ShowProgress shows how far some work is, until stop is called.
	ShowProgress func(what string, p *backup.Progress) (stop func())
	// Ask connects to the running cluster, and calls request with a time limit.
	Ask func(ctx context.Context, request func(context.Context, *client.Client) error) error

	WebKeys WebKeys
}

// WebKeys knows the format of web.key, with which sealmq-web seals the credentials of people.
type WebKeys interface {
	// Check returns an error unless text is a key.
	Check(text string) error
	// OpensAll reports whether text is a key, and opens the credentials of all these people.
	OpensAll(text string, people []storage.Person) bool
}

// AskBackups returns the state of the cluster's backups. If current is set, a quorum must confirm that state.
func (e Env) AskBackups(ctx context.Context, current bool) (b *admin.Backups, err error) {
	err = e.Ask(ctx, func(ctx context.Context, c *client.Client) error {
		if current {
			b, err = admin.New(c).CurrentBackups(ctx)
		} else {
			b, err = admin.New(c).Backups(ctx)
		}
		return err
	})
	return b, err
}

// askStatus returns the running cluster's status, with the state of the backups from their leader. It fails unless the
// caller is an operator, and some node reports which CAs it trusts.
func (e Env) askStatus(ctx context.Context) (s *admin.Status, err error) {
	err = e.Ask(ctx, func(ctx context.Context, c *client.Client) error {
		b, err := admin.New(c).Backups(ctx)
		if err == nil {
			s, err = admin.New(c).Status(ctx)
		}
		switch {
		case err != nil:
			return fail.OperatorsOnly(err)
		case b.Signer != "" && b.Destination == "":
			return &fail.Error{Exit: fail.ExitDenied, Code: string(client.CodePermissionDenied),
				Message: "the cluster reveals its backup destination only to operators",
				Hint:    advice.AsOperator}
		case !slices.ContainsFunc(s.Nodes, func(n admin.NodeStatus) bool { return n.Info != nil }):
			return &fail.Error{Exit: fail.ExitUnreachable, Code: string(client.CodeUnavailable), Again: true,
				Message: "no node reported which CAs it trusts", Hint: "check sealmq status and try again"}
		}
		s.Backups = b
		return nil
	})
	return s, err
}

// askMembership returns the organisation that the newest certificate of a service in the running cluster names, or nil.
func (e Env) askMembership(ctx context.Context) (rules *org.Membership, err error) {
	err = e.Ask(ctx, func(ctx context.Context, c *client.Client) error {
		certificates, err := admin.New(c).Certificates(ctx)
		rules = doctor.NewestRules(certificates)
		return err
	})
	return rules, err
}
