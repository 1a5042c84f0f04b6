package client

import (
	"testing"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

func TestClassifySendErrors(t *testing.T) {
	node := func(code wire.Code) *Error { return itemError(code, 0) }
	local := func(code Code, cause error) *Error { return errs.New(code, cause, "") }
	owner := func(name string) *sendOptions { return &sendOptions{owner: &pinstore.Expected{Name: name}} }
	type row struct {
		name    string
		err     *Error
		message Pending
		retry   sendRetry
		repair  sendRepair
		unknown bool
		code    Code // if it differs from that of err
	}
	rows := []row{
		{name: "lost reply", err: wrongResults(), retry: retryLater, unknown: true},
		{name: "not sent", err: errs.Unreachable(errs.ErrNotSent, ""), retry: retryLater},
		{name: "after a lost reply", err: node(wire.CodeNotFound), message: Pending{unknown: true}, unknown: true},
		{name: "fail fast", err: node(wire.CodeFull), message: Pending{extra: &sendOptions{failFast: true}}},
		{name: "fail fast", err: node(wire.CodePaused), message: Pending{extra: &sendOptions{failFast: true}}},
		{name: "fail fast", err: node(wire.CodeOverloaded), message: Pending{extra: &sendOptions{failFast: true}},
			retry: retryLater},
		{name: "piece", err: node(wire.CodePreconditionFailed), message: Pending{extra: &sendOptions{piece: true}},
			retry: retryNow},
		{name: "delayed", err: node(wire.CodeBadRequest), message: Pending{extra: &sendOptions{due: 1}}},
		{name: "last repair", err: node(wire.CodeSessionUnknown), message: Pending{fixed: fixesMost - 1},
			retry: retryNow, repair: repairSessionHeader},
		{name: "too many repairs", err: node(wire.CodeSessionUnknown), message: Pending{fixed: fixesMost},
			repair: repairSessionHeader},
		{name: "exhausted", err: local(CodeBadRequest, envelope.ErrSessionExhausted), retry: retryNow,
			repair: repairNewSession},
		{name: "due too late", err: local(CodeBadRequest, expiresFirstError{}), message: Pending{rechecked: true}},
		{name: "due too late, old TTL", err: local(CodeBadRequest, expiresFirstError{}), retry: retryNow,
			repair: repairResolve},
		{name: "new key", err: local(CodeKeyChanged, nil), message: Pending{extra: owner("bob")}, retry: retryNow,
			repair: repairResolve},
		{name: "rechecked", err: local(CodeKeyChanged, nil), message: Pending{extra: owner("bob"), rechecked: true}},
		{name: "other owner", err: local(CodeKeyChanged, nil), message: Pending{extra: owner("eve")}},
		{name: "own clock", err: local(CodeClockSkew, nil), retry: retryNow, repair: repairNewSession},
		{name: "rechecked", err: local(CodeClockSkew, nil), message: Pending{rechecked: true}},
	}
	byCode := map[wire.Code]row{ // all other codes are permanent and definite
		wire.CodeInternal:       {unknown: true},
		wire.CodeNotLeader:      {retry: retryLater},
		wire.CodeUnavailable:    {retry: retryLater},
		wire.CodeOverloaded:     {retry: retryLater},
		wire.CodeRateLimited:    {retry: retryLater},
		wire.CodeFull:           {retry: retryLater},
		wire.CodeShuttingDown:   {retry: retryLater},
		wire.CodeIdle:           {retry: retryLater},
		wire.CodePaused:         {retry: retryLater},
		wire.CodeTimeout:        {retry: retryLater, unknown: true},
		wire.CodeLeadershipLost: {retry: retryLater, unknown: true},
		wire.CodeClockSkew:      {retry: retryNow, repair: repairResolve},
		wire.CodeSessionUnknown: {retry: retryNow, repair: repairSessionHeader},
		wire.CodeMailboxGone:    {retry: retryNow, repair: repairResolve},
		wire.CodeExpired:        {retry: retryNow, repair: repairNewSession},
		wire.Code(wire.Codes()): {unknown: true}, // from a newer node
	}
	for code := wire.Code(1); int(code) <= wire.Codes(); code++ {
		r := byCode[code]
		r.name, r.err = "from a node", node(code)
		rows = append(rows, r)
	}
	c := newFake(t, 1).client(t, "alice")
	for _, r := range rows {
		box, before := &mailbox{c: c}, *r.err
		if r.code == "" {
			r.code = r.err.Code
		}
		d := r.message.classifyFailure(r.err, box, &sendSession{owner: &pinstore.Claim{Name: "bob"}})
		if d.retry != r.retry || d.repair != r.repair || d.err.Code != r.code || *r.err != before ||
			r.message.unknown != r.unknown || (d.err.Outcome == Unknown) != r.unknown {
			t.Errorf("%s, %s: retry %d, repair %d, %v", r.name, before.Code, d.retry, d.repair, d.err)
		}
	}
}
