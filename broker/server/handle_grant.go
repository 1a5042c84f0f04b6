package server

import (
	"cmp"
	"crypto/rand"
	"errors"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/wire"
)

// failControl answers a request to the control group with an error. It always returns nil, so that a handler can return
// its result.
func (c *conn) failControl(request uint32, err error) error {
	c.failIn(request, c.server.control, err)
	return nil
}

// handleGrantAdd adds a grant. The client must have admin on the resource.
func (c *conn) handleGrantAdd(request uint32, payload []byte) error {
	var m wire.GrantAdd
	if err := m.Decode(payload); err != nil {
		return err
	}
	err := c.server.control.MustLead()
	if err == nil {
		err = c.mayAll(wire.ActionAdmin, m.Resource)
	}
	if err == nil {
		err = checkSubject(m.Subject)
	}
	if err != nil {
		return c.failControl(request, err)
	}
	command := machine.GrantAdd{
		Principal: c.principal, Subject: m.Subject, Actions: machine.Actions(m.Actions), Resource: m.Resource,
	}
	rand.Read(command.ID[:])
	build, err := c.withLimits(&command, &m)
	if err != nil {
		return c.failControl(request, err)
	}
	release, err := c.reserveGrant(&command)
	if err != nil {
		return c.failControl(request, err)
	}
	done := &controlDone{c, request, func(o *machine.Outcome) {
		if o.Grant == command.ID {
			c.logGrant("grant added", o.Grant, m.Subject, m.Actions, m.Resource)
		}
		c.answerAdded(request, o)
	}}
	c.proposeAsAdmin(m.Resource, node.NewCommand(build, releasing{done, release}))
	return nil
}

// withLimits returns what appends the command, with the limits that the request may have.
func (c *conn) withLimits(add *machine.GrantAdd, m *wire.GrantAdd) (func([]byte) []byte, error) {
	limits, set, err := m.Limits()
	switch {
	case err != nil:
		return nil, decodeError(err)
	case !set:
		return add.Append, nil
	case m.Actions&wire.ActionSend == 0:
		return nil, refusal(wire.CodeBadRequest, "only a grant of send can have limits")
	}
	command := machine.GrantLimited{GrantAdd: *add, Limits: storedLimits(limits)}
	return command.Append, needsLevel(c.server.control, machine.LevelGrantLimits)
}

// checkSubject refuses a subject that no service can match. A grant to it would look as if it allowed something.
func checkSubject(subject string) error {
	if strings.HasPrefix(subject, machine.OperatorPrefix) || strings.HasPrefix(subject, monitorPrefix) {
		return refusal(wire.CodeBadRequest, "grants are for services: none changes what %s may do", subject)
	}
	tokens := strings.Split(subject, ".")
	for i, token := range tokens {
		if token == "*" || token == ">" {
			tokens[i] = "a" // a token that the wildcard matches
		}
	}
	if pki.CheckID(strings.Join(tokens, ".")) != nil || machine.CheckPattern(subject) != nil {
		return refusal(wire.CodeBadRequest, "no service can have the name %q: tokens are of a-z, 0-9, '-' and '_'",
			subject)
	}
	return nil
}

// handleGrantRemove removes a grant.
func (c *conn) handleGrantRemove(request uint32, payload []byte) error {
	var m wire.GrantRemove
	if err := m.Decode(payload); err != nil {
		return err
	}
	if err := c.server.control.MustLead(); err != nil {
		return c.failControl(request, err)
	}
	// A client that may not remove the grant gets the same answer whether there is one or not.
	grant := c.server.control.Grants().ByID(m.ID)
	if grant == nil || c.mayAll(wire.ActionAdmin, grant.Resource) != nil {
		if !c.grantsSomething() {
			return c.failControl(request, c.adminNeeded())
		}
		// The grant may have been removed a moment ago by the same request, whose answer was lost. So this answer, too,
		// must not come before the grant is gone on every node.
		go c.answerGone(request)
		return nil
	}
	command := machine.GrantRemove{Principal: c.principal, ID: m.ID}
	return c.proposeControl(request, grant.Resource, command.Append, func(o *machine.Outcome) {
		if o.Code == machine.CodeNotFound {
			c.answerGone(request)
			return
		}
		c.logGrant("grant removed", m.ID, grant.Subject, wire.Actions(grant.Actions), grant.Resource)
		c.answerRemoved(request)
	})
}

