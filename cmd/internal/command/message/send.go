// Package message implements the commands that send, receive, process and acknowledge messages.
package message

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/internal/sys/textfile"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/wire"
)

const sendHelp = `Seals (encrypts) a message for the owner of MAILBOX and sends it. The command returns when
a majority of replicas have stored the message on disk.

The body is TEXT, the contents of a file (-f FILE), or standard input. Do not pass secrets
as TEXT. Every user of this machine can see it in the process list, and your shell saves
it in its history.

A body above 1 MiB is uploaded in pieces. The mailbox's owner must have set opens=large,
and the body must fit into the mailbox. --timeout then applies to each piece. With
--dedup-key, you can resume an interrupted upload by running the command again within a
day.

For fan-out, MAILBOX can be a comma-separated list of up to 1,000 names. Each mailbox gets
the message and has its own result. Mailboxes with opens=shared share one stored body.
To send to every mailbox that matches a pattern, use "sealmq publish".

If the connection breaks before the node responds, the message may or may not be stored,
and the exit code is 12. To retry safely, set an idempotency key with --dedup-key. Sends
with the same key within the mailbox's deduplication window (dedup-window, ten minutes by
default) are stored once. A duplicate does not change the first message, and does not
bring it back if it was cancelled.

A program that "sealmq work" runs can use --step NAME in place of --dedup-key. All
deliveries of its message then store that step once, with one inbox key, and the first
body wins. Give each message its own name, and send it on every delivery. If the cluster
was restored since the delivery, the step fails with lease_lost. A step has up to 1 MiB.

With --delay or --at, the message is delivered later. Until then, you can cancel it with
"sealmq scheduled cancel". The TTL counts from the send, so the command warns if the time
that remains after the delay is less than a day and less than a quarter of the TTL. It
also warns if --ttl exceeds the mailbox's TTL.

Messages with the same --order-key are handled one after another, in the order in which
they were stored. Nodes see a hash of the key. They can tell which messages share a key,
and they can guess a key that has few possible values, such as a patient number. To
prevent that, use an HMAC of the value under a secret of your own. With --delimiter, all
messages get the key, and none is stored after one has failed.

With --priority, ready messages are delivered from urgent to low, and oldest first within
a priority. No priority starves: it gets a turn after 15 messages of higher priorities.
Nodes can see the priority. It cannot be combined with an ordering key.

With --delimiter, the input is split into messages of up to 1 MiB, and each is sent as
soon as it is complete. With --dedup-key KEY, the messages get the keys KEY/1, KEY/2 and
so on, so you can resend the same input after a failure. Steps are numbered likewise.
With '\n', a line may also end in \r\n. With '\n' or '\r\n', blank lines keep their
numbers but are not sent, and a byte-order mark at the start is removed.

With --reply, the command waits for a reply in the mailbox that has your name, or in the
--reply-to mailbox. If you cannot receive from that mailbox, nothing is sent. To reply to
a message yourself, send to its reply_to mailbox, and set --correlation to its
correlation, or to its id if it has no correlation.

With --receipt-to, a receipt tells you how the message ended, and names it by its id. If
the recipient has agreed to it, the receipt is a signed proof. See: sealmq receipt

An unacknowledged message expires after the mailbox's TTL, 14 days by default, and is
deleted. If a receiver had returned the message, it moves to the dead-letter queue
instead, unless its expiry was set with --ttl. See also: sealmq help limits`

const sendExample = `  sealmq send orders "17 boxes"
  sealmq send orders -f order.pdf --dedup-key order-17
  sealmq send orders "pay" --order-key order-17
  sealmq send shop.lyon,shop.oslo -f prices.json --dedup-key prices-17
  gzip -c report.csv | sealmq send reports
  sealmq send jobs -f jobs.txt --delimiter '\n'
  tar c . | sealmq send backups
  sealmq send reminders "call back" --delay 2h`

