package message

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/program"
	"github.com/sealmq/sealmq/internal/tracecontext"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/wire"
)

const workHelp = `Runs PROGRAM once for each message in a mailbox that you own, or in all mailboxes that
match a wildcard pattern, until interrupted. PROGRAM is started without a shell and reads
the body from standard input. Its exit code decides what happens to the message:

  0              success: the message is acknowledged
  75             retry later: it is redelivered after --later, and no failure is counted
  65             permanent failure: it moves to the dead-letter queue; see sealmq dead
  anything else  failure, as is being killed by a signal: it is retried after the mailbox's
                 backoff, and dead-lettered at the mailbox's failure limit (default 20)

After a failure, the exit code is stored as the message's last error, which "sealmq peek"
and "sealmq dead show" report. --record-stderr adds the end of the program's standard
error, sealed so that only the mailbox's owner can read it.

These environment variables describe the message:

  SEALMQ_MESSAGE_ID, _SENDER, _TRUST, _MAILBOX, _SEQ, _ATTEMPT, _SENT_AT, _SIZE,
  _CONTENT_TYPE, _REPLY_TO, _CORRELATION, _PRIORITY
  SEALMQ_MESSAGE_SIGNED    true if the sender's organisation has signed its name, or false
  SEALMQ_MESSAGE_AFTER_GAP true if an earlier message of its ordering key was lost, or false
  SEALMQ_MESSAGE_INBOX_KEY the key under which to record that the message was handled
  SEALMQ_MESSAGE_HEADERS   all headers, as a JSON object
  SEALMQ_HEADER_TRACE_ID   the header trace-id, and likewise for other simple names
  TRACEPARENT, TRACESTATE  its W3C trace context, if it has a valid one

The lease (visibility timeout) is extended automatically while the program runs. Delivery
is at least once, so make the program idempotent. When the program exits, any processes
that it left running are killed.

To send onward without duplicates, the program runs "sealmq send --step NAME" on every
delivery. That command finds the message in SEALMQ_MESSAGE_STEP_ORIGIN.

A program that exceeds --hard-time-limit is terminated with its child processes, and killed
if it still runs after the --grace period. The exit codes 65 and 75 keep their meaning. Any
other end is a failure, even exit code 0, and the worker continues. Without a limit, a
program that hangs keeps its message.

Messages with the same ordering key (send --order-key) run one after another, whatever
--concurrency is and however many workers there are. A message that is retried holds up
the later messages of its key, and no others.

After Ctrl-C or SIGTERM, no new program starts, and running programs have the --grace
period to finish. They are then terminated, and their messages are returned without
counting a failure. If PROGRAM cannot be started, its message is returned in the same way
and the command exits with an error.

With --reply, if the program exits with 0, its standard output (up to 1 MiB) is sent as
the reply before the message is acknowledged. A message that has a correlation but no
reply-to mailbox is itself a reply. It is processed, but gets no reply.`

const workExample = `  sealmq work jobs -- ./handle-job
  sealmq work 'billing.>' --concurrency 8 -- python3 bill.py
  sealmq work jobs --hard-time-limit 5m -- ./handle-job
  sealmq work shout --reply -- tr a-z A-Z`

// The exit codes by which a program gives a verdict. They are EX_DATAERR and EX_TEMPFAIL of sysexits.h, and part of
// the interface.
const (
	programNever = 65
	programLater = 75
)

// concurrencyMost bounds --concurrency: each running program takes a thread and several file descriptors.
const concurrencyMost = 1000

// NewWorkCommand returns the command "sealmq work".
func NewWorkCommand(a *cli.App) *cobra.Command {
	w := &work{App: a}
	c := &cobra.Command{
		Use: "work MAILBOX|PATTERN [flags] -- PROGRAM [ARG...]", Short: "Run a program for each message",
		Long: workHelp, Example: workExample,
		Args: func(cmd *cobra.Command, args []string) error {
			if cmd.ArgsLenAtDash() != 1 || len(args) < 2 {
				return errors.New("expected one mailbox or pattern, then --, then the program")
			}
			return nil
		},
		ValidArgsFunction: func(cmd *cobra.Command, args []string, begun string) ([]string, cobra.ShellCompDirective) {
			if len(args) == 0 {
				return a.Complete(cmd, "MAILBOX", begun)
			}
			return a.Complete(cmd, "FILE", begun)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			w.args = args[1:]
			return w.run(cmd.Context(), args[0])
		},
	}
	f := c.Flags()
	f.IntVar(&w.concurrency, "concurrency", 1, "run up to `N` programs concurrently")
	f.BoolVar(&w.reply, "reply", false, "send the program's standard output as the reply")
	f.StringVar(&w.hardTimeLimit, "hard-time-limit", "none",
		"terminate a program that runs for longer than this `TIME`, and fail its message")
	f.DurationVar(&w.grace, "grace", 20*time.Second,
		"how long programs may continue after an interrupt, or after their time limit")
	f.DurationVar(&w.later, "later", 30*time.Second, "retry delay after exit code 75, 100ms to 12h")
	f.DurationVar(&w.lease, "lease", 0,
		"visibility timeout: how long a crashed worker's messages stay leased, 1s to 12h (default: "+
			"the mailbox's lease)")
	f.BoolVar(&w.expired, "expired", false, "also handle requeued messages that are too old for other receivers")
	f.BoolVar(&w.recordStderr, "record-stderr", false,
		"add the last 400 bytes of a failed program's standard error to the message's last error")
	f.BoolVar(&w.passCredentials, "pass-credentials", false,
		"give the program this command's credentials, so that it can act as the service")
	return c
}

