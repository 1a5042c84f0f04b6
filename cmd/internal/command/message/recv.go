package message

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/wire"
)

const recvHelp = `Receives the oldest message from a mailbox that you own, or several messages with --max or
--follow. The body is written unchanged to standard output, and a line that describes the
message is written to standard error.

On a terminal, control characters and binary bytes are escaped, and each body ends with a
newline. In a pipe or file, bodies have no separator unless you set --delimiter. For
bodies that can contain any byte, use -o json or --out.

With a wildcard pattern such as 'billing.>' or '*.eu', recv reads from all matching
mailboxes in turn. If one mailbox cannot be read, recv reports it and continues with the
others. --out creates a directory for each mailbox.

A message is acknowledged, and therefore deleted, after it has been written completely. If
the write fails, the message stays in the mailbox. A large body is streamed, so check the
exit code, or use --out, which creates each file atomically. If a large body cannot be
read, recv counts one failure and delays that message for a minute, so that later messages
can be delivered.

Of the messages with one ordering key, recv gets the next only after the previous one is
acknowledged. With --ack=false, it therefore prints one message of each key at a time.

A pipe can hold many messages, which are lost if its reader fails. To write several
messages into a pipe, you must therefore choose --ack or --ack=false. To process each
message at least once, use "sealmq work".

recv extends leases (visibility timeouts) while its output is blocked. With --ack=false,
it prints up to --max-unacked messages and then waits for "sealmq ack" or "sealmq nack".
It extends the leases of the printed messages so that the reading program has a full lease
for each one. A message that the program does not ack or nack is redelivered. These
extensions override "sealmq extend", so set --lease for long jobs.

--max-unacked 0 removes that limit, and also turns off the extension of those leases. If
you set --max without --max-unacked, only --max limits how many messages are printed.

If the mailbox has receipts=signed and the sender asks for a receipt, recv signs one when it
acknowledges the message. With --ack=false, no receipt is signed.

If there is no message, nothing is written to standard output. The exit code is then 0, or
10 with --exit-empty.`

const recvExample = `  sealmq recv orders
  sealmq recv 'billing.>' --follow
  sealmq recv logs --follow --delimiter '\n' >>all.log
  sealmq recv orders --follow --ack -o json | jq -r .sender
  sealmq recv reports --max 100 --out inbox/`

// NewRecvCommand returns the command "sealmq recv".
func NewRecvCommand(a *cli.App) *cobra.Command {
	r := &recv{App: a}
	c := &cobra.Command{
		Use: "recv MAILBOX", Short: "Receive messages", Long: recvHelp, Args: cobra.ExactArgs(1),
		Example: recvExample,
	}
	f := c.Flags()
	f.IntVar(&r.max, "max", 1, "maximum number of messages to receive")
	f.DurationVar(&r.wait, "wait", 0, "how long to wait for a message if the mailbox is empty (long polling)")
	f.DurationVar(&r.lease, "lease", 0,
		"visibility timeout: how long other receivers cannot get the message, 1s to 12h (default: the mailbox's lease)")
	f.BoolVar(&r.ack, "ack", true, "acknowledge each message; --ack=false prints a handle for sealmq ack instead")
	f.IntVar(&r.maxUnacked, "max-unacked", recvBatch,
		"with --ack=false, pause while `N` printed messages are waiting for an ack or nack")
	f.StringVar(&r.outDir, "out", "", "write each body to a file named SEQ-ID in `DIR`; ls -v lists the files in order")
	f.Var(&r.bodies.delimiter, "delimiter",
		"append `TEXT`, such as '\\n' or '\\0', to each body that does not end with it")
	f.BoolVar(&r.follow, "follow", false, "keep receiving until interrupted or until --max is reached")
	f.BoolVar(&r.expired, "expired", false,
		"also open requeued messages that are too old for other receivers")
	f.BoolVar(&r.exitEmpty, "exit-empty", false, "exit with code 10 if there was no message")
	c.RunE = func(cmd *cobra.Command, args []string) error {
		r.maxGiven, r.ackGiven = cmd.Flags().Changed("max"), cmd.Flags().Changed("ack")
		bounded := cmd.Flags().Changed("max-unacked")
		if bounded && (r.ack || r.maxUnacked < 0) {
			return fail.Usage("--max-unacked requires --ack=false and must not be negative")
		}
		if r.extendPrinted = r.maxUnacked > 0; r.maxGiven && !bounded {
			r.maxUnacked = 0 // the reader may want all of them before it settles one
		}
		if cmd.Flags().Changed("lease") && r.lease == 0 {
			return fail.WithHint(fail.Usage("--lease 0s: must be from %v to %v", client.MinLease, client.MaxLease),
				"to leave the message in the mailbox, use --ack=false")
		}
		return r.run(cmd.Context(), args[0])
	}
	return c
}

