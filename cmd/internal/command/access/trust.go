package access

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/manage/provision"
)

const trustHelp = `You send to and receive from only the keys that the organisation has signed: see
"sealmq org". Such a key is also pinned when you first send to its service or acknowledge
one of its messages, so that no node can bring back an earlier one. Another key is then
refused, unless the pinned key or the organisation has signed it since.

These commands add your own decisions, which are stricter than a signature. Pins are
stored in your identity's directory, or in FILE.state beside a credentials file.`

const trustAddHelp = `Pins the key of a service, which must also be signed. KEY is 64 hexadecimal digits. To
print it, run "sealmq id show --key" on a host of that service.

No organisation can move such a pin. A replaced identity needs "sealmq trust accept".`

const trustAcceptHelp = `Pins a key that was refused, if it matches FINGERPRINT. To print the fingerprint, run
"sealmq id show" on a host of that service. If NAME is a mailbox, the command accepts
the mailbox's new owner.

Without FINGERPRINT, the refused key is accepted unverified, if there is only one.

Stored messages of the service's other keys then need "sealmq trust allow-earlier".`

const trustAllowHelp = `After "sealmq trust block" or "sealmq trust accept", the stored messages of a service's
old key are refused, because a thief may have sent them. This command consents to opening
those that were stored before the acceptance, or else before now. They are marked as
"former". The error of a refused message has the KEY.

If the key was stolen, pass a time before the theft with --before. The next block or
acceptance ends the consent.`

const trustSetHelp = `Sets whether an identity trusts services whose keys it has not pinned yet:

  mode=pins    accept every signed service, and pin its key (default)
  mode=known   refuse senders and mailbox owners whose keys are not pinned yet

The mode applies to all programs that use the identity's directory.`

// refusedComeAgain says what becomes of messages that were refused for the name of their sender.
const refusedComeAgain = "refused messages are redelivered with a backoff that grows from a minute to 12 hours; " +
	"after five days, look for them with: sealmq dead ls MAILBOX"

type trustCommand struct {
	*cli.App
	pins      *client.Pins
	principal string
	before    *string // nil without the flag
}

// NewTrustCommand returns the command "sealmq trust".
func NewTrustCommand(a *cli.App) *cobra.Command {
	t := &trustCommand{App: a}
	add := t.verb("add NAME KEY", "Accept only this key for a name", trustAddHelp, cobra.ExactArgs(2), t.add)
	add.Flags().StringVar(&t.principal, "principal", "", "`NAME` in the service's certificate, if different; * for any")
	allow := t.verb("allow-earlier NAME KEY", "Open the stored messages of a key that you have distrusted",
		trustAllowHelp, cobra.ExactArgs(2), t.allowEarlier)
	allow.Flags().Func("before", "open only the messages that were stored before this `TIME`", func(text string) error {
		t.before = &text
		return nil
	})
	return cli.Group("trust", "Show and accept the keys of other services", trustHelp,
		t.verb("ls", "List the trusted keys", "", cobra.NoArgs, t.list),
		t.verb("show NAME", "Show the trusted key of a service, and a new one that was refused", "",
			cobra.ExactArgs(1), t.show),
		add, allow, newTrustOrg(a), newTrustUnsigned(a),
		t.verb("accept NAME [FINGERPRINT]", "Trust the new key of a service", trustAcceptHelp,
			cobra.RangeArgs(1, 2), t.accept),
		t.verb("block NAME", "Distrust all keys of a service until you accept one", "", cobra.ExactArgs(1), t.block),
		t.verb("rm NAME", "Remove the pin of a service or mailbox; the next contact pins a key again", "",
			cobra.ExactArgs(1), t.remove),
		t.verb("set KEY=VALUE",
			"Set whether only pinned services are trusted", trustSetHelp, cobra.ExactArgs(1), t.set))
}

func (t *trustCommand) verb(use, short, long string, n cobra.PositionalArgs, run func([]string) error) *cobra.Command {
	c := &cobra.Command{Use: use, Short: short, Long: long, Args: n}
	runIn := func(cmd *cobra.Command, dir string, args []string) (err error) {
		ctx, cancel := t.Request(cmd.Context())
		defer cancel()
		t.pins, err = t.openPins(ctx, dir)
		if errors.As(err, new(*client.Error)) {
			return err
		} else if err != nil {
			return &fail.Error{Exit: fail.ExitUsage, Code: "config", Message: err.Error(), Err: err}
		}
		if err = run(args); errors.Is(err, client.ErrNotPinned) {
			return fail.NotFound("sealmq trust ls lists the known services", "%q is not pinned yet", args[0])
		}
		return err
	}
	c.RunE = func(cmd *cobra.Command, args []string) error {
		return withTrustFiles(t.App, true, func(dir string) error { return runIn(cmd, dir, args) })
	}
	return c
}

// openPins opens the pins in a directory. If they are those of credentials, it adds those of their state directory.
func (t *trustCommand) openPins(ctx context.Context, dir string) (*client.Pins, error) {
	pins, err := client.OpenPinsContext(ctx, filepath.Join(dir, provision.PinsFile))
	path := t.CredentialsFile()
	if err != nil || path == "" || !credentials.HasState(path) {
		return pins, err
	}
	host, err := client.OpenPinsContext(ctx, filepath.Join(credentials.StateDir(path), provision.PinsFile))
	if err != nil {
		return nil, err
	}
	return client.CombinePins(pins, host)
}