type work struct {
	*cli.App
	concurrency         int
	grace, later, lease time.Duration
	hardTimeLimit       string
	reply, expired      bool
	passCredentials     bool
	recordStderr        bool

	path  string   // of the program
	args  []string // its name as it was given, and its arguments
	env   []string // what it inherits
	limit runLimit

	client   *client.Client
	programs *program.Set
	taking   context.Context         // ends when no more messages are taken
	giveUp   context.CancelCauseFunc // ends taking
}

func (w *work) check() (err error) {
	switch {
	case w.concurrency < 1 || w.concurrency > concurrencyMost:
		return fail.Usage("--concurrency %d: must be from 1 to %d", w.concurrency, concurrencyMost)
	case w.grace < 0:
		return fail.Usage("--grace must not be negative")
	case w.later < 100*time.Millisecond || w.later > client.MaxDelay:
		return fail.Usage("--later %v: must be from 100ms to %v", w.later, client.MaxDelay)
	}
	if w.limit, err = parseRunLimit(w.hardTimeLimit, w.grace); err != nil {
		return err
	}
	if w.path, err = exec.LookPath(w.args[0]); err != nil {
		return w.cannotStart(err)
	}
	return parse.CheckLease(w.lease)
}

func (w *work) run(ctx context.Context, mailbox string) error {
	if err := w.check(); err != nil {
		return err
	}
	if w.passCredentials && w.CredentialsFile() == "" {
		return fail.Usage("--pass-credentials requires a credentials file or $SEALMQ_CREDENTIALS")
	}
	ctx, stop := cli.UntilSignal(joinTrace(ctx, w.App))
	defer stop()
	w.env, w.OnEvent = w.chooseCredentials(inheritable(os.Environ())), w.sayWorkEvent
	var err error
	if w.client, err = w.Connect(ctx); err != nil {
		return err
	}
	defer w.client.Close()
	if err := program.HideProcess(); err != nil {
		w.Out.Say("warning: programs may be able to read the environment of this process: %v", err)
	}
	if w.programs, err = program.NewSet(); err != nil {
		return err
	}
	defer w.programs.Close()
	w.taking, w.giveUp = context.WithCancelCause(ctx)
	defer w.giveUp(nil)
	defer context.AfterFunc(w.taking, func() {
		w.Out.Say("stopping: running programs have %v to finish", w.grace)
	})()
	options := []client.SubscribeOption{
		client.Concurrency(w.concurrency), client.Grace(w.grace), client.Lease(w.lease), client.Large(),
		client.PerKey(1), // a round trip costs little beside a process, and a crash then repeats only one message
		client.Observe(client.Hooks{End: func(h client.Handled) {
			w.Out.Detail("%s: %s after %.1f ms", aboutJob(h.Message), h.Verdict, api.Millis(h.Took))
		}}),
	}
	if w.expired {
		options = append(options, client.Expired())
	}
	err = w.client.Work(w.taking, mailbox, w.handle, options...)
	if cause, own := errors.AsType[*fail.Error](context.Cause(w.taking)); own {
		return cause
	}
	return fail.Needs(wire.ActionReceive|wire.ActionAck, mailbox, w.client, err)
}

// errRelease gives a message back as if it had not been delivered.
var errRelease = client.NackWith(nil, client.Release())

// errInterrupted gives back a message whose program has started, without a failure.
var errInterrupted = client.NackWith(nil, client.Interrupted())

