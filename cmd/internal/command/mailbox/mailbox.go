// Package mailbox implements the commands that manage mailboxes and the messages stored in them, including dead
// letters, erasure, export and import.
package mailbox

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/wire"
)

// NewCommand returns the command "sealmq mailbox".
func NewCommand(a *cli.App) *cobra.Command {
	return cli.Group("mailbox", "Create, show, change and delete mailboxes", mailboxHelp,
		newCreate(a), newSet(a), newLabel(a), newList(a), newShow(a), newExplain(a),
		newRetry(a), newPurge(a), newRemove(a), newErase(a), newDiscard(a), newReclaim(a))
}

const mailboxHelp = `A mailbox is a queue with one owner, who receives its messages. Other services can send to
it if a grant allows them to. Listings count messages in these columns:

  READY     available to receivers
  LEASED    delivered to a receiver and not yet acknowledged (in flight)
  DELAYED   not due yet, or waiting for a key
  DEAD      in the dead-letter queue, for example after too many failures or an invalid seal`

const createHelp = `Creates mailboxes that you own. You need the manage permission on their names, and senders
need the send permission. See "sealmq grant".

A name consists of one or more parts separated by dots, such as team.orders. Each part can
contain lower-case letters, digits, - and _.

With --ensure, the command is idempotent and can run at every startup. If you already own
the mailbox, the command applies the given settings instead of failing.

A new mailbox accepts messages for a year while you are away (keys-last=1y). With
--set keys-last=30d, --set keys=local or --no-keys, it does so for 30 days.

Only your identity can decrypt the messages, so keep a copy of its directory. Messages
expire after 14 days unless you set another TTL with --set ttl=TIME. See also: sealmq help
limits`

func newCreate(a *cli.App) *cobra.Command {
	var noKeys, signed, ensure bool
	var set []string
	c := &cobra.Command{
		Use: "create NAME...", Short: "Create mailboxes", Long: createHelp, Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, names []string) error {
			if signed && noKeys {
				return fail.Usage(
					"--signed and --no-keys cannot be combined: the signature requirement is published with the keys")
			}
			if ensure && noKeys {
				return fail.Usage(
					"--ensure and --no-keys cannot be combined: --ensure creates the keys that senders need")
			}
			settings, err := parse.Settings(set)
			if err != nil {
				return err
			}
			return a.With(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				specs := make([]client.MailboxSpec, len(names))
				for i, name := range names {
					specs[i] = client.MailboxSpec{Name: name, Settings: settings, MustBeNew: !ensure}
					if signed {
						specs[i].Policy = envelope.PolicySigned
					}
					if err := ops.ResolveSpec(ctx, c, set, &specs[i]); err != nil {
						return err
					}
				}
				if noKeys {
					return createEmpty(ctx, a, c, specs)
				}
				return createWithKeys(ctx, a, c, specs)
			})
		},
	}
	c.Flags().StringArrayVar(&set, "set", nil, "apply the setting `KEY=VALUE`; see sealmq help mailbox set")
	c.Flags().BoolVar(&ensure, "ensure", false, "create only the missing mailboxes, and apply the settings to all")
	c.Flags().BoolVar(&signed, "signed", false,
		"require senders to sign each message, so that the mailbox's own keys cannot forge one")
	c.Flags().BoolVar(&noKeys, "no-keys", false, "do not create keys; sends fail until the owner has received once")
	return c
}

// createWithKeys creates mailboxes. If one fails, it still creates the others.
func createWithKeys(ctx context.Context, a *cli.App, c *client.Client, specs []client.MailboxSpec) error {
	results, _ := c.EnsureMailboxes(ctx, specs...) // each result has its error
	boxes := showEnsured(ctx, c, results)
	d := api.MailboxesCreated{MailboxList: api.MailboxList{Kind: "MailboxList"}}
	var all fail.Tally
	for i, r := range results {
		item := api.MailboxOf("", boxes[i])
		switch {
		case r.Err != nil && len(specs) == 1:
			return fail.Needs(wire.ActionManage, r.Name, c, r.Err)
		case r.Err != nil:
			item = api.Mailbox{Name: r.Name, Code: fail.CodeOf(r.Err)}
		case r.Created:
			ops.WarnOfSettings(a.Env(), boxes[i], specs[i].Settings)
		case r.Changed:
			item.Existed = "changed"
			ops.WarnOfBacklog(ctx, a.Env(), c, r.Name, specs[i].Settings)
		default:
			item.Existed = "unchanged"
		}
		all.Add(r.Name, r.Err)
		d.Items = append(d.Items, item)
	}
	if len(specs) == 1 && specs[0].MustBeNew {
		return a.Out.Document(api.MailboxOf("Mailbox", boxes[0]))
	}
	return cmp.Or(a.Out.Document(d), all.Err())
}

