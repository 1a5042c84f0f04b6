package main

import (
	"context"
	"encoding/hex"
	"slices"
	"sync"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

func newMailbox(a *app) *cobra.Command {
	c := group("mailbox", "Create, show, change and delete mailboxes",
		newMailboxCreate(a), newMailboxSet(a), newMailboxList(a), newMailboxShow(a), newMailboxExplain(a),
		newMailboxRemove(a), newMailboxErase(a), newMailboxDiscard(a), newMailboxReclaim(a))
	c.Long = mailboxHelp
	return c
}

const mailboxHelp = `A mailbox is a queue with one owner, who receives from it. Others may send to it if a
grant allows them. The lists have these columns:

  READY     messages that wait to be received
  LEASED    messages that a receiver has, and has not acknowledged yet
  DELAYED   messages that are not due yet, or wait for a key
  DEAD      messages that failed too often, or whose seal is wrong: nobody gets them`

const mailboxCreateHelp = `Creates mailboxes that belong to you. This takes the right to manage their names, and
others need the right to send to them: see "sealmq grant".

A name has one or more parts with dots between them, such as team.orders. A part has
lower-case letters, digits, - and _.

With --ensure the command can run at every start: a mailbox of yours that is there
already is no error, and gets the settings that you name.

Only your identity can read the messages: keep a copy of its directory. Messages are
removed after 14 days, unless you set another life. See also: sealmq help limits`

func newMailboxCreate(a *app) *cobra.Command {
	var noKeys, signed, ensure bool
	var set []string
	c := &cobra.Command{
		Use: "create NAME...", Short: "Create mailboxes", Long: mailboxCreateHelp, Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, names []string) error {
			if signed && noKeys {
				return usage("--signed and --no-keys cannot be combined: the demand is published with the keys")
			}
			if ensure && noKeys {
				return usage("--ensure and --no-keys cannot be combined: it makes sure that others can send")
			}
			settings, err := parseSettings(set)
			if err != nil {
				return err
			}
			return a.with(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				if noKeys && len(set) == 0 {
					return a.createEmpty(ctx, c, names)
				} else if noKeys {
					return a.createEmptyWith(ctx, c, names, settings)
				}
				spec := client.MailboxSpec{Settings: settings, MustBeNew: !ensure}
				if signed {
					spec.Policy = envelope.PolicySigned
				}
				return a.createWithKeys(ctx, c, names, spec)
			})
		},
	}
	c.Flags().StringArrayVar(&set, "set", nil, "give them a setting, `KEY=VALUE`: see sealmq help mailbox set")
	c.Flags().BoolVar(&ensure, "ensure", false, "create only those that are missing, and give all the settings")
	c.Flags().BoolVar(&signed, "signed", false, "make senders sign each message, so that your own keys can forge none")
	c.Flags().BoolVar(&noKeys, "no-keys", false, "create no keys: nobody can send until the owner has received once")
	return c
}

