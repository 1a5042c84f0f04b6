package message

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/wire"
)

const replayHelp = `Reads a mailbox that you own like a log: every message that it still has, acknowledged or
not, in the order in which they were stored. Nothing is leased or changed, so any number
of readers can replay a mailbox. A mailbox retains acknowledged messages only if its keep
setting says so: sealmq mailbox set MAILBOX keep=7d

--from takes a cursor, a message number, a local date or time, or a duration such as 2h,
which means that long ago. Without it, replay starts with the oldest message. The cluster
does not remember positions. When replay ends, it prints the position at which to continue
to standard error, as a cursor and as a number. With -o json, each message has them as
"cursor" and "next". Prefer the cursor: it names its mailbox, so a mailbox that was created
again or imported refuses it.

When a replay with --from or --follow gets to a place where the cluster has removed
messages, it fails with position_gone and names the next message that is left. --strict
also fails where messages were deleted on purpose, and without --from it requires every
message that the mailbox has ever had. A start in the future is an error too.

The output is that of "sealmq recv": bodies on standard output, and a line about each
message on standard error. A message that cannot be opened is reported and passed over,
and the command then ends with that error. If the identity is rekeyed, or a new key is only
on another host, replay stops before the message instead.`

const replayExample = `  sealmq replay events --from 1200 --delimiter '\n'
  sealmq replay events --from 2h --follow -o json
  sealmq replay inbox --from "2027-01-31 18:00" --out copies/`

// NewReplayCommand returns the command "sealmq replay".
func NewReplayCommand(a *cli.App) *cobra.Command {
	r := &replay{App: a}
	c := &cobra.Command{
		Use: "replay MAILBOX", Short: "Read messages again, like a log", Long: replayHelp, Example: replayExample,
		Args: cobra.ExactArgs(1),
	}
	var from string
	f := c.Flags()
	f.StringVar(&from, "from", "", "start at this `CURSOR|SEQ|TIME` (default: the oldest message)")
	f.BoolVar(&r.options.Follow, "follow", false, "wait for new messages until interrupted or until --max is reached")
	f.BoolVar(&r.options.Strict, "strict", false, "fail at every gap, even that of a cancelled or purged message")
	f.IntVar(&r.max, "max", 0, "stop after `N` messages (default: no limit)")
	f.StringVar(&r.outDir, "out", "", "write each body to a file named SEQ-ID in `DIR`")
	f.Var(&r.bodies.delimiter, "delimiter",
		"append `TEXT`, such as '\\n' or '\\0', to each body that does not end with it")
	c.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case f.Changed("max") && r.max < 1:
			return fail.Usage("--max must be above zero")
		case r.bodies.delimiter != nil && (a.Out.JSON || r.outDir != ""):
			return fail.Usage("--delimiter cannot be combined with -o json or --out, which separate the messages")
		case f.Changed("from"):
			if err := r.setStart(from); err != nil {
				return err
			}
		}
		return r.run(cmd.Context(), args[0])
	}
	return c
}

type replay struct {
	*cli.App
	options client.ReplayOptions
	max     int
	outDir  string
	bodies  bodies

	count    int
	cursor   client.Cursor // after the message that is being written
	byCursor bool          // --from is a cursor
	unopened error         // of the first message that was passed over
}

// setStart reads the value of --from.
func (r *replay) setStart(text string) error {
	r.byCursor = strings.Contains(text, "@")
	if cursor, err := client.ParseCursor(text); err == nil {
		r.cursor = cursor
		return nil
	} else if r.byCursor {
		return fail.Usage("--from %q is not a cursor such as 1200@0123456789abcdef", text)
	}
	at, err := parse.Since(text)
	if err != nil {
		return fail.Usage("--from takes a message number, a duration like 2h, a date, or a time: %v", err)
	}
	r.options.Since = at
	return nil
}