// adminNeeded returns the refusal for a client without admin rights, or the error of a node that cannot tell because
// its grants are stale.
func (c *conn) adminNeeded() error {
	if err := c.mayAll(wire.ActionAdmin, ">"); err != nil {
		return err
	}
	return c.denied(wire.ActionAdmin, ">")
}

// grantsSomething reports whether the principal has admin on anything.
func (c *conn) grantsSomething() bool {
	return slices.ContainsFunc(c.server.control.Grants().Reach(c.principal, machine.ActionAdmin),
		func(resource string) bool { return c.mayAll(wire.ActionAdmin, resource) == nil })
}

// proposeControl proposes a command of the control group for a client that has admin on a resource. answer is called
// when the command was applied here, also if it found nothing to remove.
func (c *conn) proposeControl(request uint32, resource string, build func([]byte) []byte,
	answer func(*machine.Outcome)) error {
	c.proposeAsAdmin(resource, node.NewCommand(build, &controlDone{c, request, answer}))
	return nil
}

// proposeAsAdmin proposes a command that needs admin on a resource, or tells it why that is not possible.
func (c *conn) proposeAsAdmin(resource string, command node.Command) {
	err := c.underRight(func() error { return c.mayAll(wire.ActionAdmin, resource) },
		func(stands func() bool) error { return c.server.control.Propose(stands, command) })
	if err != nil {
		command.Done(nil, err)
	}
}

// controlDone answers a command of the control group.
type controlDone struct {
	conn    *conn
	request uint32
	answer  func(*machine.Outcome)
}

func (d *controlDone) Done(o *machine.Outcome, err error) {
	if err == nil && o.Code != machine.CodeOK && o.Code != machine.CodeNotFound {
		err = codeError(o.Code)
	}
	if err != nil {
		d.conn.failControl(d.request, err)
		return
	}
	go d.answer(new(*o)) // it waits for other nodes, and Done must not block
}

// handleGrantList lists the grants that the principal administers or is the subject of, as this node knows them.
func (c *conn) handleGrantList(request uint32, payload []byte) error {
	var m wire.GrantList
	if err := m.Decode(payload); err != nil {
		return err
	}
	return c.listing(request, func(step func() error) (wire.Message, error) { return c.listGrants(&m, step) })
}

func (c *conn) listGrants(m *wire.GrantList, step func() error) (wire.Message, error) {
	grants, reply := c.server.control.Grants(), &wire.GrantListReply{}
	if len(grants.Reach(c.principal, machine.ActionAdmin)) == 0 {
		m.Subject = cmp.Or(m.Subject, c.principal) // it sees no others
	}
	for g := range grants.List(m.Subject, m.After) {
		if err := step(); err != nil {
			return nil, err
		}
		if g.Subject != c.principal {
			if err := c.mayAll(wire.ActionAdmin, g.Resource); errors.Is(err, errStale) {
				return nil, err // without this grant the list might be incomplete
			} else if err != nil {
				continue
			}
		}
		if len(reply.Items) == int(m.Limit) {
			reply.Next = reply.Items[len(reply.Items)-1].ID
			break
		}
		item := wire.Grant{ID: g.ID, Subject: g.Subject, Actions: wire.Actions(g.Actions), Resource: g.Resource}
		item.SetLimits(wireLimits(g.Limits))
		reply.Items = append(reply.Items, item)
	}
	return reply, nil
}