type recv struct {
	*cli.App
	max, taken  int
	maxGiven    bool
	wait, lease time.Duration
	ack         bool
	ackGiven    bool
	outDir      string // --out
	bodies      bodies
	follow      bool
	exitEmpty   bool
	expired     bool
	why         client.Empty // there was no message
	byPattern   bool
	troubles    patternTroubles
	unreadable  error // why the body of a message could not be read

	leases        *leaseKeeper
	maxUnacked    int  // 0 for no limit
	extendPrinted bool // leases are extended for the reader of --ack=false
	saidFull      bool
}

// emptyTexts say why there is no message though the mailbox is not empty.
var emptyTexts = map[client.Empty]string{
	wire.EmptyPaused:    "receiving is paused; see sealmq mailbox show MAILBOX",
	wire.EmptyLimit:     "the mailbox has reached its limit of leased (in-flight) messages",
	wire.EmptyNoKey:     "the waiting messages are sealed to keys that are not in this identity's keyring",
	wire.EmptyLeased:    "the remaining messages are leased to other receivers",
	wire.EmptyDelayed:   "the remaining messages are not due yet, or are waiting for a retry",
	wire.EmptyDead:      "the remaining messages are dead letters; see sealmq dead ls MAILBOX",
	wire.EmptyMaxLeased: "as many messages are leased as the mailbox's max-leased allows",
	wire.EmptyRate:      "the mailbox's delivery-rate allows no delivery yet",
	wire.EmptyHeld:      "the remaining messages wait behind dead letters; see sealmq mailbox explain MAILBOX",
}

// sayIfLimited says that a limit of the mailbox is the reason why a receive was empty, if it is.
func sayIfLimited(a *cli.App, why client.Empty) {
	if why == wire.EmptyMaxLeased || why == wire.EmptyRate {
		a.Out.Say("more messages are ready, but %s", emptyTexts[why])
	}
}

// followPoll is how long one request of --follow waits for messages. Nodes answer at once when a message comes.
const followPoll = 20 * time.Second

// recvBatch is how many messages are leased at a time. No other receiver gets them while the output blocks.
const recvBatch = 16

// applyFlags checks the flags, and prepares the output.
func (r *recv) applyFlags() error {
	if r.max < 1 || r.wait < 0 {
		return fail.Usage("--max must be above zero, and --wait must not be negative")
	}
	if r.bodies.delimiter != nil && (r.Out.JSON || r.outDir != "") {
		return fail.Usage("--delimiter cannot be combined with -o json or --out, which already separate the messages")
	}
	r.bodies.out, r.bodies.several = r.Out, r.left() > 1
	if err := parse.CheckLease(r.lease); err != nil {
		return err
	}
	if r.bodies.several && !r.ackGiven && r.outDir == "" && cli.IsPipe(r.Out.Stdout) {
		return fail.WithHint(fail.Usage("standard output is a pipe, whose messages are lost if its reader fails"),
			"to delete messages as they are written, add --ack. To acknowledge them yourself, add --ack=false. To "+
				"process each at least once, use: sealmq work MAILBOX -- PROGRAM")
	}
	if r.outDir != "" {
		if err := os.MkdirAll(r.outDir, 0o777); err != nil {
			return fail.Usage("--out %s: cannot create the directory: %s", r.outDir, fail.FileReason(err))
		}
	}
	return nil
}

