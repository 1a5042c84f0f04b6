// Package fail classifies errors for users. It gives every error an exit code, an error code and a hint on what to do
// next.
package fail

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"syscall"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/advice"
	"github.com/sealmq/sealmq/internal/nodeerr"
	"github.com/sealmq/sealmq/internal/signing"
	"github.com/sealmq/sealmq/internal/sys/textfile"
	"github.com/sealmq/sealmq/manage/ca"
)

// Exit codes. Scripts depend on them, so their meanings never change.
const (
	ExitOK          = 0
	ExitFailure     = 1
	ExitUsage       = 2
	ExitNotFound    = 3
	ExitDenied      = 4
	ExitUnreachable = 5
	ExitConflict    = 6
	ExitIntegrity   = 7
	ExitLocked      = 8
	ExitPartial     = 9
	ExitEmpty       = 10
	ExitFindings    = 11
	ExitUnknown     = 12
)

// ExitCode explains an exit code: its meaning, and whether to try again.
type ExitCode struct {
	Code           int
	Meaning, Again string
}

// ExitCodes lists all exit codes for "sealmq help exit-codes".
var ExitCodes = []ExitCode{
	{ExitOK, "success, even if there was nothing to do", ""},
	{ExitFailure, "unexpected failure; for a node: its disk failed, or its port is in use", "no"},
	{ExitUsage, "invalid arguments or configuration; nothing was done", "no"},
	{ExitNotFound, "the mailbox, identity, grant or file does not exist", "no"},
	{ExitDenied, "not authenticated, or permission denied; the message says which", "no"},
	{ExitUnreachable, "the cluster is unreachable, has no leader, is full, or timed out; nothing was done",
		"yes"},
	{ExitConflict, "conflict: it already exists, was changed concurrently, or the lease expired", "no"},
	{ExitIntegrity, "invalid seal or signature; for a node: its data is corrupt or belongs to another node", "no"},
	{ExitLocked, "the node's root key is missing or wrong", "with the right key"},
	{ExitPartial, "a part is done: the output says what is left; send --reply: stored, but no reply",
		"what is left"},
	{ExitEmpty, "recv --exit-empty: there was no message", "later"},
	{ExitFindings, "doctor or service apply --check: found something wrong; see the output", "after fixing it"},
	{ExitUnknown, "unknown outcome: the response was lost, and the request may have taken effect",
		"with the same --dedup-key"},
}

// Problem is an error as users see it: the exit code, and the text on stderr.
type Problem struct {
	Exit      int
	Code      string
	Message   string
	Hint      string
	Outcome   string
	Retryable bool
	Silent    bool
}

// Error is an error with an exit code, an error code for documents, and a hint on what to do next.
type Error struct {
	Exit    int
	Code    string
	Message string
	Hint    string
	Silent  bool
	Again   bool // a retry may succeed; a client error in Err overrides this
	Err     error
}

func (f *Error) Error() string { return f.Message }

func (f *Error) Unwrap() error { return f.Err }

// Usage returns an error about how the program was called.
func Usage(format string, args ...any) error {
	return &Error{Exit: ExitUsage, Code: "usage", Message: fmt.Sprintf(format, args...)}
}

// NotFound returns an error for a name that does not exist locally.
func NotFound(hint, format string, args ...any) error {
	return &Error{Exit: ExitNotFound, Code: "not_found", Message: fmt.Sprintf(format, args...), Hint: hint}
}

// Exists returns an error for a file or directory that already exists.
func Exists(message, hint string) *Error {
	return &Error{Exit: ExitConflict, Code: "exists", Message: message, Hint: hint}
}

// Errors that several commands return. The first two only set the exit code, and print nothing.
var (
	ErrEmpty    = &Error{Exit: ExitEmpty, Silent: true, Message: "nothing there"}
	ErrAtOnce   = &Error{Exit: ExitFailure, Silent: true, Message: "exited immediately"}
	ErrNoConfig = Usage("missing --config FILE: the node's configuration file")
)

// WithHint adds a hint to an error that has none. It returns nil if err is nil.
func WithHint(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	p := Explain(err)
	if p.Hint != "" {
		return err
	}
	return &Error{Exit: p.Exit, Code: p.Code, Message: p.Message, Hint: fmt.Sprintf(format, args...), Err: err}
}

// Advise replaces the hint of an error.
func Advise(err error, format string, args ...any) error {
	p := Explain(err)
	return &Error{Exit: p.Exit, Code: p.Code, Message: p.Message, Hint: fmt.Sprintf(format, args...), Err: err}
}

// HintOn replaces the hint of an error with the given code, and returns other errors unchanged.
func HintOn(code client.Code, err error, format string, args ...any) error {
	var e *client.Error
	if !errors.As(err, &e) || e.Code != code {
		return err
	}
	return Advise(err, format, args...)
}