// NewSendCommand returns the command "sealmq send".
func NewSendCommand(a *cli.App) *cobra.Command {
	s := &send{App: a}
	c := &cobra.Command{
		Use: "send MAILBOX [TEXT]", Short: "Send a message", Long: sendHelp,
		Example: sendExample,
		Args:    cobra.RangeArgs(1, 2),
	}
	c.RunE = func(cmd *cobra.Command, args []string) error {
		if cmd.Flags().Changed("owner") && s.owner == "" {
			return fail.Usage("--owner is empty, so it would accept any owner")
		}
		if err := s.checkFlags(cmd); err != nil {
			return err
		}
		return s.run(cmd.Context(), args[0], args[1:])
	}
	s.messageFlags(c)
	c.Flags().StringVar(&s.owner, "owner", "", "send only if the mailbox belongs to the identity `NAME`")
	c.Flags().Var(&s.delimiter, "delimiter", "split the input into messages at `TEXT`, such as '\\n' or '\\0'")
	c.Flags().BoolVar(&s.reply, "reply", false,
		"wait for a reply in your own mailbox and print it; -q prints only its body")
	return c
}

// messageFlags adds the flags that "send" and "publish" share.
func (s *send) messageFlags(c *cobra.Command) {
	c.Flags().StringVarP(&s.file, "file", "f", "", "send the contents of `FILE`; - is standard input")
	c.Flags().StringVar(&s.key, "dedup-key", "", "idempotency `KEY`: repeated sends with the same key are stored once")
	c.Flags().StringVar(&s.step, "step", "", "send as the step `NAME` of the message that sealmq work is handling")
	c.Flags().StringVar(&s.orderKey, "order-key", "", "ordering `KEY`: messages with the same key are handled in order")
	c.Flags().StringVar(&s.contentType, "content-type", "",
		"content `TYPE` of the body, such as application/json")
	c.Flags().StringArrayVarP(&s.headers, "header", "H", nil,
		"add the header `NAME=VALUE`, sealed like the body; repeatable, 1 KiB in total")
	c.Flags().StringVar(&s.ttl, "ttl", "", "expire the message if it is not acknowledged within `TIME` (at least 1m)")
	c.Flags().StringVar(&s.delay, "delay", "", "delay delivery by `TIME`, such as 90s or 2d")
	c.Flags().StringVar(&s.at, "at", "",
		"delay delivery until `WHEN`, in local time, such as \"2027-01-31 18:00\"")
	c.Flags().Var(&s.priority, "priority", "deliver with priority `LEVEL`: low, normal, high or urgent")
	c.Flags().BoolVar(&s.compress, "compress", false,
		"compress before sealing; the compressed size can reveal something about the content")
	c.Flags().StringVar(&s.replyTo, "reply-to", "", "request the reply in `MAILBOX`, which you must own")
	c.Flags().StringVar(&s.receiptTo, "receipt-to", "", "request a receipt in `MAILBOX`, which you must own")
	c.Flags().BytesHexVar(&s.correlation, "correlation", nil,
		"correlation ID in `HEX`, which the reply carries back")
}

func (s *send) checkFlags(cmd *cobra.Command) error {
	if cmd.Flags().Changed("dedup-key") && s.key == "" {
		return fail.Usage("--dedup-key is empty, so it would not prevent duplicates")
	}
	if err := wire.CheckName(s.replyTo); err != nil && cmd.Flags().Changed("reply-to") {
		return fail.Usage("--reply-to %q: %v", s.replyTo, err)
	}
	if err := wire.CheckName(s.receiptTo); err != nil && cmd.Flags().Changed("receipt-to") {
		return fail.Usage("--receipt-to %q: %v", s.receiptTo, err)
	}
	if n := len(s.correlation); cmd.Flags().Changed("correlation") && (n == 0 || n > envelope.MaxCorrelationBytes) {
		return fail.Usage("--correlation must have 1 to %d bytes", envelope.MaxCorrelationBytes)
	}
	if err := checkOrderKey(cmd, s.orderKey); err != nil {
		return err
	}
	if s.orderKey != "" && client.Priority(s.priority) != client.PriorityNormal {
		return fail.Usage("--order-key and --priority cannot be combined: both decide the order of delivery")
	}
	s.ttlGiven = cmd.Flags().Changed("ttl")
	for _, flag := range []string{"delay", "at"} {
		if f := cmd.Flags().Lookup(flag); f.Changed && f.Value.String() == "" {
			return fail.Usage("--%s is empty, so the message would be delivered immediately", flag)
		}
	}
	if s.delay != "" && s.at != "" {
		return fail.Usage("--delay and --at cannot be combined: both set the delivery time")
	}
	if s.delimiter != nil && len(s.delimiter) == 0 {
		return fail.Usage(`--delimiter is empty: to send each line as a message, use '\n'`)
	}
	if s.delimiter != nil && s.reply {
		return fail.Usage("--delimiter and --reply cannot be combined: --reply works with a single message")
	}
	if cmd.Flags().Changed("step") {
		return s.prepareStep()
	}
	return nil
}

