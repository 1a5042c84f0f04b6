package cli

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/nodes"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/manage/provision"
	"github.com/sealmq/sealmq/wire"
)

// Group returns a command that only contains subcommands.
func Group(use, short, long string, commands ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{Use: use, Short: short, Long: long, Args: OnlyCommands}
	c.RunE = func(cmd *cobra.Command, _ []string) error {
		var names []string
		for _, sub := range cmd.Commands() {
			names = append(names, sub.Name())
		}
		return fail.Usage("missing command: %s %s", cmd.CommandPath(), strings.Join(names, "|"))
	}
	c.AddCommand(commands...)
	return c
}

// synonyms are what other programs call our commands.
var synonyms = map[string][]string{
	"send":    {"publish", "pub", "produce", "put", "push"},
	"recv":    {"receive", "consume", "subscribe", "sub", "get", "pull"},
	"mailbox": {"queue", "topic", "stream"},
	"id":      {"identity", "user"},
	"ls":      {"list"},
	"rm":      {"remove", "delete", "del", "revoke"},
	"discard": {"rm", "remove"},
	"cancel":  {"rm", "remove"},
	"requeue": {"redrive"},
	"show":    {"info", "describe", "get"},
	"create":  {"new", "add"},
	"new":     {"create", "add"},
	"add":     {"create", "new"},
}

// OnlyCommands refuses arguments where a command is expected, and suggests what may have been meant.
func OnlyCommands(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	var names, near []string
	for _, sub := range cmd.Commands() {
		if !sub.Hidden {
			names = append(names, sub.Name())
		}
		if slices.Contains(synonyms[sub.Name()], args[0]) {
			near = append(near, sub.Name())
		}
	}
	if near == nil {
		near = fail.Nearest(args[0], names)
	}
	return fmt.Errorf("unknown command %q for %q%s", args[0], cmd.CommandPath(), fail.DidYouMean(near))
}

// acceptedValues describes the values of pflag's types, whose own errors are those of Go's parsers.
var acceptedValues = map[string]string{
	"bool":     "true or false",
	"duration": "a number with the unit ms, s, m, h or d, such as 30s or 12h",
	"float":    "a number such as 10 or 0.5",
	"int":      "a whole number without a unit",
	"intSlice": "whole numbers with commas between them",
	"uint":     "a whole number that is not negative",
}

// SuggestFlag adds suggestions to the error for an unknown flag. If the flag follows a mistyped command, it reports the
// command instead. For an invalid value, it says what the flag accepts.
func SuggestFlag(cmd *cobra.Command, err error) error {
	if bad, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		name, value := bad.GetFlag().Name, bad.GetValue()
		if errors.Is(err, strconv.ErrRange) {
			return fmt.Errorf("--%s %q: the number is out of range", name, value)
		}
		if accepted, ok := acceptedValues[strings.TrimRight(bad.GetFlag().Value.Type(), "0123456789")]; ok {
			return fmt.Errorf("--%s %q: use %s", name, value, accepted)
		}
	}
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok {
		return err
	}
	if args := cmd.Flags().Args(); cmd.HasSubCommands() && len(args) > 0 {
		return OnlyCommands(cmd, args)
	}
	var names []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	})
	near := fail.Nearest(unknown.GetSpecifiedName(), names)
	if oneDash := unknown.GetSpecifiedShortnames(); slices.Contains(names, oneDash) {
		near = []string{oneDash}
	}
	for i := range near {
		near[i] = "--" + near[i]
	}
	return fmt.Errorf("%w%s", err, fail.DidYouMean(near))
}

// SuggestName adds similar names to the problem of a command whose first argument may be mistyped. It also handles
// permission errors, because nodes do not reveal whether a mailbox exists to a caller without permission. With JSON
// output it adds nothing, so that programs do not wait for the lookup.
func (a *App) SuggestName(cmd *cobra.Command, p fail.Problem) fail.Problem {
	typed := cmd.Flags().Arg(0)
	invalid := p.Code == "bad_request" && strings.HasSuffix(p.Message, wire.ErrName.Error()) &&
		wire.CheckName(typed) != nil
	if a.Out.JSON || typed == "" || !invalid && p.Code != "not_found" && p.Code != "permission_denied" {
		return p
	}
	if invalid {
		p.Message += fmt.Sprintf(": %q", typed)
	}
	var known []string
	switch kind := argumentAt(cmd, 0); {
	case strings.HasPrefix(kind, "MAILBOX") && !strings.ContainsAny(typed, "*>"):
		known = a.mailboxNames(cmd, "", typed[:len(typed)/2], typed) // there may be more than a page of them
	case (kind == "IDENTITY" || kind == "SUBJECT") && p.Code == "not_found" && !strings.ContainsAny(typed, "*>"):
		known, _ = a.Complete(cmd, kind, "")
	}
	p.Message += fail.DidYouMean(fail.Nearest(typed, known))
	return p
}