func (r *recv) run(ctx context.Context, mailbox string) error {
	if err := r.applyFlags(); err != nil {
		return err
	}
	ctx, stop := cli.UntilSignal(ctx)
	defer stop()
	r.byPattern = client.IsPattern(mailbox)
	r.OnEvent = func(e client.Event) {
		if e.Kind == client.EventError {
			r.sayTrouble(e.Mailbox, e.Err)
		}
	}
	c, err := r.Connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	r.leases = keepLeases(ctx, r.lease)
	defer r.leases.stop()
	finish := func() error { return nil }
	if r.byPattern {
		finish = r.renewMeanwhile(ctx, c, mailbox)
	}
	wait := r.wait
	var failing time.Time // since when requests fail, one after the other
	for r.left() > 0 {
		if r.follow {
			wait = followPoll
		}
		r.awaitRoom(ctx)
		messages, err := r.receive(ctx, c, mailbox, wait)
		if r.follow && ctx.Err() != nil {
			releaseAll(context.WithoutCancel(ctx), c, messages)
			return nil
		}
		if err != nil && (failing.IsZero() || notOpen(err)) {
			failing = time.Now()
		}
		if err != nil && r.follow && fail.Temporary(err) && time.Since(failing) < r.Timeout {
			// The cluster may only be restarting, or this machine has slept: go on following it.
			r.Out.Detail("no node is responding; retrying: %v", err)
			select {
			case <-time.After(time.Second):
			case <-ctx.Done():
			}
			continue
		}
		if err != nil {
			err = fail.HintOn(client.CodeExpired, err, "to open and consume it anyway: sealmq recv %s "+
				"--expired", mailbox)
			return fail.Needs(wire.ActionReceive|wire.ActionAck, mailbox, c, fail.KeyChanged(err))
		}
		failing = time.Time{}
		if len(messages) == 0 && !r.follow {
			break
		}
		if err := r.takeAll(ctx, c, messages); err != nil {
			return err
		}
		wait = 0
	}
	if r.taken > 0 {
		sayIfLimited(r.App, r.why)
	}
	if err := finish(); err != nil || r.taken > 0 {
		return err
	}
	return r.reportEmpty(ctx, c, mailbox)
}

// reportEmpty says why no message was taken, and returns the command's result.
func (r *recv) reportEmpty(ctx context.Context, c *client.Client, mailbox string) error {
	if r.unreadable != nil {
		return r.unreadable
	}
	if why := emptyTexts[r.why]; why != "" {
		if r.why == wire.EmptyNoKey && r.takesReceipts(ctx, c, mailbox) {
			why = "this is a receipt mailbox; consume its receipts with sealmq receipt recv MAILBOX"
		}
		r.Out.Say("no message: %s", strings.ReplaceAll(why, "MAILBOX", mailbox))
	}
	if r.exitEmpty {
		return fail.ErrEmpty
	}
	return nil
}

// takesReceipts reports whether a mailbox accepts the cluster's receipts. Nodes offer them to no ordinary receiver,
// and say that it lacks their key.
func (r *recv) takesReceipts(ctx context.Context, c *client.Client, mailbox string) bool {
	ctx, cancel := r.Request(ctx)
	defer cancel()
	info, err := c.ShowMailbox(ctx, mailbox)
	return err == nil && slices.ContainsFunc(info.Settings, func(s client.Setting) bool {
		return s.Setting == wire.SettingOpens && wire.Opens(s.Value)&client.OpensReceipts != 0
	})
}