// showEnsured returns the mailbox of each result. If the cluster does not answer any more, that has only what the
// result says.
func showEnsured(ctx context.Context, c *client.Client, results []client.Ensured) []client.Mailbox {
	const atOnce = 32
	boxes := make([]client.Mailbox, len(results))
	var all sync.WaitGroup
	for first := range atOnce {
		all.Go(func() {
			for i := first; i < len(results); i += atOnce {
				r, err := results[i], results[i].Err
				if err == nil {
					boxes[i], err = c.ShowMailbox(ctx, r.Name)
				}
				if err != nil {
					boxes[i] = client.Mailbox{Name: r.Name, ID: r.ID, Group: r.Group, Owner: c.Principal()}
				}
			}
		})
	}
	all.Wait()
	return boxes
}

// createEmpty creates mailboxes without keys: all at once, or one after the other if they have settings.
func createEmpty(ctx context.Context, a *cli.App, c *client.Client, specs []client.MailboxSpec) error {
	d := api.MailboxesCreated{MailboxList: api.MailboxList{Kind: "MailboxList", Items: []api.Mailbox{}}}
	var all fail.Tally
	add := func(name string, item api.Mailbox, err error) {
		if all.Add(name, err); err != nil {
			item = api.Mailbox{Name: name, Code: fail.CodeOf(err)}
		}
		d.Items = append(d.Items, item)
	}
	if len(specs[0].Settings) > 0 {
		for _, spec := range specs {
			box, err := c.CreateMailbox(ctx, spec.Name, client.NoKeys(), client.With(spec.Settings...))
			add(spec.Name, api.MailboxOf("", box), err)
		}
	} else {
		var names []string
		for _, spec := range specs {
			names = append(names, spec.Name)
		}
		results, err := c.CreateMailboxes(ctx, names)
		if err != nil {
			return err
		}
		for _, r := range results {
			add(r.Name, api.Mailbox{Name: r.Name, ID: hex.EncodeToString(r.ID[:]), Group: r.Group}, r.Err)
		}
	}
	return cmp.Or(a.Out.Document(d), all.Err())
}

func newList(a *cli.App) *cobra.Command {
	var prefix, after, order string
	var troubles []string
	var limit int
	c := &cobra.Command{
		Use: "ls", Short: "List mailboxes", Long: listHelp, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if order != "name" || len(troubles) > 0 {
				o := client.SurveyOptions{Prefix: prefix, After: after, Limit: limit}
				return surveyMailboxes(cmd.Context(), a, o, order, troubles)
			}
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				d, err := ops.ListMailboxes(ctx, a.Env(), c, prefix, after, limit)
				if d == nil {
					return err
				}
				return cmp.Or(a.Out.Page(*d, d.Next != "", d.Next), err)
			})
		},
	}
	c.Flags().StringVar(&prefix, "prefix", "", "list only names that start with `TEXT`")
	c.Flags().StringVar(&after, "after", "", "start after `NAME`, the last one of the previous page")
	cli.LimitFlag(c, &limit)
	c.Flags().StringVar(&order, "sort", "name", "sort `ORDER`: name, or descending by ready, bytes, age or dead")
	c.Flags().StringSliceVar(&troubles, "trouble", nil,
		"list only unhealthy mailboxes with this `TROUBLE`, or \"any\" for all of them")
	return c
}

func newShow(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "show NAME", Short: "Show a mailbox", Args: cobra.ExactArgs(1),
		RunE: a.Run(func(ctx context.Context, c *client.Client, args []string) error {
			d, err := ops.ShowMailbox(ctx, c, args[0])
			if err != nil {
				return fail.Needs(wire.ActionStat, args[0], c, err)
			}
			return a.Out.Document(d)
		}),
	}
}