// checkOrderKey checks the value of --order-key, if the flag is given.
func checkOrderKey(cmd *cobra.Command, key string) error {
	if cmd.Flags().Changed("order-key") && (key == "" || len(key) > wire.OrderKeyBytes) {
		return fail.Usage("--order-key must have 1 to %d bytes", wire.OrderKeyBytes)
	}
	return nil
}

// prepareStep checks --step, and finds the message whose step it is.
func (s *send) prepareStep() error {
	s.stepOrigin = os.Getenv(messagePrefix + stepOriginName)
	switch {
	case s.step == "" || len(s.step) > envelope.MaxStepNameBytes:
		return fail.Usage("--step must have 1 to %d bytes", envelope.MaxStepNameBytes)
	case s.key != "":
		return fail.Usage("--step and --dedup-key cannot be combined: a step has its own idempotency key")
	case s.reply:
		return fail.Usage("--step and --reply cannot be combined: a repeated step would get no reply")
	case s.stepOrigin == "":
		return fail.Usage("--step needs $%s%s: use it in a program that sealmq work runs, or set the variable "+
			"to the step_origin of a received message", messagePrefix, stepOriginName)
	}
	return nil
}

// isKeyed reports whether the command is safe to repeat.
func (s *send) isKeyed() bool { return s.key != "" || s.step != "" }

// keyOption returns the option that makes a message safe to repeat, or nil. suffix tells apart the messages of one
// command.
func (s *send) keyOption(suffix string) client.SendOption {
	switch {
	case s.step != "":
		return client.StepFrom(s.stepOrigin, s.step+suffix)
	case s.key != "":
		return client.Key(s.key + suffix)
	}
	return nil
}

// noteOtherBody says if a step was stored with another body. The command cannot tell a redelivery from a program that
// uses one name for two messages, and would lose the second.
func (s *send) noteOtherBody(mailbox string, sent client.Sent) {
	if sent.Differs {
		s.Out.Line("note: " + mailbox + " already has this step with another body, which stays. If this is a " +
			"different message, give it its own step name")
	}
}

type send struct {
	*cli.App
	file, key, contentType string
	step, stepOrigin       string
	orderKey               string
	owner                  string
	reply                  bool
	replyTo, receiptTo     string
	correlation            []byte
	ttl                    string
	headers                []string
	ttlGiven               bool
	compress               bool
	delimiter              delimiter
	delay, at              string
	priority               priorityFlag
}

// due returns the option that says when the message is due, nil if that is at once.
func (s *send) due() (client.SendOption, error) {
	switch {
	case s.delay != "":
		d, err := parse.Delay(s.delay)
		if err != nil {
			return nil, fail.Usage("--delay: %v", err)
		}
		if d == 0 {
			return nil, nil
		}
		return client.After(d), nil
	case s.at != "":
		t, unclear, err := parse.Time(s.at)
		if err == nil && !t.After(time.Now()) {
			err = fmt.Errorf("%s is in the past", t.Format(time.DateTime))
		}
		if err != nil {
			return nil, fail.Usage("--at: %v", err)
		}
		if unclear {
			s.Out.Say("daylight saving time skips or repeats %s: the message is due at %s", s.at,
				t.Format(time.RFC3339))
		}
		return client.At(t), nil
	}
	return nil, nil
}