// notOpen reports whether nodes answer but serve nobody yet, as after a restore. That may last for hours.
func notOpen(err error) bool {
	var e *client.Error
	return errors.As(err, &e) && e.Code == client.Code(wire.CodeUnavailable.String())
}

// left returns how many messages may still be taken.
func (r *recv) left() int {
	if r.follow && !r.maxGiven {
		return recvBatch
	}
	return r.max - r.taken
}

func (r *recv) receive(ctx context.Context, c *client.Client, mailbox string, wait time.Duration,
) ([]*client.Message, error) {
	ctx, cancel := context.WithTimeout(ctx, wait+r.Timeout)
	defer cancel()
	options := []client.ReceiveOption{client.Max(min(r.room(), r.left())), client.Wait(wait), client.WhyEmpty(&r.why)}
	if r.lease > 0 {
		options = append(options, client.Lease(r.lease))
	}
	if r.expired {
		options = append(options, client.Expired())
	}
	messages, err := c.Receive(ctx, mailbox, append(options, client.Large())...)
	return upToLarge(ctx, c, messages), err
}

// awaitRoom waits while as many printed messages are unsettled as --max-unacked allows.
func (r *recv) awaitRoom(ctx context.Context) {
	began := time.Now()
	for pause := 5 * time.Millisecond; r.room() <= 0 && ctx.Err() == nil; pause = min(2*pause, 500*time.Millisecond) {
		select {
		case <-time.After(pause):
			r.leases.extend(ctx, true)
		case <-ctx.Done():
		}
		if !r.saidFull && time.Since(began) > 10*time.Second {
			r.saidFull = true
			r.Out.Say("waiting for sealmq ack or nack: --max-unacked is %d, and 0 removes the limit", r.maxUnacked)
		}
	}
}

// room returns how many messages may be received next.
func (r *recv) room() int {
	if r.maxUnacked == 0 {
		return recvBatch
	}
	return min(recvBatch, r.maxUnacked-r.leases.count())
}

// takeAll takes the messages of a batch in turn. If it ends early, it gives back the rest.
func (r *recv) takeAll(ctx context.Context, c *client.Client, messages []*client.Message) (err error) {
	r.leases.add(messages...)
	for ; len(messages) > 0 && ctx.Err() == nil; messages = messages[1:] {
		if r.leases.lost(ctx, messages[0]) {
			continue // another receiver may have it
		}
		if err = r.take(ctx, c, messages[0]); err != nil {
			break
		}
	}
	r.leases.drop(messages...)
	releaseAll(context.WithoutCancel(ctx), c, messages)
	if err == nil && len(messages) > 0 && !r.follow {
		return ctx.Err()
	}
	return err
}

// write writes one message to stdout or a file.
func (r *recv) write(m *client.Message, doc api.Message, body *flow) error {
	if r.outDir == "" || r.Out.JSON {
		if err := r.Out.Received(); err != nil {
			return err
		}
	}
	if r.outDir != "" {
		path, err := r.saveBody(m, body)
		if err != nil {
			return err
		}
		doc.Body, doc.File = nil, path
	}
	return r.print(doc, body)
}

// errOutputBlocked ends a command that was interrupted while its output did not move.
var errOutputBlocked = &fail.Error{Exit: fail.ExitFailure, Code: "interrupted", Err: context.Canceled,
	Message: "interrupted while the output was blocked: the last message may be truncated, and it stays in the mailbox"}

// unlessBlocked is [cli.UnlessBlocked] for the write of a message.
func unlessBlocked(ctx context.Context, write func() error) error {
	err := cli.UnlessBlocked(ctx, write)
	if err == cli.ErrOutputBlocked {
		return errOutputBlocked
	}
	return err
}

