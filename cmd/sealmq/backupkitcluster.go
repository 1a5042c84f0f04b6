package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/doctor"
	"github.com/sealmq/sealmq/internal/local"
	"github.com/sealmq/sealmq/internal/pki"
)

// This file compares kits and authorities with a cluster that runs.

// askLiving returns how the cluster stands, with the backups as their leader knows them.
func (a *app) askLiving(ctx context.Context) (s *client.Status, err error) {
	err = a.with(ctx, func(ctx context.Context, c *client.Client) error {
		b, err := c.Backups(ctx)
		if err == nil {
			s, err = c.Status(ctx)
		}
		switch {
		case err != nil:
			return operatorsOnly(err)
		case b.Signer != "" && b.Destination == "":
			return &failure{exit: exitDenied, code: string(client.CodePermissionDenied),
				message: "the cluster tells only operators its destination",
				hint:    "act as an operator: sealmq --as admin ..."}
		case !slices.ContainsFunc(s.Nodes, func(n client.NodeStatus) bool { return n.Info != nil }):
			return &failure{exit: exitUnreachable, code: string(client.CodeUnavailable), again: true,
				message: "no node has said which authorities it trusts", hint: "look at sealmq status, and try again"}
		}
		s.Backups = b
		return nil
	})
	return s, err
}

// trustsOthers says so if the nodes do not trust exactly these authorities, and returns "" otherwise.
func trustsOthers(s *client.Status, held []pki.Held) string {
	return doctor.KitOutdated(doctor.KitDigest(s.Backups.Signer, s.Backups.Destination, livesOf(held)), s)
}

func kitDigest(kit *backup.Kit) ([32]byte, error) {
	held, err := local.CAFiles(kit.CA).Authorities(kit.Cluster)
	return doctor.KitDigest(kit.Signer.String(), kit.Destination, livesOf(held)), err
}

// noteKit tells the cluster of a kit that fits it.
func (a *app) noteKit(ctx context.Context, kit *backup.Kit) {
	digest, err := kitDigest(kit)
	if err == nil {
		err = a.with(ctx, func(ctx context.Context, c *client.Client) error {
			_, err := c.NoteKit(ctx, client.BackupKit{Made: kit.Made, Digest: digest})
			return err
		})
	}
	var refused *client.Error
	if errors.As(err, &refused) && refused.Code == client.CodeUnsupported {
		a.out.line("warning: until sealmq upgrade finish, only a drill notices when this kit becomes outdated")
	} else if err != nil {
		a.out.line(fmt.Sprintf("warning: the cluster does not know of this kit until a drill tells it: %v", err))
	}
}

// provesKit is the annotation of a command whose success says that the kit is good.
const provesKit = "proves-kit"

// askAboutKit refuses a kit that the running cluster has outdated, if this machine knows that cluster. Its head is
// then the cluster's.
func (o *offsite) askAboutKit(ctx context.Context, a *app, cmd *cobra.Command) error {
	if cmd.Annotations[provesKit] == "" || !o.ownSigner() || cmd.Flags().Changed("ca") {
		return nil
	}
	named := a.context != "" || os.Getenv("SEALMQ_CONTEXT") != ""
	if _, err := a.contextFile(); err != nil && !named {
		return nil
	}
	digest, err := kitDigest(o.kit)
	if err != nil {
		return o.uselessKit(err)
	}
	c, err := a.loadContext()
	if err == nil && c.Cluster != fmt.Sprintf("%x", o.kit.Cluster) {
		err = o.foreignKit("the context to", c.Cluster, "use the kit of that cluster, or name no context")
	}
	if err != nil && named {
		return err
	}
	var now *client.Status
	if err == nil {
		now, err = a.askLiving(ctx)
	}
	const hint = "make a new kit where the authorities are: sealmq backup kit --out FILE --yes"
	switch {
	case err != nil:
		a.out.line(fmt.Sprintf("warning: the kit is not compared with the running cluster: %v", err))
		return ctx.Err()
	case now.Backups.Signer == "":
		return o.outdatedKit("the cluster was restored since, and has no backups",
			"begin with sealmq backup init, then "+hint)
	}
	if because := doctor.KitOutdated(digest, now); because != "" {
		return o.outdatedKit(because, hint)
	}
	if o.asked = true; !cmd.Flags().Changed("expect") {
		o.head, o.lowerBound = headOf(now.Backups).String(), false
	}
	return nil
}