// LimitFlag adds --limit to a command that lists one page, and validates the flag before the command runs.
func LimitFlag(c *cobra.Command, limit *int) {
	c.Flags().IntVar(limit, "limit", 100, "maximum number of results per page, up to 1024")
	c.PreRunE = func(*cobra.Command, []string) error {
		if *limit < 1 || *limit > wire.PageItems {
			return fail.Usage("--limit %d: must be from 1 to %d; use --after for the next page", *limit, wire.PageItems)
		}
		return nil
	}
}

// TreeFlags are the flags that set the directory and the nodes of a new cluster.
type TreeFlags struct {
	local.Options
	members []string
}

// Add adds the flags to a command.
func (o *TreeFlags) Add(c *cobra.Command) {
	c.Flags().StringVar(&o.Dir, "out", "", "`DIR` to create")
	c.Flags().IntVar(&o.Nodes, "nodes", 3, "number of nodes, all on this machine")
	c.Flags().IntVar(&o.Port, "port", local.BasePort,
		"client port of the first node, +10 for each further node; 0 picks free ports")
	c.Flags().StringArrayVar(&o.members, "member", nil,
		"`NAME=HOST:PORT` of a node on its own host; repeat it for each node")
	c.Flags().BoolVar(&o.OperatorListener, "operator-listener", true,
		"serve metrics and health probes, two ports above each node's client port")
}

// Check validates the flags and completes the options.
func (o *TreeFlags) Check(cmd *cobra.Command) (err error) {
	if o.Dir == "" {
		return fail.Usage("missing --out DIR: where to create the cluster")
	}
	if len(o.members) > 0 && (cmd.Flags().Changed("nodes") || cmd.Flags().Changed("port")) {
		return fail.Usage("--member cannot be combined with --nodes or --port")
	}
	o.Version = api.BuildVersion().Version
	o.Members, err = nodes.ParseMembers(o.members)
	return err
}

// FewGroups returns the usage error for a number of groups below one.
func FewGroups(groups int) error {
	return fail.Usage("--groups %d: must be from 1 to %d", groups, broker.MaxGroups)
}

// completeWithin is how long a shell waits for names, unless --timeout says otherwise.
const completeWithin = 2 * time.Second

// flagKinds say what the values of flags are, in the words of argumentAt.
var flagKinds = map[string]string{
	"as": "IDENTITY", "by": "SUBJECT", "subject": "SUBJECT", "owner": "SUBJECT", "mailbox": "MAILBOX",
	"output": "FORMAT", "set": "SETTING", "reply-to": "MAILBOX", "receipt-to": "MAILBOX",
}

// CompleteNames registers shell completion for a command and its subcommands. File names are offered only for arguments
// that are files.
func (a *App) CompleteNames(c *cobra.Command) {
	register := func(f *pflag.Flag) {
		if kind := flagKinds[f.Name]; kind != "" {
			c.RegisterFlagCompletionFunc(f.Name,
				func(cmd *cobra.Command, _ []string, begun string) ([]string, cobra.ShellCompDirective) {
					return a.Complete(cmd, kind, begun)
				})
		}
	}
	c.Flags().VisitAll(register)
	c.PersistentFlags().VisitAll(register)
	if (!c.HasSubCommands() || c.Use != c.Name()) && c.ValidArgsFunction == nil && c.ValidArgs == nil {
		c.ValidArgsFunction = func(_ *cobra.Command, args []string, begun string) ([]string, cobra.ShellCompDirective) {
			return a.Complete(c, argumentAt(c, len(args)), begun)
		}
	}
	for _, sub := range c.Commands() {
		a.CompleteNames(sub)
	}
}