// setAside gives back a message whose body cannot be read. It returns an error if a part of the body is on stdout,
// where nothing can follow it.
func (r *recv) setAside(ctx context.Context, m *client.Message, cause error, begun bool) error {
	r.leases.drop(m)
	settle, cancel := context.WithTimeout(ctx, releaseWithin)
	defer cancel()
	_ = m.Nack(settle, stepAside(cause)...) // if that fails, the message is dead already or its lease ends
	if begun {
		return cause
	}
	r.Out.Line(fmt.Sprintf("%s; skipped, because its body cannot be read: %v", r.about(m), cause))
	r.unreadable = cause
	return nil
}

// awaitHandle waits for the lock of the pins, which the handle of a new sender needs.
func (r *recv) awaitHandle(ctx context.Context, m *client.Message) error {
	if m.Trust != client.TrustNew {
		return nil
	}
	ctx, cancel := r.Request(ctx)
	defer cancel()
	_, err := m.HandleContext(ctx)
	return err
}

// take writes one message, and acknowledges it.
func (r *recv) take(ctx context.Context, c *client.Client, m *client.Message) error {
	if err := r.awaitHandle(ctx, m); err != nil {
		return err
	}
	doc := api.MessageOf(m.Mailbox, m)
	opened := m.Open(ctx)
	defer opened.Close()
	source := &watchedReader{from: opened}
	body := &flow{from: source, out: r.Out, size: m.Size(), large: m.IsLarge()}
	if err := unlessBlocked(ctx, func() error { return r.write(m, doc, body) }); err != nil {
		if ctx.Err() != nil || source.err == nil {
			return err
		}
		return r.setAside(ctx, m, source.err, r.outDir == "" && body.done > 0)
	}
	r.taken++
	if !r.ack {
		r.Out.Say("%s%s", r.about(m), "; not acknowledged, handle "+doc.Handle)
		if m.Body = nil; r.extendPrinted {
			r.leases.printed(m)
		} else {
			r.leases.drop(m)
		}
		return nil
	}
	r.leases.drop(m)
	// The message has been written. An interruption must not keep it from being acknowledged, or it would be received
	// again.
	settle, cancel := r.Request(context.WithoutCancel(ctx))
	defer cancel()
	if err := m.Ack(settle); err != nil && r.follow &&
		(fail.Temporary(err) || errors.Is(err, client.CodeLeaseLost) || m.Seq <= wire.SeqBase(c.Incarnation())) {
		r.Out.Say("%s; the acknowledgement may have failed, so the message may be redelivered", r.about(m))
		return nil
	} else if err != nil {
		return fail.HintOn(client.CodeLeaseLost, err,
			"the message was written, but it stays in the mailbox and will be redelivered")
	}
	r.Out.Say("%s; acknowledged", r.about(m))
	return nil
}

// saveBody writes a body to its file under --out. Messages of two mailboxes can have the same number and id.
func (r *recv) saveBody(m *client.Message, body io.Reader) (path string, err error) {
	dir := r.outDir
	if r.byPattern {
		dir = filepath.Join(dir, m.Mailbox)
		if err := durable.MakeDir(dir); err != nil {
			return "", err
		}
	}
	return ops.SaveBody(dir, m.Seq, m.ID, body)
}

func (r *recv) print(doc api.Message, body *flow) error {
	switch {
	case r.outDir != "", r.Out.JSON && !body.large:
		return r.Out.Document(doc)
	case !body.large:
		return r.bodies.write(doc.Body)
	case r.Out.JSON:
		return r.Out.DocumentWith(doc, body)
	case r.Out.StdoutTerminal:
		return cli.ErrLargeOnTerminal
	}
	if _, err := io.Copy(&r.bodies, body); err != nil {
		return err
	}
	return r.bodies.end()
}

// aboutGap returns an addition to the line about a message that follows a gap.
func aboutGap(m *client.Message) string {
	if m.AfterGap {
		return ", after a gap (an earlier message of its key expired or was dropped)"
	}
	return ""
}