func (r *replay) run(ctx context.Context, mailbox string) error {
	r.bodies.out, r.bodies.several = r.Out, r.max != 1
	if r.outDir != "" {
		if err := os.MkdirAll(r.outDir, 0o777); err != nil {
			return fail.Usage("--out %s: cannot create the directory: %s", r.outDir, fail.FileReason(err))
		}
	}
	r.OnEvent = func(e client.Event) {
		if e.Kind == client.EventOutage {
			r.Out.Say("waiting for the cluster: %v", e.Err)
		}
	}
	return r.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		next, err := r.replay(ctx, c, mailbox)
		if gone, ok := errors.AsType[*client.PositionGoneError](err); ok {
			next.Seq = gone.Oldest
			return fail.Advise(err, "to accept the loss and go on: sealmq replay %s --from %v", mailbox, r.asFrom(next))
		}
		if next.Seq != 0 && !errors.Is(err, client.CodePreconditionFailed) {
			if next != r.asFrom(next) {
				r.Out.Say("cursor: %v", next)
			}
			r.Out.Say("to continue: --from %v", r.asFrom(next))
		}
		if err != nil {
			return fail.Needs(wire.ActionPeek|wire.ActionStat, mailbox, c, err)
		}
		return r.unopened
	})
}

// asFrom returns a position as a bare number, unless the user has given a cursor.
func (r *replay) asFrom(position client.Cursor) client.Cursor {
	if r.byCursor {
		return position
	}
	return client.Cursor{Seq: position.Seq}
}

// replay writes the messages, and returns the position at which to continue.
func (r *replay) replay(ctx context.Context, c *client.Client, mailbox string) (client.Cursor, error) {
	request, cancel := r.Request(ctx)
	defer cancel()
	info, err := c.ShowMailbox(request, mailbox)
	if err != nil {
		return client.Cursor{}, err
	}
	keeps := func(s client.Setting) bool { return s.Setting == wire.SettingKeep && s.Value > 0 }
	if !slices.ContainsFunc(info.Settings, keeps) && !r.Out.JSON {
		r.Out.Say("%s does not keep acknowledged messages: see sealmq mailbox set --help", mailbox)
	}
	r.options.Cursor = &r.cursor
	for m, err := range c.Replay(ctx, mailbox, r.options) {
		if err != nil {
			return r.cursor, err
		}
		if err := unlessBlocked(ctx, func() error { return r.write(ctx, m) }); err != nil {
			again := r.cursor
			again.Seq = m.Seq
			return again, err
		}
		if r.count++; r.count == r.max {
			break
		}
	}
	return r.cursor, nil
}

// write writes one message to stdout or a file.
func (r *replay) write(ctx context.Context, s *client.StoredMessage) error {
	doc, m := api.StoredOf(s), s.Message
	doc.Next, doc.Cursor = api.Uint64(r.cursor.Seq), r.cursor.String()
	if m == nil {
		return r.passOver(doc, s.Err)
	}
	opened := m.Open(ctx)
	defer opened.Close()
	body := &flow{from: opened, out: r.Out, size: m.Size(), large: m.IsLarge()}
	var err error
	switch {
	case r.outDir != "":
		doc.Body = nil
		if doc.File, err = ops.SaveBody(r.outDir, m.Seq, m.ID, body); err == nil && r.Out.JSON {
			err = r.Out.Document(doc)
		}
	case r.Out.JSON && body.large:
		doc.Body = []byte{}
		err = r.Out.DocumentWith(doc, body)
	case r.Out.JSON:
		err = r.Out.Document(doc)
	case !body.large:
		err = r.bodies.write(m.Body)
	case r.Out.StdoutTerminal:
		err = cli.ErrLargeOnTerminal
	default:
		if _, err = io.Copy(&r.bodies, body); err == nil {
			err = r.bodies.end()
		}
	}
	if err == nil && !r.Out.JSON {
		r.Out.Say("seq %d from %s (%s), %s, %s%s", m.Seq, m.Sender, api.DescribeTrust(m), human.Bytes(m.Size()),
			s.State, aboutHeaders(m.Headers))
	}
	return err
}

// passOver reports a message that cannot be opened.
func (r *replay) passOver(doc api.Stored, why error) error {
	if r.unopened == nil {
		r.unopened = why
	}
	if r.Out.JSON {
		return r.Out.Document(doc)
	}
	r.Out.Line(fmt.Sprintf("seq %v cannot be opened: %s", doc.Seq, doc.Unopened.Message))
	return nil
}