// createWithKeys creates mailboxes that are all like spec. If one fails, it still creates the others.
func (a *app) createWithKeys(ctx context.Context, c *client.Client, names []string, spec client.MailboxSpec) error {
	var specs []client.MailboxSpec
	for _, spec.Name = range names {
		specs = append(specs, spec)
	}
	results, _ := c.EnsureMailboxes(ctx, specs...) // each result has its error
	boxes := showEnsured(ctx, c, results)
	d := createdDoc{mailboxListDoc{Kind: "MailboxList"}}
	var all tally
	for i, r := range results {
		item := mailboxOf("", boxes[i])
		switch {
		case r.Err != nil && len(names) == 1:
			return needs(wire.ActionManage, r.Name, c, r.Err)
		case r.Err != nil:
			item = mailboxDoc{Name: r.Name, Code: codeOf(r.Err)}
		case r.Created:
			a.sayKeys(boxes[i], spec.Settings)
		case r.Changed:
			item.Existed = "changed"
		default:
			item.Existed = "unchanged"
		}
		all.note(r.Name, r.Err)
		d.Items = append(d.Items, item)
	}
	if len(names) == 1 && spec.MustBeNew {
		return a.out.document(mailboxOf("Mailbox", boxes[0]))
	}
	if err := a.out.document(d); err != nil {
		return err
	}
	return all.err()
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

// createEmptyWith creates mailboxes with settings and without keys, one after the other.
func (a *app) createEmptyWith(ctx context.Context, c *client.Client, names []string, settings []client.Setting) error {
	d := createdDoc{mailboxListDoc{Kind: "MailboxList", Items: []mailboxDoc{}}}
	var all tally
	for _, name := range names {
		box, err := c.CreateMailbox(ctx, name, client.NoKeys(), client.With(settings...))
		item := mailboxDoc{Name: name}
		if err == nil {
			item = mailboxOf("", box)
		} else {
			item.Code = codeOf(err)
		}
		all.note(name, err)
		d.Items = append(d.Items, item)
	}
	if err := a.out.document(d); err != nil {
		return err
	}
	return all.err()
}

// sayKeys says that a new mailbox has its keys on this host alone, unless that was asked for.
func (a *app) sayKeys(box client.Mailbox, asked []client.Setting) {
	unset := client.Setting{Setting: wire.SettingKeys, Value: wire.KeysUnset}
	said := func(s client.Setting) bool { return s.Setting == wire.SettingKeys }
	if slices.Contains(box.Settings, unset) && !slices.ContainsFunc(asked, said) {
		a.out.say("the private keys of %s are on this host alone. When all nodes run: sealmq mailbox set %[1]s "+
			"keys=cluster", box.Name)
	}
}

// createEmpty creates many mailboxes at once, without keys.
func (a *app) createEmpty(ctx context.Context, c *client.Client, names []string) error {
	d := createdDoc{mailboxListDoc{Kind: "MailboxList", Items: []mailboxDoc{}}}
	var all tally
	results, err := c.CreateMailboxes(ctx, names)
	if err != nil {
		return err
	}
	for _, r := range results {
		item := mailboxDoc{Name: r.Name}
		if r.Err == nil {
			item.ID, item.Group = hex.EncodeToString(r.ID[:]), r.Group
		} else {
			item.Code = codeOf(r.Err)
		}
		all.note(r.Name, r.Err)
		d.Items = append(d.Items, item)
	}
	if err := a.out.document(d); err != nil {
		return err
	}
	return all.err()
}

func newMailboxList(a *app) *cobra.Command {
	var prefix, after, order string
	var troubles []string
	var limit int
	c := &cobra.Command{
		Use: "ls", Short: "List mailboxes", Long: mailboxListHelp, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if limit < 1 || limit > wire.PageItems {
				return usage("--limit %d: must be from 1 to %d; use --after for the next page", limit, wire.PageItems)
			}
			if order != "name" || len(troubles) > 0 {
				o := client.SurveyOptions{Prefix: prefix, After: after, Limit: limit}
				return a.surveyMailboxes(cmd.Context(), o, order, troubles)
			}
			return a.with(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				boxes, more, err := pageOf(c.Mailboxes(ctx, client.MailboxFilter{Prefix: prefix, After: after}), limit)
				if err != nil {
					return err
				}
				d := mailboxListDoc{Kind: "MailboxList", Items: []mailboxDoc{}}
				if more {
					d.Next = boxes[limit-1].Name
				}
				for _, box := range boxes {
					d.Items = append(d.Items, mailboxOf("", box))
				}
				if err := a.out.document(d); err != nil {
					return err
				}
				if more && !a.out.json {
					a.out.say("next page: --after %s", d.Next)
				}
				return nil
			})
		},
	}
	c.Flags().StringVar(&prefix, "prefix", "", "only names that begin with `TEXT`")
	c.Flags().StringVar(&after, "after", "", "start after `NAME`, the last one of the page before")
	c.Flags().IntVar(&limit, "limit", 100, "length of a page, 1024 at most")
	c.Flags().StringVar(&order, "sort", "name", "`ORDER`: name, or the greatest first of ready, bytes, age or dead")
	c.Flags().StringSliceVar(&troubles, "trouble", nil, "only mailboxes with this `TROUBLE`, or with any")
	return c
}

func newMailboxShow(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "show NAME", Short: "Show a mailbox", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.with(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				box, err := c.ShowMailbox(ctx, args[0])
				if err != nil {
					return needs(wire.ActionStat, args[0], c, err)
				}
				d := shownOf(box)
				d.Unreadable, _ = c.Unreadable(ctx, args[0]) // only its owner can tell
				d.LifeUnsigned, _ = c.LifeUnsigned(ctx, args[0])
				if until, away, err := c.KeysUntil(ctx, args[0]); err == nil && away {
					d.KeysUntil = stamp(until)
				}
				return a.out.document(d)
			})
		},
	}
}

func newMailboxRemove(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "rm NAME", Short: "Delete a mailbox and every message in it", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !a.yes {
				return usage("this deletes %s and every message in it: add --yes to confirm", args[0])
			}
			return a.with(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				if err := c.DeleteMailbox(ctx, args[0]); err != nil {
					return needs(wire.ActionManage, args[0], c, err)
				}
				return a.out.document(doneDoc{Kind: "Done", What: "deleted", Name: args[0]})
			})
		},
	}
}

// shownOf is a mailbox with its settings, which people see only if they ask for one mailbox.
func shownOf(m client.Mailbox) shownDoc {
	return shownDoc{
		mailboxDoc: mailboxOf("Mailbox", m), DiskBytes: m.DiskBytes, UploadBytes: m.UploadBytes, settings: m.Settings,
	}
}

func mailboxOf(kind string, m client.Mailbox) mailboxDoc {
	var settings map[string]string
	for _, s := range m.Settings {
		if settings == nil {
			settings = map[string]string{}
		}
		settings[s.Setting.String()] = s.Text()
	}
	return mailboxDoc{
		Kind: kind, Name: m.Name, ID: hex.EncodeToString(m.ID[:]), Owner: m.Owner, Group: m.Group,
		Ready: m.Ready, Leased: m.Leased, Bytes: m.Bytes, OldestAt: stamp(m.Oldest), Delayed: m.Parked, Dead: m.Dead,
		Expired: m.Expired, Dropped: m.Dropped, Settings: settings,
	}
}