func newRemove(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "rm NAME", Short: "Delete a mailbox and every message in it", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !a.Yes {
				return fail.Usage("this deletes %s and every message in it: add --yes to confirm", args[0])
			}
			return a.With(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				if err := c.DeleteMailbox(ctx, args[0]); err != nil {
					return fail.Needs(wire.ActionManage, args[0], c, err)
				}
				return a.Out.Document(api.DoneOf("deleted", args[0]))
			})
		},
	}
}

const listHelp = `Lists mailboxes by name, one page at a time. With --sort or --trouble, the command scans
all mailboxes that contain messages and shows the first results. --trouble finds unhealthy
mailboxes by these conditions:

  too_old        a message has waited longer than the mailbox's target-age (default 10m)
  no_receiver    too_old, and no receiver is requesting messages
  no_progress    too_old, and nothing was acknowledged for the same length of time
  no_key         too_old, and no receiver has the key
  handed_back    too_old, and receivers return the message without a failure, because they
                 cannot open it or their handler asks for a later retry
  failing        deliveries have been failing for over a minute, and none was acknowledged
  rate_too_low   messages may expire before delivery-rate lets them be delivered
  full           the mailbox rejects messages because of max-messages or max-bytes
  dead_growing   a message was dead-lettered within the last hour
  held_key       messages wait for a dead letter with the same ordering key, or for a
                 requeued one that is too old to open
  order_gap      within the last hour, a message expired or was dropped while its
                 ordering key had other messages
  keys_ending    the owner's keys expire within 10 days, or have expired, and then all
                 sends fail. An empty mailbox can have this trouble, and those below
  no_key_record  the owner has published no keys, an hour after creating the mailbox
  paused         sending is paused
  unsigned       the owner lacks a valid signed name or title, so topics skip the mailbox
                 and senders refuse it
  signature_ending
                 that name or title expires soon`

var orders = []string{
	wire.OrderName: "name", wire.OrderReady: "ready", wire.OrderBytes: "bytes", wire.OrderAge: "age",
	wire.OrderDead: "dead",
}

// surveyMailboxes is `mailbox ls` with --sort or --trouble.
func surveyMailboxes(ctx context.Context, a *cli.App, o client.SurveyOptions, order string, troubles []string) error {
	if err := parse.OneOf(order, orders...); err != nil {
		return fail.Usage("--sort: %v", err)
	}
	if o.By = wire.Order(slices.Index(orders, order)); o.By != wire.OrderName && o.After != "" {
		return fail.Usage("--after works only when sorting by name: with --sort %s, raise --limit instead", order)
	}
	names := wire.KnownTroubles.Names()
	for _, name := range troubles {
		if err := parse.OneOf(name, append(names, "any")...); err != nil {
			return fail.Usage("--trouble: %v", err)
		}
		if bit := slices.Index(names, name); bit >= 0 {
			o.Troubles |= 1 << bit
		} else {
			o.Troubles = wire.KnownTroubles
		}
	}
	return a.With(ctx, func(ctx context.Context, c *client.Client) error {
		d, err := ops.SurveyMailboxes(ctx, c, o)
		if err != nil {
			return err
		}
		switch err := a.Out.Document(d); {
		case err != nil || a.Out.JSON:
			return err
		case d.Found == 0:
			a.Out.Say("no mailbox with messages matches")
		case d.Next != "":
			a.Out.Say("next page: --after %s", d.Next)
		case d.Found > uint64(o.Limit):
			a.Out.Say("the first %d of %s", o.Limit, human.Count(int64(d.Found)))
		}
		return nil
	})
}

const explainHelp = `Explains why the messages in a mailbox are not being delivered, why sends to it are
rejected, and what to do. It applies a sender's checks of the key record, the signed name,
the title and your pins, but it sends and receives nothing.

Only the owner is told of lost keys, and of security choices that the cluster contradicts.
With the send permission but not stat, you see only what stops your sends.`