// options returns what the flags say about a message.
func (s *send) options() ([]client.SendOption, error) {
	headers, err := parseHeaders(s.headers)
	if err != nil {
		return nil, err
	}
	due, err := s.due()
	if err != nil {
		return nil, err
	}
	options := []client.SendOption{client.WithHeaders(headers), client.ContentType(s.contentType), due}
	if s.replyTo != "" || s.correlation != nil {
		options = append(options, client.ReplyTo(s.replyTo), client.Correlation(s.correlation))
	}
	if p := client.Priority(s.priority); p != client.PriorityNormal {
		options = append(options, client.WithPriority(p))
	}
	if s.receiptTo != "" {
		options = append(options, client.ReceiptTo(s.receiptTo))
	}
	if s.compress {
		options = append(options, client.Compress())
	}
	if s.delimiter == nil { // Otherwise each message has a key of its own.
		options = append(options, s.keyOption(""))
	}
	if s.orderKey != "" {
		options = append(options, client.OrderKey(s.orderKey))
	}
	if s.owner != "" {
		options = append(options, client.Owner(s.owner))
	}
	if s.ttlGiven {
		if life, err := parse.Span(s.ttl); err != nil {
			return nil, fail.Usage("--ttl: %v", err)
		} else if life > 0 {
			options = append(options, client.TTL(life))
		}
	}
	return options, nil
}

func (s *send) run(ctx context.Context, mailbox string, text []string) error {
	ctx = joinTrace(ctx, s.App)
	many, err := s.mailboxList(mailbox)
	if err != nil {
		return err
	}
	options, err := s.options()
	if err != nil {
		return err
	}
	input, err := s.input(text)
	if err != nil {
		return err
	}
	defer input.Close()
	if s.delimiter != nil {
		each := &sendEach{send: s, mailbox: mailbox, options: options}
		return s.WithClient(ctx, func(ctx context.Context, c *client.Client) error { return each.run(ctx, c, input) })
	}
	body, err := flowOf(s.App, input)
	if err != nil {
		return err
	}
	if many != nil {
		return s.toMany(ctx, many, body, options)
	}
	return withBody(ctx, s.App, body, func(ctx context.Context, c *client.Client) error {
		if s.reply && !strings.HasPrefix(c.Principal(), fail.OperatorPrefix) { // an operator's send is refused anyway
			if s.correlation == nil {
				s.correlation = make([]byte, 16)
				rand.Read(s.correlation)
			}
			s.replyTo = cmp.Or(s.replyTo, c.Principal())
			if err := s.canReceiveAnswer(ctx, c, s.replyTo); err != nil {
				return err
			}
			options = append(options, client.ReplyTo(s.replyTo), client.Correlation(s.correlation))
		}
		began := time.Now()
		sent, err := c.SendReader(ctx, mailbox, body, append(options, client.PieceTimeout(s.Timeout))...)
		if err != nil {
			return fail.Needs(wire.ActionSend, mailbox, c, s.resumable(mailbox, sent, err))
		}
		s.noteOtherBody(mailbox, sent.Sent)
		doc := api.SentOf(mailbox, sent.Sent, 0, began)
		doc.BodyBytes, doc.Pieces, doc.ResumedBytes = sent.Bytes, sent.Pieces, sent.Resumed
		doc.ReceiptTo = s.receiptTo
		if !s.reply && s.Out.Quiet && !s.Out.JSON {
			return nil
		}
		if !s.reply {
			return s.Out.Document(doc)
		}
		ctx, cancel := s.Request(ctx)
		defer cancel()
		return s.answer(ctx, c, doc, began)
	})
}

