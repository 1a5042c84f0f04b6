package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"syscall"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/local"
	"github.com/sealmq/sealmq/wire"
)

// Exit codes. They are part of the interface, and none ever gets another meaning.
const (
	exitDone        = 0
	exitFailure     = 1
	exitUsage       = 2
	exitNotFound    = 3
	exitDenied      = 4
	exitUnreachable = 5
	exitConflict    = 6
	exitIntegrity   = 7
	exitLocked      = 8
	exitPartial     = 9
	exitEmpty       = 10
	exitFindings    = 11
	exitUnknown     = 12
)

// exitCode explains an exit code: its meaning, and whether to try again.
type exitCode struct {
	code           int
	meaning, again string
}

var exitCodes = []exitCode{
	{exitDone, "success, also if there was nothing to do", ""},
	{exitFailure, "unexpected failure; for a node: its disk failed, or its port is taken", "no"},
	{exitUsage, "wrong arguments or configuration; nothing was done", "no"},
	{exitNotFound, "the mailbox, identity, grant or file does not exist", "no"},
	{exitDenied, "not authenticated, or a right is missing; the message says which", "no"},
	{exitUnreachable, "the cluster cannot be reached, has no leader, is full, or took too long; nothing was done",
		"yes"},
	{exitConflict, "conflict: it exists already, has changed meanwhile, or the lease has ended", "no"},
	{exitIntegrity, "a seal or signature is wrong; for a node: its data is damaged or another node's", "no"},
	{exitLocked, "the node's root key is missing or wrong", "with the right key"},
	{exitPartial, "partly done: the output lists what failed; send --reply: stored, but no answer came",
		"what failed"},
	{exitEmpty, "recv --exit-empty: there was no message", "later"},
	{exitFindings, "doctor: something is wrong, and the output says what", "when that is mended"},
	{exitUnknown, "unknown: the answer was lost, and it may have been done", "with the same --dedup-key"},
}

// problem is an error as users see it: the exit code, and the text on stderr.
type problem struct {
	exit      int
	code      string
	message   string
	hint      string
	outcome   string
	retryable bool
	silent    bool
}

func (p problem) document() errorDoc {
	return errorDoc{
		Kind: "Error", Code: p.code, Message: p.message, Hint: p.hint, Outcome: p.outcome, Retryable: p.retryable,
	}
}

// failure is an error that this program itself returns.
type failure struct {
	exit    int
	code    string
	message string
	hint    string
	silent  bool
	again   bool // trying again may help; a client's error in err overrides it
	err     error
}

func (f *failure) Error() string { return f.message }

func (f *failure) Unwrap() error { return f.err }

// usage returns an error about how the program was called.
func usage(format string, args ...any) error {
	return &failure{exit: exitUsage, code: "usage", message: fmt.Sprintf(format, args...)}
}

// failedDisk returns the error of a node whose disk can no longer be trusted.
func failedDisk(err error) error {
	return &failure{
		exit: exitFailure, code: "disk_failed", message: "a write or fsync failed: " + err.Error(), err: err,
		hint: "check the disk before you start this node again. What was acknowledged is safe: the other nodes have it",
	}
}

// cannotListen returns the error of a node that does not get its port. That may pass, so a unit starts it again.
func cannotListen(p configProblem) error {
	return &failure{
		exit: exitFailure, code: "listen", message: p.Error(), again: true,
		hint: "see who listens there with: ss -ltnp. Stop that program, or choose another port. Nothing was changed",
	}
}

// keyServiceFailed returns the error of a node whose key service does not answer. After a power cut it may only be
// slower than the node, so a unit starts the node again.
func keyServiceFailed(p configProblem) error {
	return &failure{
		exit: exitUnreachable, code: "key_service", message: p.Error(), again: true,
		hint: "try again when the key service answers. Nothing was changed",
	}
}

// keyHint is the advice for a missing or wrong root key.
const keyHint = "only this node's own root key opens its data: bring that back. If you are replacing it, name it as " +
	"old_root_key. Nothing was changed"

// notThere returns an error about a name that does not exist here.
func notThere(hint, format string, args ...any) error {
	return &failure{exit: exitNotFound, code: "not_found", message: fmt.Sprintf(format, args...), hint: hint}
}

