package server

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/wire"
)

// addAuditEvent adds an event about a statement to the change.
func (c *statementChange) addAuditEvent(kind string, s *org.Statement) {
	if !c.lasting {
		return
	}
	event := machine.Audit{Act: audit.Act{Principal: c.author, Kind: kind, Subject: s.Subject}}
	what := "kind=title"
	switch {
	case s.Kind == org.Name:
		what = fmt.Sprintf("kind=name key=%x", s.Key)
		event.Routine = true // A cluster can have more names than the log has room.
	case s.Resource == wire.OwnName || strings.ContainsAny(s.Resource, "*>"):
		what += " resource=" + s.Resource
	default:
		event.Act.Mailbox = audit.NameHash(s.Resource)
	}
	event.Act.Detail = fmt.Sprintf("%s signer=%x issued=%s", what, s.Signer.Key[:8],
		formatUnixMillis(s.Issued.UnixMilli()))
	c.events = append(c.events, event)
}

// commitAudited writes the events of a change, and then the change.
func (c *statementChange) commitAudited(r *request) error {
	commit := func() error {
		if err := commitAll(c.server.control, c.withdrawals, (*machine.TitleWithdraw).Append); err != nil {
			return err
		}
		return c.server.commitStatements(&c.command)
	}
	last := len(c.events) - 1
	if last < 0 {
		return commit()
	}
	if err := commitAll(c.server.control, c.events[:last], (*machine.Audit).Append); err != nil {
		return err
	}
	return r.runAudited(&c.events[last], commit)
}

// commitAll proposes all commands before it waits for them, so that they can share a write to the log.
func commitAll[C any](control Control, commands []C, encode func(*C, []byte) []byte) (err error) {
	done := make(awaited, len(commands))
	for i := range commands {
		command := node.NewCommand(func(dst []byte) []byte { return encode(&commands[i], dst) }, done)
		if err := control.ProposeNow(command); err != nil {
			return err
		}
	}
	for range commands {
		err = cmp.Or(err, <-done)
	}
	return err
}