func (t *trustCommand) list([]string) error {
	all, err := t.pins.List()
	if err != nil {
		return err
	}
	d := api.PinList{Kind: "PinList", Items: []api.Pin{}}
	if d.KnownOnly, err = t.pins.KnownOnly(); err != nil {
		return err
	}
	for _, p := range all {
		d.Items = append(d.Items, api.PinOf("", p))
	}
	return t.Out.Document(d)
}

func (t *trustCommand) print(pin client.Pin, err error) error {
	if err != nil {
		return err
	}
	return t.Out.Document(api.PinOf("Pin", pin))
}

func (t *trustCommand) show(args []string) error {
	pin, found, err := t.pins.Lookup(args[0])
	if err == nil && !found {
		err = client.ErrNotPinned
	}
	return t.print(pin, err)
}

func (t *trustCommand) add(args []string) error {
	key, err := parseIdentityKey(args[1])
	if err != nil {
		return err
	}
	principal := cmp.Or(t.principal, args[0])
	if principal == "*" {
		principal = ""
	}
	return t.print(t.pins.Add(args[0], key, principal))
}

func parseIdentityKey(text string) (key [32]byte, err error) {
	b, err := hex.DecodeString(strings.TrimSpace(text))
	if err != nil || len(b) != len(key) {
		return key,
			fail.Usage("a key must be 64 hexadecimal digits, not a fingerprint. Print it with: sealmq id show --key")
	}
	return [32]byte(b), nil
}

func (t *trustCommand) accept(args []string) error {
	name, fingerprint := args[0], strings.TrimSpace(strings.Join(args[1:], ""))
	if len(args) == 2 && fingerprint == "" {
		return fail.Usage("FINGERPRINT is empty: any key would be accepted")
	}
	old, _, err := t.pins.Lookup(name)
	if err != nil {
		return err
	}
	pin, err := t.pins.AcceptKey(name, fingerprint)
	switch {
	case err != nil && old.Fingerprint() == "":
		return fail.NotFound("pin its key in place of any other with sealmq trust add and repeat this command, or "+
			"remove the entry: sealmq trust rm NAME",
			"%q is blocked, and has no key to accept", name)
	case errors.Is(err, client.ErrWhichKey):
		return fail.Usage("missing FINGERPRINT: %q is blocked or has presented several keys. Ask its owner for the "+
			"correct fingerprint",
			name)
	case errors.Is(err, client.ErrNotOffered) && fingerprint != "":
		return fail.NotFound("compare the fingerprint with: sealmq trust show NAME. If the service has not presented "+
			"the key yet, pin it in place of any other: sealmq trust add NAME KEY",
			"no key with this fingerprint was refused for %q: nothing was accepted", name)
	case errors.Is(err, client.ErrNotOffered):
		return fail.NotFound("sealmq trust ls lists the known services", "there is no new key of %q to accept", name)
	case err != nil:
		return err
	}
	t.Out.Say(refusedComeAgain)
	if old.Name == pin.Name && old.Key != pin.Key {
		t.Out.Say("stored messages of the old key are refused. If it was not stolen, open them with: "+
			"sealmq trust allow-earlier %s %x", name, old.Key)
	}
	if pin.Name == name {
		return t.print(pin, nil)
	}
	if pin.Name != "" {
		t.Out.Say("the mailbox now belongs to %s, with the key %s", pin.Name, pin.Fingerprint())
	}
	return t.Out.Document(api.DoneOf("accepted", name))
}

func (t *trustCommand) allowEarlier(args []string) error {
	key, err := parseIdentityKey(args[1])
	if err != nil {
		return err
	}
	var before time.Time
	if t.before != nil {
		if before, _, err = parse.Time(*t.before); err != nil {
			return fail.Usage("--before: %v", err)
		}
	}
	until, err := t.pins.AllowEarlier(args[0], key, before)
	if err != nil {
		return err
	}
	t.Out.Say("messages of this key open if they were stored by %s", api.Time(until))
	t.Out.Say(refusedComeAgain)
	return t.Out.Document(api.DoneOf("allowed", args[0]))
}

func (t *trustCommand) block(args []string) error {
	pin, err := t.pins.Block(args[0])
	if err == nil && pin.Fingerprint() == "" {
		t.Out.Say("%q has no pinned key, so check its spelling. To remove this block, use sealmq trust rm", pin.Name)
	}
	return t.print(pin, err)
}

func (t *trustCommand) remove(args []string) error {
	if err := t.pins.Remove(args[0]); err != nil {
		return err
	}
	return t.Out.Document(api.DoneOf("removed", args[0]))
}

func (t *trustCommand) set(args []string) error {
	if args[0] != "mode=pins" && args[0] != "mode=known" {
		return fail.Usage("%q is neither mode=pins nor mode=known", args[0])
	}
	if err := t.pins.SetKnownOnly(args[0] == "mode=known"); err != nil {
		return err
	}
	return t.list(nil)
}
