package transport

import (
	"context"
	"errors"
	"io"
	"net"

	"github.com/sealmq/sealmq/client/internal/errs"
)

// A stepError is the failure of an attempt.
type stepError struct {
	step    step
	address string
	err     error
}

func (e *stepError) Error() string { return e.address + ": " + e.err.Error() }

func (e *stepError) Unwrap() error { return e.err }

// isRefusal reports whether dialling failed quickly: the name is unknown, nothing listens, or no route leads there.
func (e *stepError) isRefusal() bool {
	return e.step < stepHandshake && !isTimeout(e.err) && !errors.Is(e.err, context.Canceled)
}

// suggestsCrowd reports whether the server accepted the connection, and then was too slow or closed it without a
// reason. A node does both if thousands of clients come at once.
func (e *stepError) suggestsCrowd() bool {
	broken := errors.As(e.err, new(*net.OpError)) && !isAlert(e.err)
	closed := errors.Is(e.err, io.EOF) || errors.Is(e.err, io.ErrUnexpectedEOF)
	return e.step >= stepHandshake && (broken || closed || isTimeout(e.err))
}

// describe names the step that failed, and says what to do about it.
func (e *stepError) describe() (what, hint string) {
	how := " failed"
	if isTimeout(e.err) {
		how = " timed out"
	}
	host, _, _ := net.SplitHostPort(e.address)
	if other, ok := errors.AsType[otherNodeError](e.err); ok {
		return "the certificate at " + e.address + " names node " + other.node,
			"If this lasts, correct the node's address in the context, or its DNS record"
	}
	switch {
	case e.step == stepLookup:
		return "the DNS lookup of " + host + how, "Check the name, and the name servers of this host"
	case e.step == stepHandshake:
		return "the TLS handshake with " + e.address + how,
			"Check that this is a node's client port, that the node allows this host's address, and the node's log"
	case e.step == stepHello:
		return "the first request to " + e.address + how, "The node may be overloaded. Check its log"
	case host != "localhost" && !net.ParseIP(host).IsLoopback(): // For this machine, commands have better advice.
		hint = "Check that the node is running, that its address is correct, and that no firewall blocks it"
	}
	return "the TCP connection to " + e.address + how, hint
}

// noConnectionError returns the retryable error for a node that was not reached. The step is part of the detail,
// because the error of a call that runs out of time keeps only that. node is the result of describeNode.
func noConnectionError(node string, err error) *errs.Error {
	e := errs.Unreachable(err, "no connection to node %s", node)
	if failure, ok := errors.AsType[*stepError](err); ok {
		what, hint := failure.describe()
		e.Detail, e.Hint = e.Detail+": "+what, hint
	}
	return e
}

// allRefusedError returns the error for a cluster whose nodes all refuse connections. why is the error of one node.
func allRefusedError(why error) *errs.Error {
	e := *errs.As(why)
	if !errors.As(why, new(*net.DNSError)) {
		e.Detail = "every node refuses the connection"
	}
	return &e
}

func isTimeout(err error) bool {
	var slow interface{ Timeout() bool }
	return errors.As(err, &slow) && slow.Timeout()
}