var (
	errEmpty    = &failure{exit: exitEmpty, silent: true, message: "nothing there"}
	errAtOnce   = &failure{exit: exitFailure, silent: true, message: "ended at once"}
	errNoConfig = usage("missing --config FILE: the configuration of the node")
)

// withHint adds advice to an error that has none.
func withHint(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	p := explain(err)
	if p.hint != "" {
		return err
	}
	return &failure{exit: p.exit, code: p.code, message: p.message, hint: fmt.Sprintf(format, args...), err: err}
}

// advise replaces the advice of an error.
func advise(err error, format string, args ...any) error {
	p := explain(err)
	return &failure{exit: p.exit, code: p.code, message: p.message, hint: fmt.Sprintf(format, args...), err: err}
}

// hintOn replaces the advice of an error with the given code, and returns other errors unchanged.
func hintOn(code client.Code, err error, format string, args ...any) error {
	var e *client.Error
	if !errors.As(err, &e) || e.Code != code {
		return err
	}
	return advise(err, format, args...)
}

// explain turns an error into a problem. Each kind of error has its exit code and its advice here.
func explain(err error) problem {
	p := problem{exit: exitFailure, code: "failure", message: err.Error(), outcome: "definite"}
	var (
		own     *failure
		config  configErrors
		option  *broker.ConfigError
		data    *broker.DataError
		rootKey *broker.KeyError
		system  *broker.SystemError
		port    *local.PortError
		remote  *client.Error
		changed *client.KeyChangedError
	)
	switch {
	case errors.As(err, &own):
		p.exit, p.code, p.hint, p.silent, p.retryable = own.exit, own.code, own.hint, own.silent, own.again
		if errors.As(err, &remote) {
			p.outcome, p.retryable = remote.Outcome.String(), remote.Retryable
		}
	case errors.As(err, &config) && config.locked():
		p.exit, p.code, p.hint = exitLocked, "no_key", keyHint
	case errors.As(err, &config):
		p.exit, p.code, p.hint = exitUsage, "config", "correct the settings above, and try again. Nothing was changed"
	case errors.As(err, &option):
		p.exit, p.code = exitUsage, "config"
	case errors.Is(err, broker.ErrInUse):
		p.exit, p.code = exitConflict, "in_use"
		p.hint = "another sealmq server is using it: stop that one first. Nothing was changed"
	case errors.Is(err, broker.ErrBusy):
		p.exit, p.code = exitConflict, "in_use"
		p.hint = "a command such as reseed or recover is using it: try again when that has ended"
	case errors.As(err, &data):
		p.exit, p.code, p.hint = exitIntegrity, "data", cures[data.Cure]
	case errors.As(err, &rootKey):
		p.exit, p.code, p.hint = exitLocked, "no_key", keyHint
	case errors.As(err, &system):
		p.hint = system.Advice
	case errors.As(err, &port):
		p.exit, p.code, p.hint = exitUsage, "port_taken",
			"choose another port with --port, or let --port 0 find free ones"
	case errors.Is(err, local.ErrExists):
		p.exit, p.code = exitConflict, "exists"
		p.hint = "choose another directory, or delete this one if nobody needs it"
	case errors.Is(err, local.ErrNotLoopback):
		p.exit, p.code = exitUsage, "not_loopback"
		p.hint = "to reach a cluster from other machines, make it with: sealmq init"
	case errors.As(err, &changed):
		p.exit, p.code, p.hint = exitIntegrity, "key_changed", changed.Advice()
		p.message = fmt.Sprintf("the identity key of %q has changed: it was %s, and now it is %s",
			changed.Name, changed.Pinned, changed.Offered)
	case errors.As(err, &remote):
		p = explainRemote(remote)
		if errors.Is(err, context.Canceled) && p.exit != exitUnknown {
			p.exit, p.code, p.message, p.hint = exitFailure, "interrupted", "interrupted", ""
		}
	case errors.Is(err, context.Canceled):
		p.code, p.message = "interrupted", "interrupted"
	case errors.Is(err, syscall.EPIPE):
		p.code, p.message = "closed_stdout", "stdout was closed before everything was written"
	case errors.Is(err, fs.ErrNotExist):
		p.exit, p.code = exitNotFound, "not_found"
	}
	return p
}