// Explain converts an error into a [Problem] with the exit code and hint for its kind.
func Explain(err error) Problem {
	p := Problem{Exit: ExitFailure, Code: "failure", Message: err.Error(), Outcome: "definite"}
	var (
		own     *Error
		config  ConfigErrors
		option  *nodeerr.ConfigError
		data    *nodeerr.DataError
		rootKey *nodeerr.KeyError
		system  *nodeerr.SystemError
		port    *nodeerr.PortError
		remote  *client.Error
		changed *client.KeyChangedError
		noCA    *ca.NoAuthorityError
		renew   *ca.Error
		signer  *signing.Error
	)
	switch {
	case errors.As(err, &own):
		p.Exit, p.Code, p.Hint, p.Silent, p.Retryable = own.Exit, own.Code, own.Hint, own.Silent, own.Again
		if errors.As(err, &remote) {
			p.Outcome, p.Retryable = remote.Outcome.String(), remote.Retryable
		}
	case errors.As(err, &signer):
		p.Exit, p.Code, p.Hint = classifySigning(signer)
		p.Retryable = signer.Fault == signing.Failed
	case errors.As(err, &noCA):
		p.Exit, p.Code = ExitNotFound, "not_found"
		p.Hint = "pass the CA directory that `sealmq init` created: --ca DIR\n" +
			"or run this on the CA machine, and " + advice.AsOperator
	case errors.As(err, &renew):
		p.Exit, p.Code = classifyRenewal(renew)
		p.Hint, p.Retryable = renew.Hint, renew.Kind == ca.Unreachable
	case errors.As(err, &config) && config.isOnlyLocked():
		p.Exit, p.Code, p.Hint = ExitLocked, "no_key", keyHint
	case errors.As(err, &config):
		p.Exit, p.Code, p.Hint = ExitUsage, "config", "correct the settings above, and try again. Nothing was changed"
	case errors.As(err, &option):
		p.Exit, p.Code = ExitUsage, "config"
	case errors.Is(err, nodeerr.ErrInUse):
		p.Exit, p.Code = ExitConflict, "in_use"
		p.Hint = "another sealmq server is using the data directory: stop that server first. Nothing was changed"
	case errors.Is(err, nodeerr.ErrBusy):
		p.Exit, p.Code = ExitConflict, "in_use"
		p.Hint = "a command such as reseed or recover is using the data directory: try again when it has finished"
	case errors.As(err, &data):
		p.Exit, p.Code, p.Hint = ExitIntegrity, "data", cures[data.Cure]
		if errors.Is(err, nodeerr.ErrRemoved) {
			p.Hint = "disable the service of this node. To use its host again, add a new node: sealmq node add " +
				"NAME=HOST:PORT"
		}
	case errors.As(err, &rootKey):
		p.Exit, p.Code, p.Hint = ExitLocked, "no_key", keyHint
	case errors.As(err, &system):
		p.Hint = system.Advice
	case errors.As(err, &port):
		p.Exit, p.Code, p.Hint = ExitUsage, "port_taken",
			"choose another port with --port, or let --port 0 find free ones"
	case errors.Is(err, nodeerr.ErrExists):
		p.Exit, p.Code = ExitConflict, "exists"
		p.Hint = "choose another directory, or delete this one if it is not needed"
	case errors.Is(err, nodeerr.ErrNotLoopback):
		p.Exit, p.Code = ExitUsage, "not_loopback"
		p.Hint = "for a cluster that other machines can reach, use: sealmq init"
	case errors.As(err, &changed):
		p.Exit, p.Code, p.Hint = ExitIntegrity, "key_changed", changed.Advice()
		p.Message = fmt.Sprintf("the identity key of %q has changed: it was %s, and now it is %s",
			changed.Name, changed.Pinned, changed.Offered)
	case errors.As(err, &remote):
		p = explainRemote(remote)
		if errors.Is(err, context.Canceled) && p.Exit != ExitUnknown {
			p.Exit, p.Code, p.Message, p.Hint = ExitFailure, "interrupted", "interrupted", ""
		}
	case errors.Is(err, context.Canceled):
		p.Code, p.Message = "interrupted", "interrupted"
	case errors.Is(err, syscall.EPIPE):
		p.Code, p.Message = "closed_stdout", "stdout was closed before everything was written"
	case errors.Is(err, fs.ErrNotExist):
		p.Exit, p.Code = ExitNotFound, "not_found"
	}
	return p
}

// classifyRenewal returns the exit code and the error code for a failed renewal.
func classifyRenewal(e *ca.Error) (exit int, code string) {
	switch e.Kind {
	case ca.NotFound:
		return ExitNotFound, "not_found"
	case ca.Conflict:
		return ExitConflict, "exists"
	case ca.Unconfirmed:
		return ExitPartial, "unconfirmed"
	case ca.Unreachable:
		return ExitUnreachable, "unreachable"
	case ca.Denied:
		return ExitDenied, e.Code.String()
	}
	return ExitUsage, "usage"
}

