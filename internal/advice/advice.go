// Package advice has the hints that the client, the nodes and the commands share.
//
// A hint is written for the owner of a credentials file. If its command consumes, deletes or replaces something, or
// changes an owner, the hint says so before the command.
package advice

import (
	"fmt"
	"strings"

	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/wire"
)

// These flags select who runs a recommended command. The program sealmq adapts them to a directory of identities.
const (
	OperatorFlag = "--context OPERATOR_FILE"
	ServiceFlag  = "--context SERVICE_FILE"
)

// These phrases tell the reader to repeat a command as somebody else.
const (
	AsOperator = "use an operator's context: sealmq " + OperatorFlag + " ..."
	AsService  = "use a service's credentials file: sealmq " + ServiceFlag + " ..."
)

// ForMissingMailbox returns the hint for a mailbox that does not exist.
func ForMissingMailbox(mailbox string) string {
	return "Check the name. A mailbox exists only after the service that receives from it has created it, in its " +
		"program or with: sealmq mailbox create " + shell.Quote(mailbox)
}

// ForMissingGrant returns the hint for a service that lacks a permission. It never leads a sender to own a mailbox,
// and never offers a grant to receive, because only the owner can open messages.
func ForMissingGrant(service string, actions wire.Actions, mailbox string) string {
	service, mailbox = shell.Quote(service), shell.Quote(mailbox)
	if actions&(wire.ActionReceive|wire.ActionManage) == 0 {
		return fmt.Sprintf("Ask an operator to run: sealmq grant add %s %s %s", service, actions, mailbox)
	}
	return fmt.Sprintf("A mailbox is created, managed and read by its owner, the service that receives from it. If "+
		"that is another service, leave this to it, or use its credentials. Only if %s is to own the mailbox, ask an "+
		"operator to run: sealmq grant add %[1]s manage %s", service, mailbox)
}

// ForEmptyTopic returns the hint for a topic without a subscriber. Nodes do not list the mailboxes to which a service
// may not send, so the hint also names the grant, unless the service is known to have it.
func ForEmptyTopic(service, topic string, granted bool) string {
	if !strings.ContainsAny(topic, "*>") {
		return "A topic without a wildcard matches only the mailbox of that name. To reach the mailboxes below it, " +
			"publish to " + shell.Quote(topic+".>")
	}
	hint := "A service subscribes by creating a mailbox that matches the topic: sealmq mailbox create NAME"
	if granted {
		return hint
	}
	return fmt.Sprintf("%s. If there is one, the publisher lacks a grant. Then ask an operator to run: "+
		"sealmq grant add %s send %s", hint, shell.Quote(service), shell.Quote(topic))
}