// maybeStored is [fail.Send] for this send. That a mailbox takes no compressed messages is a usage error.
func (s *send) maybeStored(mailbox string, err error) error {
	if s.compress && errors.Is(err, client.CodeUnsupported) {
		p := fail.Explain(err)
		return &fail.Error{Exit: fail.ExitUsage, Code: p.Code, Message: p.Message, Hint: p.Hint, Err: err}
	}
	return fail.Send(mailbox, s.isKeyed(), err)
}

// input opens the argument, a file, or stdin. A terminal is read only for messages that end with a delimiter.
func (s *send) input(text []string) (io.ReadCloser, error) {
	switch {
	case len(text) == 1 && s.file != "":
		return nil, fail.Usage("TEXT and --file cannot be combined: give the body only once")
	case len(text) == 1:
		return io.NopCloser(strings.NewReader(text[0])), nil
	case s.file != "" && s.file != "-":
		f, err := os.Open(s.file)
		if err != nil {
			return nil, fail.Usage("%s: %s", s.file, fail.FileReason(err))
		}
		if info, err := f.Stat(); err == nil && info.IsDir() {
			f.Close()
			return nil, fail.Usage("%s: is a directory", s.file)
		}
		return f, nil
	case s.file == "" && s.delimiter == nil && cli.IsTerminal(s.Stdin):
		return nil, fail.Usage("missing message: add TEXT or --file FILE, or pipe it in")
	}
	return io.NopCloser(s.Stdin), nil
}

// parseHeaders reads the values of --header.
func parseHeaders(flags []string) (client.Headers, error) {
	headers := client.Headers{}
	for _, flag := range flags {
		name, value, ok := strings.Cut(flag, "=")
		if !ok {
			return nil, fail.Usage("--header must be NAME=VALUE, such as tenant=acme")
		}
		if _, twice := headers[name]; twice {
			return nil, fail.Usage("--header %q is given twice: a header can have only one value", name)
		}
		headers[name] = value
	}
	if err := envelope.CheckHeaders(headers); err != nil {
		return nil, fail.Usage("--header: %s", strings.TrimSuffix(err.Error(), ": "+errors.Unwrap(err).Error()))
	}
	return headers, nil
}

// aboutHeaders quotes the values, because their sender may have put escape sequences there.
func aboutHeaders(h client.Headers) (text string) {
	for _, name := range h.Keys() {
		text += fmt.Sprintf(", %s=%q", name, h[name])
	}
	return text
}

// mailboxList returns the mailboxes in a list with commas, each once, and nil if the argument is a single name.
func (s *send) mailboxList(arg string) (names []string, err error) {
	if !strings.Contains(arg, ",") {
		return nil, nil
	}
	for name := range strings.SplitSeq(arg, ",") {
		if name = strings.TrimSpace(name); name == "" {
			continue
		}
		if slices.Contains(names, name) {
			s.Out.Say("%s is listed more than once and gets the message only once", name)
			continue
		}
		if err := wire.CheckName(name); err != nil {
			return nil, fail.Usage("%q in the list of mailboxes: %v", name, err)
		}
		if names = append(names, name); len(names) > wire.FanoutMailboxes {
			return nil, fail.Usage("a message can be sent to at most %d mailboxes: split the list",
				wire.FanoutMailboxes)
		}
	}
	switch {
	case len(names) == 0:
		return nil, fail.Usage("the list of mailboxes is empty")
	case s.delimiter != nil:
		return nil, fail.Usage("--delimiter sends to one mailbox: name only one")
	case s.reply:
		return nil, fail.Usage("--reply waits for a single reply: name only one mailbox")
	}
	return names, nil
}

func (s *send) toMany(ctx context.Context, names []string, from *flow, options []client.SendOption) error {
	if from.large {
		return fail.Usage("a message to a list of mailboxes is limited to 1 MiB: send it to each mailbox separately")
	}
	body, err := io.ReadAll(from)
	if err != nil {
		return err
	}
	return s.With(ctx, func(ctx context.Context, c *client.Client) error {
		results, _ := c.Fanout(ctx, names, body, options...)
		return s.printFanout(c, api.Fanout{Kind: "Fanout", BodyBytes: len(body), ReceiptTo: s.receiptTo}, results)
	})
}