// cures are the advice for data that a node cannot use.
var cures = map[broker.Cure]string{
	broker.CureNone: "nothing was changed",
	broker.CureReseed: "run sealmq reseed --config FILE, then start this node again: it copies the state from the " +
		"other nodes",
	broker.CureReplace: "bring back the data that this node had last. If it is lost, move the data directory aside, " +
		"run sealmq reseed --config FILE and start the node: it copies the state from the other nodes",
	broker.CureCopy: "no other node has this data: restore the data directory from a copy",
}

// nodeExits are the exit codes for the answers of nodes. If the outcome is unknown, it is exitUnknown instead.
var nodeExits = map[wire.Code]int{
	wire.CodeInternal:           exitFailure,
	wire.CodeBadRequest:         exitUsage,
	wire.CodeUnsupportedVersion: exitFailure,
	wire.CodeUnsupported:        exitFailure,
	wire.CodeTooLarge:           exitUsage,
	wire.CodeUnauthenticated:    exitDenied,
	wire.CodePermissionDenied:   exitDenied,
	wire.CodeNotFound:           exitNotFound,
	wire.CodeExists:             exitConflict,
	wire.CodePreconditionFailed: exitConflict,
	wire.CodeNotLeader:          exitUnreachable,
	wire.CodeUnavailable:        exitUnreachable,
	wire.CodeOverloaded:         exitUnreachable,
	wire.CodeRateLimited:        exitUnreachable,
	wire.CodeFull:               exitUnreachable,
	wire.CodeShuttingDown:       exitUnreachable,
	wire.CodeTimeout:            exitUnreachable,
	wire.CodeLeadershipLost:     exitFailure,
	wire.CodeClockSkew:          exitConflict,
	wire.CodeSessionUnknown:     exitFailure,
	wire.CodeSessionLimit:       exitConflict,
	wire.CodeMailboxGone:        exitNotFound,
	wire.CodeIDConflict:         exitConflict,
	wire.CodeIDTooOld:           exitConflict,
	wire.CodeLeaseLost:          exitConflict,
	wire.CodeNoKey:              exitConflict,
	wire.CodePlainRefused:       exitFailure,
	wire.CodeWrongCluster:       exitDenied,
	wire.CodeIdle:               exitUnreachable,
	wire.CodeExpired:            exitConflict,
	wire.CodePaused:             exitUnreachable,
}

// clientExits are the exit codes for codes that only the client gives.
var clientExits = map[client.Code]int{
	client.CodeUnreachable: exitUnreachable,
	client.CodeKeyChanged:  exitIntegrity,
	client.CodeBadSeal:     exitIntegrity,
	client.CodeClosed:      exitFailure,
	client.CodePanic:       exitFailure,
	client.CodeConfig:      exitUsage,
}

// exitFor returns the exit code for a code of the client. The client uses the names of the nodes' codes. A code that
// only a newer node knows is an unexpected failure.
func exitFor(code client.Code) int {
	if exit, own := clientExits[code]; own {
		return exit
	}
	for answer, exit := range nodeExits {
		if answer.String() == string(code) {
			return exit
		}
	}
	return exitFailure
}

func explainRemote(e *client.Error) problem {
	p := problem{
		exit: exitFor(e.Code), code: string(e.Code), hint: e.Hint, outcome: e.Outcome.String(), retryable: e.Retryable,
	}
	plain := *e
	plain.Hint = ""
	p.message = plain.Error()
	switch {
	case e.Outcome == client.Unknown:
		p.exit = exitUnknown
		p.hint = strings.TrimSuffix("it may have been done: check before you repeat it\n"+p.hint, "\n")
	case p.hint != "":
	case e.Code == client.CodeUnreachable, e.Code == client.CodeTimeout:
		p.hint = "is the cluster running? To start one on this machine: sealmq dev"
	case p.exit == exitUnreachable:
		p.hint = "the cluster is there, but cannot do this now: look at `sealmq status`, then try again"
	case errors.Is(e, wire.ErrName):
		p.hint = "a name has parts of a-z, 0-9, - and _ with dots between them, such as team.orders"
	case e.Code == client.CodeConfig:
		p.hint = "correct what the message names, and try again. Nothing was sent"
	}
	return p
}