func newExplain(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "explain NAME", Short: "Diagnose why messages are stuck or sends are rejected",
		Long: explainHelp, Args: cobra.ExactArgs(1),
		RunE: a.Run(func(ctx context.Context, c *client.Client, args []string) error {
			d, err := ops.ExplainMailbox(ctx, c, args[0])
			if err != nil {
				return fail.Needs(wire.ActionStat, args[0], c, err)
			}
			return a.Out.Document(d)
		}),
	}
}

// setHelp returns the help of "sealmq mailbox set".
func setHelp() string {
	var help strings.Builder
	help.WriteString("Changes the settings of a mailbox. The mailbox can stay in use.\n\n")
	for _, group := range schema.Groups {
		help.WriteString(group + ":\n")
		for _, s := range schema.InGroup(group) {
			heading := s.Name + "=" + s.DefaultText()
			for _, line := range append(human.Wrap(s.Description(), 68), "Values: "+s.RangeText()) {
				fmt.Fprintf(&help, "  %-19s %s\n", heading, line)
				heading = ""
			}
		}
		help.WriteString("\n")
	}
	return help.String() + setNotes
}

const setNotes = `Each key is shown with its default, which KEY=default restores. JSON and audit events have
life for ttl, and backoff-most for backoff-max. Input accepts those names too.

A change applies to later sends and receives. Stored messages keep their TTL, and lowering
a limit does not delete any message immediately. The exceptions are keep, keep-messages and
keep-bytes: lowering one of them deletes the retained messages that exceed it.

With --prolong, a longer TTL also applies to the waiting messages, up to the expiry time
that their senders have sealed. It needs no KEY=VALUE if the TTL was raised before.

With overflow=drop-oldest, the oldest messages are deleted unread until the new message
fits. This includes delayed messages and dead letters, but not leased messages. A rejected
send or an import never deletes messages.`

func newSet(a *cli.App) *cobra.Command {
	var prolong bool
	c := &cobra.Command{
		Use: "set NAME KEY=VALUE...", Short: "Change settings of a mailbox", Long: setHelp(),
		Args: func(cmd *cobra.Command, args []string) error {
			if prolong {
				return cobra.MinimumNArgs(1)(cmd, args)
			}
			return cobra.MinimumNArgs(2)(cmd, args)
		},
		Example: `  sealmq mailbox set orders ttl=7d max-messages=100000
  sealmq mailbox set orders ttl=14d --prolong
  sealmq mailbox set orders pause=receive`,
		RunE: func(cmd *cobra.Command, args []string) error {
			settings, err := parse.Settings(args[1:])
			if err != nil {
				return err
			}
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				return setMailbox(ctx, a, c, args[0], args[1:], settings, prolong)
			})
		},
	}
	c.Flags().BoolVar(&prolong, "prolong", false, "also give the waiting messages the TTL, if they then expire later")
	return c
}

func setMailbox(
	ctx context.Context, a *cli.App, c *client.Client, name string, texts []string, settings []client.Setting,
	prolong bool,
) error {
	request, cancel := a.Request(ctx)
	defer cancel()
	settings, err := ops.ResolveSettings(request, c, name, texts, settings)
	if err != nil {
		return fail.HintOn(client.CodePermissionDenied, err, "%s", ownersOnlyHint())
	}
	box, err := changeSettings(request, c, name, settings)
	if err != nil {
		return err
	}
	d := api.MailboxDetailsOf(box)
	if !prolong {
		d.Prolongation = ops.WarnOfBacklog(ctx, a.Env(), c, name, settings)
	} else if d.Prolongation, err = ops.ProlongBacklog(ctx, a.Env(), c, name); err != nil {
		return fail.Needs(wire.ActionManage, name, c, err)
	}
	if len(box.Settings) == 0 { // This principal may change the mailbox, and not look at it.
		return a.Out.Document(api.DoneOf("changed", name))
	}
	if err := a.Out.Document(d); err != nil {
		return err
	}
	ops.WarnOfSettings(a.Env(), box, settings)
	return nil
}