// printFanout prints the result for each mailbox, and returns the error for those that have failed.
func (s *send) printFanout(c *client.Client, doc api.Fanout, results []client.FanoutResult) error {
	var all fail.Tally
	var unknown error
	for _, r := range results {
		item := api.FanoutItem{Mailbox: r.Mailbox, Result: "stored"}
		if e, failed := errors.AsType[*client.Error](r.Err); !failed {
			item.ID, item.Seq, item.DueAt = r.ID.String(), r.Seq, api.Time(r.Due)
			item.Duplicate, item.Differs, item.Shared = r.Duplicate, r.Differs, r.Shared
			s.noteOtherBody(r.Mailbox, r.Sent)
		} else if item.Result, item.Code = "failed", string(e.Code); e.Outcome == client.Unknown {
			item.Result, unknown = "unknown", e
		}
		doc.Items = append(doc.Items, item)
		all.Add(r.Mailbox, fail.Needs(wire.ActionSend, r.Mailbox, c, s.maybeStored(r.Mailbox, r.Err)))
	}
	if !s.Out.Quiet || s.Out.JSON || len(all.Failed) > 0 {
		if err := s.Out.Document(doc); err != nil {
			return err
		}
	}
	err := all.Err()
	if f, ok := err.(*fail.Error); ok {
		switch {
		case unknown != nil:
			p := fail.Explain(s.maybeStored("", unknown))
			f.Exit, f.Code, f.Hint, f.Err = p.Exit, p.Code, p.Hint, unknown
		case all.Done > 0 && s.isKeyed():
			f.Hint = "run the same command again: it stores the message only in the mailboxes that do not have it"
		case all.Done > 0:
			f.Hint = "resend only to the mailboxes that failed. With --dedup-key KEY, " +
				"you can safely retry the whole command"
		}
	}
	return err
}

// canReceiveAnswer returns an error if --reply could not receive from the mailbox for answers.
func (s *send) canReceiveAnswer(ctx context.Context, c *client.Client, own string) error {
	ctx, cancel := s.Request(ctx)
	defer cancel()
	messages, err := c.Receive(ctx, own, client.Large())
	releaseAll(context.WithoutCancel(ctx), c, messages)
	if err == nil {
		return nil
	}
	switch client.Code(fail.CodeOf(err)) {
	case client.CodeNotFound, client.CodePermissionDenied, client.CodeNoKey, client.CodeConfig:
		p := fail.Explain(err)
		return &fail.Error{Exit: p.Exit, Code: p.Code, Err: err,
			Message: fmt.Sprintf("nothing was sent, because a reply cannot be received in %s: %s", own, p.Message),
			Hint:    "name a mailbox that you own with --reply-to, or create this one: sealmq mailbox create " + own}
	}
	if fail.Temporary(err) || ctx.Err() != nil {
		return err
	}
	return nil // other errors are about a message that waits there
}

// passOthersFor is how long messages that are not the reply stay out of its way.
const passOthersFor = 5 * time.Second

// answer waits for the message that answers the one that was sent, and prints both. Other messages go back into the
// mailbox.
func (s *send) answer(ctx context.Context, c *client.Client, sent api.Sent, began time.Time) error {
	if s.Out.JSON {
		if err := s.Out.Document(sent); err != nil {
			return err
		}
	}
	own := s.replyTo
	var others []*client.Message
	defer func() { releaseAll(context.WithoutCancel(ctx), c, others) }()
	leases := keepLeases(ctx, 0)
	defer leases.stop()
	for {
		wait, why := 20*time.Second, client.Empty(0)
		if len(others) > 0 { // They may take all places of max-leased, which the node says only when a wait ends.
			wait = time.Second
		}
		messages, err := c.Receive(ctx, own, client.Max(16), client.Wait(wait), client.Large(), client.WhyEmpty(&why))
		if err != nil {
			if !s.Out.JSON && !s.Out.Quiet {
				err = errors.Join(err, s.Out.Document(sent))
			}
			return fail.Unanswered(err, own)
		}
		if why == wire.EmptyMaxLeased {
			leases.drop(others...)
			releaseAll(ctx, c, others, client.Delay(passOthersFor))
			others = nil
		}
		leases.add(messages...)
		for i, m := range messages {
			if !bytes.Equal(m.Correlation, s.correlation) {
				others = append(others, m)
				continue
			}
			others = append(others, messages[i+1:]...)
			if err := s.printAnswer(sent, own, m, time.Since(began)); err != nil {
				others = append(others, m)
				return err
			}
			settle, cancel := s.Request(context.WithoutCancel(ctx)) // printing may have used up the time
			defer cancel()
			return m.Ack(settle)
		}
	}
}