// about returns the line for stderr.
func (r *recv) about(m *client.Message) string {
	size := human.Bytes(m.Size())
	text := fmt.Sprintf("seq %d from %s (%s), %s, attempt %d", m.Seq, m.Sender, api.DescribeTrust(m), size, m.Attempt)
	if r.byPattern {
		text = m.Mailbox + ": " + text
	}
	if m.ContentType != "" {
		text += fmt.Sprintf(", type %q", m.ContentType)
	}
	if m.Priority != client.PriorityNormal {
		text += ", priority " + m.Priority.String()
	}
	text += aboutGap(m) + aboutHeaders(m.Headers)
	if m.Principal != "" && m.Principal != m.Sender {
		text += ", with the certificate of " + m.Principal
	}
	return text
}

// releaseWithin is how long it may take to return messages that were not written. If that fails, their leases end by
// themselves.
const releaseWithin = 3 * time.Second

// releaseAll gives messages back as if they had not been received.
func releaseAll(ctx context.Context, c *client.Client, messages []*client.Message, opts ...client.NackOption) {
	ctx, cancel := context.WithTimeout(ctx, releaseWithin)
	defer cancel()
	opts = append(opts, client.Release())
	var wait sync.WaitGroup
	for _, m := range messages {
		wait.Go(func() { _ = m.Nack(ctx, opts...) })
	}
	wait.Wait()
}

// patternTroubles are what has gone wrong with single mailboxes of a pattern while the others went on.
type patternTroubles struct {
	mu    sync.Mutex
	first error
	last  string
}

// sayTrouble prints an error of one mailbox, unless that has just been printed.
func (r *recv) sayTrouble(mailbox string, err error) {
	t := &r.troubles
	t.mu.Lock()
	defer t.mu.Unlock()
	if line := mailbox + ": " + err.Error(); line != t.last {
		r.Out.Say("%s", line)
		t.first, t.last = cmp.Or(t.first, err), line
	}
}

// renewMeanwhile renews the keys of a pattern's mailboxes, which the client would leave unfinished in a short run.
// finish waits for that, at most for --timeout, and closes the client. If no message was received, it returns the first
// trouble.
func (r *recv) renewMeanwhile(ctx context.Context, c *client.Client, pattern string) (finish func() error) {
	var (
		renewing sync.WaitGroup
		owned    []client.Result
		err      error
	)
	ctx, giveUp := context.WithCancel(ctx)
	renewing.Go(func() {
		defer giveUp()
		owned, err = c.RenewKeys(ctx, pattern)
		for _, mb := range owned {
			if mb.Err != nil && ctx.Err() == nil {
				r.sayTrouble(mb.Name, mb.Err)
			}
		}
	})
	return func() error {
		timeout := time.AfterFunc(r.Timeout, giveUp)
		renewing.Wait()
		late := !timeout.Stop()
		c.Close() // it tells of its last events
		if late {
			r.Out.Say("not all keys of the matching mailboxes were renewed within --timeout. The next recv continues")
		} else if err != nil {
			r.sayTrouble("renewing keys", err)
		}
		if r.taken > 0 {
			return nil
		}
		if len(owned) == 0 && r.troubles.first == nil && !late {
			r.Out.Say("no message, and no matching mailbox belongs to %s: see sealmq mailbox ls", c.Principal())
		}
		return fail.KeyChanged(r.troubles.first)
	}
}

// A leaseKeeper extends the leases of the messages that a command has received and that are not settled yet.
//
// A message that was printed with its handle is settled by another process, and the keeper learns of that when an
// extension fails. The reader may also skip a message so that it comes again. So the keeper leaves a printed message to
// its lease once it has been the oldest for the length of a lease, or a later one was settled.
type leaseKeeper struct {
	lease time.Duration // to extend by; 0 for the mailbox's
	added chan struct{}
	stop  func()

	mu   sync.Mutex
	held []*heldMessage // oldest first
}

type heldMessage struct {
	*client.Message
	length   time.Duration // of its lease
	printed  bool
	turnEnds time.Time // zero until it is printed and the oldest
	passed   bool      // its turn is over, and its lease is left to end
}