// changeSettings is [client.Client.SetMailbox] with hints in its errors. Without settings, it only shows the mailbox.
func changeSettings(ctx context.Context, c *client.Client, name string, all []client.Setting) (client.Mailbox, error) {
	if len(all) == 0 {
		box, err := c.ShowMailbox(ctx, name)
		if errors.Is(err, client.CodePermissionDenied) {
			return client.Mailbox{}, nil
		}
		return box, err
	}
	box, err := c.SetMailbox(ctx, name, all...)
	switch {
	case err == nil:
		return box, nil
	case slices.ContainsFunc(all, ownersOnly):
		return box, fail.HintOn(client.CodePermissionDenied, err, "%s", ownersOnlyHint())
	}
	return box, fail.Needs(wire.ActionManage, name, c, err)
}

// ownersOnly reports whether only the owner of a mailbox can set a value.
func ownersOnly(s client.Setting) bool {
	declared, _ := schema.ByNumber(uint8(s.Setting))
	return declared.OwnerOnly ||
		s.Setting == wire.SettingKeep || s.Setting == wire.SettingKeepMessages || s.Setting == wire.SettingKeepBytes ||
		s.Setting == wire.SettingLife && s.Value > uint64(envelope.UsualLife.Milliseconds())
}

func ownersOnlyHint() string {
	var names []string
	for _, s := range schema.Settings {
		if s.OwnerOnly {
			names = append(names, s.Name)
		}
	}
	slices.Sort(names)
	return "only the mailbox's owner can set " + strings.Join(names, ", ") + ", or a ttl above 14d, " +
		"and can enable or raise keep, keep-messages and keep-bytes"
}

func newReclaim(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "reclaim", Short: "Take over your mailboxes from a lost identity", Args: cobra.NoArgs,
		Long: `Makes your current identity the owner of all mailboxes that belong to its name but whose
keys were created by another identity with the same name. "sealmq id new --replace" also
does this. Your certificate must come from "sealmq id new --replace" or
"sealmq id sign --replace".

Use this command only if the old identity is permanently lost. The messages that are
waiting in the mailboxes become unreadable, and programs that still use the old identity
stop receiving messages. The cluster keeps the sealed keys of these messages. If the lost
key or credentials file turns up, run this command with --former-key to recover them.

The exception is a mailbox that still has a key from before "sealmq id rekey", for example
after a restore. In that case any certificate is accepted, and the waiting messages stay
readable if the former key is in the identity's directory or is given with --former-key.`,
		Example: "  sealmq --context billing.creds mailbox reclaim --yes",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !a.Yes {
				return fail.Usage(
					"without the former key, this makes the messages in the mailboxes unreadable: add --yes to confirm")
			}
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				names, err := c.ReclaimMailboxesWith(ctx, a.RekeyOptions())
				if err != nil {
					return err
				}
				return a.Out.Document(api.Reclaimed{Kind: "Reclaimed", Names: append([]string{}, names...)})
			})
		},
	}
	a.FormerKeyFlag(c)
	return c
}

func newDiscard(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "discard NAME", Short: "Delete messages whose keys are lost", Args: cobra.ExactArgs(1),
		Long: `Deletes the messages that are sealed to keys that you, the mailbox's owner, do not have
because an identity or a keyring was lost. "sealmq mailbox show" counts these messages. If
another host might still have the keys, copy them from there first. If the lost identity
may turn up, wait: "sealmq mailbox reclaim --former-key" then makes them readable again.`,
		RunE: a.Run(func(ctx context.Context, c *client.Client, args []string) error {
			n, err := c.Unreadable(ctx, args[0])
			if err != nil {
				return err
			}
			if n > 0 && !a.Yes {
				return fail.Usage("this permanently deletes messages from %s, %s in total: add --yes to confirm",
					args[0],
					human.Count(int64(n)))
			}
			removed, err := c.DiscardUnreadable(ctx, args[0])
			if err != nil && removed > 0 {
				a.Out.Say("removed before that: %d", removed)
			}
			if err != nil {
				return err
			}
			if left := int64(n) - int64(removed); left > 0 {
				a.Leave(fail.Unfinished(fmt.Sprintf("to delete all dead letters, also those that can be read: sealmq "+
					"dead discard %s --all. For unfinished uploads: sealmq upload ls %[1]s. For the others, run this "+
					"command again later", args[0]),
					"%s more are dead letters, delayed, leased, or pieces of large messages", human.Count(left)))
			}
			return a.Out.Document(api.Discarded{Kind: "Discarded", Mailbox: args[0], Messages: removed})
		}),
	}
}