func (s *send) printAnswer(sent api.Sent, own string, m *client.Message, took time.Duration) error {
	if m.IsLarge() {
		return &fail.Error{Exit: fail.ExitPartial, Code: "no_answer",
			Message: "the message is stored, but its reply is " +
				human.Bytes(m.Size()) + ", which is too large for --reply",
			Hint: "do not send it again. To consume the reply: sealmq recv " + own + " --out DIR"}
	}
	if err := s.Out.Received(); err != nil {
		return err
	}
	switch {
	case s.Out.JSON:
		return s.Out.Document(api.MessageOf(own, m))
	case s.Out.Quiet:
		return (&bodies{out: s.Out}).write(m.Body)
	}
	return s.Out.Document(api.Answered{Sent: sent, Answer: api.MessageOf(own, m), Took: took})
}

// sendEach is send --delimiter: it sends each part of the input as a message, as soon as the part is whole.
type sendEach struct {
	*send
	mailbox string
	options []client.SendOption

	read, stored, duplicates int
	failedAt                 int // the number of the first message that failed
	failed                   error
}

// A part is the body of one message in the input.
type part struct {
	number int // its position, which also counts the blank lines before it
	body   []byte
}

// partsAhead is how many parts are read while earlier ones wait for their answers.
const partsAhead = 128

func (e *sendEach) run(ctx context.Context, c *client.Client, input io.Reader) error {
	sender, parts := c.Sender(e.mailbox, client.NoGaps()), make(chan part, partsAhead)
	var unread error
	go func() {
		defer close(parts)
		unread = e.split(ctx, input, parts)
	}()
	for more := true; more && e.failed == nil; {
		var first part
		select {
		case <-ctx.Done():
			e.fail(e.read+1, context.Canceled)
		case first, more = <-parts:
			if !more {
				e.fail(e.read+1, unread)
			} else if err := e.round(context.WithoutCancel(ctx), sender, first, parts); err != nil {
				return err
			}
		}
	}
	if e.failed != nil {
		return e.failure(fail.Needs(wire.ActionSend, e.mailbox, c, e.maybeStored(e.mailbox, e.failed)))
	}
	if e.duplicates > 0 {
		e.Out.Say("%d message(s) are stored, of which %d were already stored: nothing was stored twice",
			e.stored, e.duplicates)
	} else {
		e.Out.Say("%d message(s) are stored", e.stored)
	}
	return nil
}

// round sends a part and those that wait behind it. Its error is that of stdout.
func (e *sendEach) round(ctx context.Context, sender *client.Sender, first part, parts <-chan part) error {
	ctx, cancel := e.Request(ctx)
	defer cancel()
	batch, began := []part{first}, time.Now()
	for n := len(parts); n > 0 && e.stored > 0; n-- { // the first goes alone, so that a refusal comes only once
		batch = append(batch, <-parts)
	}
	var pending []*client.Pending
	for _, p := range batch {
		options := append(slices.Clip(e.options), e.keyOption(fmt.Sprintf("/%d", p.number)))
		pending = append(pending, sender.Send(ctx, p.body, options...))
	}
	for i, p := range pending {
		sent, err := p.Wait(context.WithoutCancel(ctx)) // it ends at its own deadline, with the reason
		if e.read++; err != nil {
			e.fail(e.read, err)
			continue
		}
		if e.stored++; sent.Duplicate {
			e.duplicates++
		}
		e.noteOtherBody(e.mailbox, sent)
		if e.Out.JSON {
			doc := api.SentOf(e.mailbox, sent, len(batch[i].body), began)
			doc.ReceiptTo = e.receiptTo
			if err := e.Out.Document(doc); err != nil {
				return err
			}
		} else if e.receiptTo != "" && !e.Out.Quiet { // a receipt names its message only by the id
			if err := e.Out.Body(fmt.Appendf(nil, "message %d  id %s\n", e.read, sent.ID)); err != nil {
				return err
			}
		}
	}
	return nil
}