const (
	// keeperTick is how often a keeper looks at the leases that it has.
	keeperTick = client.MinLease / 10
	// keeperPatience is how long it waits for extensions. The client goes on with those that take longer.
	keeperPatience = time.Second
)

// keepLeases starts a keeper. Its stop ends it.
func keepLeases(ctx context.Context, lease time.Duration) *leaseKeeper {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var running sync.WaitGroup
	k := &leaseKeeper{lease: lease, added: make(chan struct{}, 1), stop: func() { cancel(); running.Wait() }}
	running.Go(func() {
		for ctx.Err() == nil {
			var tick <-chan time.Time
			added := k.added
			if k.count() > 0 {
				tick, added = time.After(keeperTick), nil
			}
			select {
			case <-tick:
				k.extend(ctx, false)
			case <-added:
			case <-ctx.Done():
			}
		}
	})
	return k
}

func (k *leaseKeeper) add(messages ...*client.Message) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, m := range messages {
		k.held = append(k.held, &heldMessage{Message: m, length: max(time.Until(m.LeaseEnds()), client.MinLease)})
	}
	select {
	case k.added <- struct{}{}:
	default:
	}
}

// drop stops extending the leases of messages.
func (k *leaseKeeper) drop(messages ...*client.Message) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.held = slices.DeleteFunc(k.held, func(h *heldMessage) bool { return slices.Contains(messages, h.Message) })
}

// printed notes that another process is to settle m.
func (k *leaseKeeper) printed(m *client.Message) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if i := k.index(m); i >= 0 {
		k.held[i].printed = true
	}
}

// index returns the place of m, or -1. The caller holds the lock.
func (k *leaseKeeper) index(m *client.Message) int {
	return slices.IndexFunc(k.held, func(h *heldMessage) bool { return h.Message == m })
}

func (k *leaseKeeper) count() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.held)
}

// lost reports whether the lease of a message that is not printed yet is known to be lost.
func (k *leaseKeeper) lost(ctx context.Context, m *client.Message) bool {
	if time.Now().After(m.LeaseEnds()) { // the process may have been suspended
		k.extend(ctx, false)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.index(m) < 0
}

// extend extends the leases of which a sixth has passed, or all, and forgets the messages whose lease is lost.
func (k *leaseKeeper) extend(ctx context.Context, all bool) {
	ctx, cancel := context.WithTimeout(ctx, keeperPatience)
	defer cancel()
	var answers sync.WaitGroup
	for _, m := range k.due(all) {
		answers.Go(func() {
			if err := m.Extend(ctx, k.lease); errors.Is(err, client.CodeLeaseLost) {
				k.settled(m)
			}
		})
	}
	answers.Wait()
}

// due returns the messages whose leases are to be extended.
func (k *leaseKeeper) due(all bool) (due []*client.Message) {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := time.Now()
	k.held = slices.DeleteFunc(k.held, func(h *heldMessage) bool { return h.passed && now.After(h.LeaseEnds()) })
	for i, h := range k.held {
		if i == 0 && h.printed {
			if h.turnEnds.IsZero() {
				h.turnEnds = now.Add(h.length)
			}
			h.passed = h.passed || now.After(h.turnEnds)
		}
		if !h.passed && (all || h.LeaseEnds().Sub(now) < h.length*5/6) {
			due = append(due, h.Message)
		}
	}
	return due
}

// settled forgets a message that its lease does not hold any more.
func (k *leaseKeeper) settled(m *client.Message) {
	k.mu.Lock()
	defer k.mu.Unlock()
	i := k.index(m)
	switch {
	case i < 0:
	case k.held[i].printed: // the reader has come to the earlier ones too
		k.held = slices.Delete(k.held, 0, i+1)
	default:
		k.held = slices.Delete(k.held, i, i+1)
	}
}