// classifySigning returns the exit code, the error code and the hint for a failure of the signing program. The keys are
// probably intact, so no hint mentions new ones.
func classifySigning(e *signing.Error) (exit int, code, hint string) {
	const manual = ". See docs/operating/hsm.md"
	switch e.Fault {
	case signing.Missing:
		return ExitUsage, "config", "set " + signing.Variable + " to the path of the signing program" + manual
	case signing.Wrong:
		return ExitIntegrity, "authorities",
			"check that the program uses the right HSM or KMS, and the right key in it" + manual
	}
	return ExitUnreachable, "unreachable",
		"check the program's access to the HSM or KMS, and run the command again" + manual
}

// FileReason returns the reason of a file error, without the path if the reason is a common one.
func FileReason(err error) string {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return "no such file"
	case errors.Is(err, fs.ErrPermission):
		return "not readable by this user"
	}
	if e, is := errors.AsType[*textfile.Error](err); is {
		return (&textfile.Error{Line: e.Line, Reason: e.Reason}).Error()
	}
	return err.Error()
}

// OfText turns an error about the content of a text file into one of usage. It returns other errors as they are.
func OfText(err error) error {
	if !errors.As(err, new(*textfile.Error)) {
		return err
	}
	return &Error{Exit: ExitUsage, Code: "usage", Message: err.Error(), Err: err}
}

// ConfigErrorsOf returns an error about a file as its only problem.
func ConfigErrorsOf(file string, err error) ConfigErrors {
	if e, is := errors.AsType[*textfile.Error](err); is {
		return ConfigErrors{{File: file, Line: e.Line, Reason: e.Reason}}
	}
	return ConfigErrors{{File: file, Reason: FileReason(err)}}
}

// Tally counts the results of a request with several items: handles, or names of mailboxes.
type Tally struct {
	Done   int
	Failed []Item
}

// Item is one failed item of a [Tally].
type Item struct {
	Name string
	Err  error
}

// Add adds the result of one item.
func (t *Tally) Add(name string, err error) {
	if err == nil {
		t.Done++
		return
	}
	t.Failed = append(t.Failed, Item{name, err})
}

// failuresTold is how many failures an error lists. The output on stdout has all of them.
const failuresTold = 10

// Err returns nil if no item failed. Otherwise the exit code is ExitPartial if some items succeeded, and that of the
// first failure if none did.
func (t *Tally) Err() error {
	if len(t.Failed) == 0 {
		return nil
	}
	first := t.Failed[0].Err
	if t.Done == 0 && len(t.Failed) == 1 {
		return first
	}
	var lines []string
	for i, f := range t.Failed {
		if i == failuresTold {
			lines = append(lines, fmt.Sprintf("and %d more", len(t.Failed)-i))
			break
		}
		lines = append(lines, f.Name+": "+Explain(f.Err).Message)
	}
	if t.Done == 0 {
		p := Explain(first)
		return &Error{Exit: p.Exit, Code: p.Code, Message: strings.Join(lines, "\n"), Hint: p.Hint, Err: first}
	}
	hint := "the output lists the result of each item; you can retry the failed items"
	if i := slices.IndexFunc(t.Failed, func(f Item) bool { return signing.IsFailure(f.Err) }); i >= 0 {
		hint = Explain(t.Failed[i].Err).Hint // The command may have left out the items that follow.
	}
	return &Error{
		Exit: ExitPartial, Code: "partial", Hint: hint,
		Message: fmt.Sprintf("%d of %d failed\n%s", len(t.Failed), len(t.Failed)+t.Done, strings.Join(lines, "\n")),
	}
}

// Typos is the maximum edit distance at which a word is suggested.
const Typos = 2

// Nearest returns up to three known words that are closest to typed, or none if typed is a known word.
func Nearest(typed string, known []string) (near []string) {
	if slices.Contains(known, typed) {
		return nil
	}
	typed = strings.ToLower(typed)
	best := min(Typos, len(typed)/2)
	for _, word := range known {
		d := Distance(typed, word)
		if len(typed) > Typos && (strings.HasPrefix(word, typed) || hasSwappedLetters(typed, word)) {
			d = min(d, 1)
		}
		if d < best {
			best, near = d, nil
		}
		if d == best && len(near) < 3 {
			near = append(near, word)
		}
	}
	return near
}

// hasSwappedLetters reports whether a is b with two neighbouring letters in the wrong order.
func hasSwappedLetters(a, b string) bool {
	for i := range len(a) - 1 {
		if a[:i]+a[i+1:i+2]+a[i:i+1]+a[i+2:] == b {
			return true
		}
	}
	return false
}

// DidYouMean returns a suffix for an error message that suggests words, or "" if there are none.
func DidYouMean(words []string) string {
	if len(words) == 0 {
		return ""
	}
	return "; did you mean " + strings.Join(words, " or ") + "?"
}

// Distance returns the number of single-letter changes from a to b (Levenshtein).
func Distance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			change := diagonal
			if a[i] != b[j] {
				change++
			}
			diagonal = row[j+1]
			row[j+1] = min(change, row[j]+1, diagonal+1)
		}
	}
	return row[len(b)]
}