func (e *sendEach) fail(number int, err error) {
	if e.failed == nil {
		e.failedAt, e.failed = number, err
	}
}

// failure says how far the input has come.
func (e *sendEach) failure(err error) error {
	if e.stored == 0 {
		return err
	}
	p := fail.Explain(err)
	if p.Exit != fail.ExitUnknown {
		p.Exit = fail.ExitPartial
	}
	text := fmt.Sprintf("message %d: %s; all earlier messages are stored", e.failedAt, p.Message)
	if later := e.stored - (e.failedAt - 1); later > 0 {
		text += fmt.Sprintf(", and %d of the next %d", later, e.read-e.failedAt)
	}
	return &fail.Error{Exit: p.Exit, Code: p.Code, Message: text, Hint: p.Hint, Err: err}
}

var errNoDelimiter = fail.Usage("no delimiter found within 1 MiB, the maximum message size with --delimiter")

// split passes on the parts of the input without their delimiters. The last one needs none.
func (e *sendEach) split(ctx context.Context, input io.Reader, parts chan<- part) error {
	scanner, end := bufio.NewScanner(input), e.delimiter
	isLines, hasDelimiter := string(end) == "\n" || string(end) == "\r\n", false
	scanner.Buffer(make([]byte, 64<<10), wire.BodyBytes+len(end)+len("\r"))
	scanner.Split(func(data []byte, last bool) (int, []byte, error) {
		if body, _, found := bytes.Cut(data, end); found {
			hasDelimiter = true
			return len(body) + len(end), body, nil
		}
		if last && len(data) > 0 && scanner.Err() == nil {
			return len(data), data, trueEnd(ctx)
		}
		return 0, nil, nil
	})
	for number := 1; scanner.Scan(); number++ {
		body := bytes.Clone(scanner.Bytes())
		if isLines {
			var err error
			if body, err = e.trimLine(number, body, hasDelimiter); err != nil {
				return err
			} else if len(bytes.Trim(body, " \t")) == 0 {
				continue
			}
		}
		if len(body) > wire.BodyBytes {
			return errNoDelimiter
		}
		select {
		case parts <- part{number, body}:
		case <-ctx.Done():
			return context.Canceled
		}
	}
	if errors.Is(scanner.Err(), bufio.ErrTooLong) {
		return errNoDelimiter
	}
	return scanner.Err()
}

// trimLine returns a line without what an editor has added to it. Lines are bodies, so they are not decoded.
func (e *sendEach) trimLine(number int, line []byte, hasDelimiter bool) ([]byte, error) {
	if string(e.delimiter) == "\n" {
		line = bytes.TrimSuffix(line, []byte("\r"))
	}
	if number > 1 {
		return line, nil
	}
	line, isUTF16 := textfile.CutMark(line)
	switch hasBreak := bytes.ContainsAny(line, "\r\n"); {
	case isUTF16:
		return nil, fail.Usage("the input is UTF-16 and cannot be split into lines: save it as UTF-8")
	case hasBreak && !hasDelimiter:
		return nil, fail.Usage(`no line of the input ends with the delimiter: use --delimiter '\n' for lines that ` +
			`end in LF, or '\r' for lines that end in CR`)
	case hasBreak:
		e.Out.Say(`the first message contains a line break that is not the delimiter, and is sent with it`)
	}
	return line, nil
}