// argumentAt returns what an argument of a command is, by its line of usage. It is "" if there is no such argument, or
// if that is a new name.
func argumentAt(c *cobra.Command, i int) string {
	use, _, _ := strings.Cut(strings.NewReplacer("[", "", "]", "", " ...", "...").Replace(c.Use), " --")
	args := strings.Fields(use)[1:]
	if i >= len(args) && !strings.HasSuffix(use, "...") {
		return ""
	}
	kind, _, _ := strings.Cut(strings.TrimSuffix(args[min(i, len(args)-1)], "..."), ",")
	switch thing := c.Parent().Name(); {
	case kind == "KEY=VALUE" && thing == "mailbox":
		return "SETTING"
	case kind != "NAME":
		return kind
	case c.Name() == "create" || c.Name() == "new" || thing == "erasure":
		return ""
	case thing == "mailbox":
		return "MAILBOX"
	case thing == "id":
		return "IDENTITY"
	}
	return "SUBJECT"
}

// Complete returns the shell completions of begun, for a kind of argument as usage lines spell it, such as MAILBOX.
func (a *App) Complete(cmd *cobra.Command, kind, begun string) ([]string, cobra.ShellCompDirective) {
	var names []string
	then := cobra.ShellCompDirectiveNoFileComp
	switch kind {
	case "FILE", "DIR", "A", "B":
		then = cobra.ShellCompDirectiveDefault
	case "NAME|FILE":
		names, then = a.identityNames(), cobra.ShellCompDirectiveDefault
	case "MAILBOX", "RESOURCE":
		listed := 0
		if cmd.Name() == "send" {
			listed = strings.LastIndex(begun, ",") + 1
		}
		for _, name := range a.mailboxNames(cmd, begun[listed:]) {
			names = append(names, begun[:listed]+name)
		}
	case "IDENTITY":
		names = a.identityNames()
	case "SUBJECT":
		pins, _ := a.knownPins().List()
		names = a.identityNames()
		for _, pin := range pins {
			names = append(names, pin.Name)
		}
	case "ACTION":
		for _, action := range wire.AllActions.Names() {
			names = append(names, begun[:strings.LastIndex(begun, ",")+1]+action)
		}
	case "SETTING":
		for _, s := range schema.Settings {
			names = append(names, s.Name+"=")
		}
		then |= cobra.ShellCompDirectiveNoSpace
	case "NODE":
		if c, err := a.LoadContext(); err == nil {
			names = slices.Collect(maps.Keys(c.Nodes))
		}
	case "FORMAT":
		names = []string{"table", "json"}
	}
	// Partners choose their own names, and some shells expand what they are offered.
	names = slices.DeleteFunc(names, func(name string) bool {
		return !strings.HasPrefix(name, begun) ||
			strings.Trim(strings.ToLower(name), "abcdefghijklmnopqrstuvwxyz0123456789-_.,=") != ""
	})
	slices.Sort(names)
	return slices.Compact(names), then
}

// identityNames returns the identities on this machine.
func (a *App) identityNames() (names []string) {
	if c, err := a.LoadContext(); err == nil && !c.HasCredentials() {
		entries, _ := durable.ReadDir(filepath.Dir(c.IdentityDir("")))
		for _, e := range entries {
			if !e.Type().IsRegular() && e.Name()[0] != '.' {
				names = append(names, e.Name())
			}
		}
	}
	return names
}

// knownPins returns the pins of the identity, and empty ones if they cannot be read.
func (a *App) knownPins() *client.Pins {
	if dir, err := a.IdentityDir(); err == nil {
		if pins, err := client.OpenPins(filepath.Join(dir, provision.PinsFile)); err == nil {
			return pins
		}
	}
	return client.NewPins()
}

// mailboxNames returns a page of the cluster's mailboxes for each prefix, and those that the identity has used: a
// sender may have no right to list them. It reports no error, and never asks for a passphrase.
func (a *App) mailboxNames(cmd *cobra.Command, prefixes ...string) []string {
	path, err := a.ContextFile()
	if err != nil {
		return nil
	}
	if !cmd.Flags().Changed("timeout") {
		a.Timeout = completeWithin
	}
	ctx, cancel := a.Request(context.Background())
	defer cancel()
	names, _ := a.knownPins().Mailboxes()
	o := client.FromContext(path).As(a.As)
	o.GiveUpRefused = time.Millisecond
	if c, err := client.Connect(ctx, o); err == nil {
		defer c.Close()
		for _, prefix := range prefixes {
			found, _, _ := ops.Page(c.Mailboxes(ctx, client.MailboxFilter{Prefix: prefix}), wire.PageItems)
			for _, m := range found {
				names = append(names, m.Name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// AfterUsage returns the help of the flag --after for a list of numbered items, such as messages.
func AfterUsage(item string) string {
	return "start after this " + item + " `NUMBER`, the last one of the previous page;\n" +
		`JSON output has it in the field "next", which is 0 on the last page`
}