// handle runs the program for one message, and returns the verdict.
func (w *work) handle(ctx context.Context, m *client.Message) error {
	reply := w.reply && !ops.IsAnswer(m)
	if reply {
		// A program whose answer cannot be delivered would be run again for every failure that the message is allowed.
		look, cancel := w.Request(ctx)
		_, _, err := w.client.KeysUntil(look, ops.AnswerMailbox(m))
		cancel()
		if errors.Is(err, client.CodeNotFound) || errors.Is(err, client.CodePermissionDenied) {
			return fmt.Errorf("the program was not run, because a reply cannot be sent to %s: %w", ops.AnswerMailbox(m),
				fail.Needs(wire.ActionSend, ops.AnswerMailbox(m), w.client, err))
		}
	}
	trace := tracecontext.FromMessage(m.Headers)
	cmd := &exec.Cmd{
		Path: w.path, Args: w.args, Env: replaceTrace(slices.Concat(w.env, messageVariables(m)), trace),
		Stdout: w.Out.Stdout, Stderr: w.Out.Stderr,
	}
	var output answerBuffer
	if reply {
		cmd.Stdout = &output
	}
	stderr := stderrTail{to: w.Out.Stderr}
	if w.recordStderr {
		cmd.Stderr = &stderr
	}
	p, err := startJob(w.programs, cmd)
	if err != nil {
		return w.notStarted(err)
	}
	exit, err := p.finish(ctx, m.Open(ctx), reply, w.limit)
	p.stdout.redirect(io.Discard)
	p.stderr.redirect(w.Out.Stderr)
	switch {
	case errors.Is(err, errLateSuccess):
		return stderr.failure(w.limit.explainFailure(err), 0)
	case p.overdue && err != nil:
		return client.NackWith(fmt.Errorf("the program exceeded its time limit of %v", w.limit.time))
	case p.overdue && exit != nil:
		return w.verdictOf(exit, &stderr, true)
	case ctx.Err() != nil && (err != nil || exit != nil):
		return ctx.Err()
	case errors.Is(err, errStreamOpen):
		return errors.New("the reply may be incomplete, because a child process keeps the program's standard output " +
			"open: make the program wait for that process, or redirect its output")
	case err != nil:
		return client.NackWith(fmt.Errorf("the body cannot be read: %w", err), stepAside(err)...)
	case output.overflow:
		return errors.New(
			"the program's reply is larger than 1 MiB: make it write less, or make it send the result itself")
	case exit != nil:
		return w.verdictOf(exit, &stderr, false)
	}
	if !reply {
		return nil
	}
	if err := w.sendReply(tracecontext.NewContext(ctx, trace), m, output.body); err != nil {
		return fmt.Errorf("sending the reply to %s: %w", ops.AnswerMailbox(m), err)
	}
	return nil
}

// sendReply sends a program's output. It waits until an outage has ended, so that the program need not run again.
func (w *work) sendReply(ctx context.Context, m *client.Message, body []byte) error {
	for {
		send, cancel := w.Request(ctx)
		err := ops.SendAnswer(send, w.client, m, body)
		cancel()
		if !client.IsOutage(err) {
			return err
		}
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return err
		}
	}
}

// verdictOf returns the verdict for a program that has not succeeded. overdue says that it has exceeded its time limit.
func (w *work) verdictOf(err error, stderr *stderrTail, overdue bool) error {
	exit, exited := errors.AsType[*exec.ExitError](err)
	switch {
	case !exited:
		return err
	case exit.ExitCode() == programLater:
		return client.NotNow(w.later)
	case exit.ExitCode() == programNever:
		return stderr.failure(fmt.Errorf("the program reported a permanent failure: %w", err), exit.ExitCode(),
			client.Final())
	case overdue:
		return stderr.failure(w.limit.explainFailure(err), exit.ExitCode())
	case !w.reply && program.HasNoReader(w.Out.Stdout), program.HasNoReader(w.Out.Stderr):
		// Every program that prints would fail. Ctrl-C causes this too, by ending the rest of a pipeline.
		w.giveUp(&fail.Error{Exit: fail.ExitFailure, Code: "closed_stdout",
			Message: "the output of the programs was closed"})
		return errInterrupted
	case program.WasAskedToStop(exit) && trueEnd(w.taking) != nil:
		return errInterrupted // a service manager has signalled all processes of the service
	}
	return stderr.failure(fmt.Errorf("the program failed: %w", err), exit.ExitCode())
}

// notStarted releases the message of a program that did not start, without counting a failure. It stops the command
// unless the cause is temporary.
func (w *work) notStarted(err error) error {
	passing := []error{syscall.EAGAIN, syscall.ENOMEM, syscall.EMFILE, syscall.ENFILE, syscall.ETXTBSY}
	if !slices.ContainsFunc(passing, func(e error) bool { return errors.Is(err, e) }) {
		w.giveUp(w.cannotStart(err))
		return errRelease
	}
	w.Out.Line(w.cannotStart(err).Error() + "; trying again")
	select {
	case <-time.After(time.Second):
	case <-w.taking.Done():
	}
	return errRelease
}

func (w *work) cannotStart(err error) error {
	e := program.CannotStart(w.args[0], err)
	e.Hint += ". No failure was counted for any message"
	return e
}

// sayWorkEvent prints what goes wrong while the work goes on.
func (w *work) sayWorkEvent(e client.Event) {
	about := e.Mailbox
	if e.Message != nil {
		about = aboutJob(e.Message)
	}
	switch e.Kind {
	case client.EventRecovered:
		w.Out.Say("the cluster is reachable again")
	case client.EventOutage:
		w.Out.Say("waiting for the cluster: %v", e.Err)
	case client.EventDead:
		w.Out.Line(about + ": the message was moved to the dead-letter queue; see sealmq dead ls " + e.Mailbox)
	case client.EventError:
		line := about + ": " + e.Err.Error()
		if own, ok := errors.AsType[*fail.Error](e.Err); ok && own.Hint != "" {
			line += "; " + own.Hint
		}
		w.Out.Line(line)
	}
}

func aboutJob(m *client.Message) string {
	return fmt.Sprintf("%s: seq %d from %s, attempt %d", m.Mailbox, m.Seq, m.Sender, m.Attempt) + aboutGap(m)
}

// answerBuffer collects a program's output, up to the size of one message.
type answerBuffer struct {
	body     []byte
	overflow bool
}

func (a *answerBuffer) Write(b []byte) (int, error) {
	if a.overflow = a.overflow || len(a.body)+len(b) > wire.BodyBytes; a.overflow {
		return 0, client.CodeTooLarge
	}
	a.body = append(a.body, b...)
	return len(b), nil
}

// Apart from the trace context, every variable that describes a message has one of these prefixes, so a sender can set
// no other, such as PATH.
const (
	messagePrefix = "SEALMQ_MESSAGE_"
	headerPrefix  = "SEALMQ_HEADER_"
)

// stepOriginName follows messagePrefix in the variable that "send --step" reads.
const stepOriginName = "STEP_ORIGIN"

// inheritable removes the variables from an environment that a program would take for those of its message.
func inheritable(environment []string) []string {
	return slices.DeleteFunc(environment, func(v string) bool {
		v = strings.ToUpper(v) // Windows ignores the case of names
		return strings.HasPrefix(v, messagePrefix) || strings.HasPrefix(v, headerPrefix)
	})
}

// messageVariables returns the environment variables that describe a message.
func messageVariables(m *client.Message) (environment []string) {
	set := func(name, value string) {
		if !strings.Contains(value, "\x00") { // no program could be started with that
			environment = append(environment, name+"="+value)
		}
	}
	headers := client.Headers{}
	maps.Copy(headers, m.Headers)
	for _, v := range [][2]string{
		{"ID", m.ID.String()}, {"SENDER", m.Sender}, {"TRUST", m.Trust}, {"MAILBOX", m.Mailbox},
		{"SEQ", strconv.FormatUint(m.Seq, 10)}, {"ATTEMPT", strconv.Itoa(m.Attempt)},
		{"SENT_AT", api.Time(m.SentAt).String()}, {"SIZE", strconv.FormatInt(m.Size(), 10)},
		{"CONTENT_TYPE", m.ContentType}, {"REPLY_TO", m.ReplyTo}, {"CORRELATION", hex.EncodeToString(m.Correlation)},
		{"PRIORITY", m.Priority.String()}, {"SIGNED", strconv.FormatBool(m.Signed)},
		{"AFTER_GAP", strconv.FormatBool(m.AfterGap)}, {"INBOX_KEY", m.InboxKey()}, {stepOriginName, m.StepOrigin()},
		{"HEADERS", strings.TrimSuffix(string(api.Marshal(headers)), "\n")},
	} {
		set(messagePrefix+v[0], v[1])
	}
	claims := map[string]int{}
	for name := range headers {
		claims[headerVariable(name)]++
	}
	for _, name := range headers.Keys() {
		// If two headers share a variable, neither gets it: one could pose as the other.
		if variable := headerVariable(name); variable != "" && claims[variable] == 1 {
			set(variable, headers[name])
		}
	}
	return environment
}

// headerVariable returns the name of the variable for a header, or "" if the header's name is not fit for one.
func headerVariable(name string) string {
	name = strings.NewReplacer("-", "_", ".", "_").Replace(strings.ToUpper(name))
	if strings.Trim(name, "ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_") != "" {
		return ""
	}
	return headerPrefix + name
}

// NewWorkGuardCommand returns the command "sealmq work-guard".
func NewWorkGuardCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: program.GuardCommand, Short: "Stop the programs of a command that was killed", Hidden: true,
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error { return program.RunGuard(a.Stdin) },
	}
}
