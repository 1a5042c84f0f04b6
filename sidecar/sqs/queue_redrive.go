package sqs

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/sidecar/token"
	"github.com/sealmq/sealmq/wire"
)

// redrivePolicy says when a message moves to a dead-letter queue.
type redrivePolicy struct {
	mailbox         string
	maxReceiveCount int
}

// redriveDocument is the value of the attribute RedrivePolicy. Clients write the count as a number or as a string.
type redriveDocument struct {
	Target string      `json:"deadLetterTargetArn"`
	Count  json.Number `json:"maxReceiveCount"`
}

// parseRedrivePolicy turns the attribute RedrivePolicy into its label, such as "shop.failed after 3". The label names
// the mailbox, so it means the same to sidecars with different prefixes.
func (n names) parseRedrivePolicy(q address, value string) (label string, err error) {
	if value == "" {
		return "", nil
	}
	doc := redriveDocument{Count: "10"}
	if decode([]byte(value), &doc) != nil {
		return "", errors.New("must be a JSON object with deadLetterTargetArn and maxReceiveCount")
	}
	target, ok := n.addressInARN(doc.Target)
	switch {
	case !ok:
		return "", fmt.Errorf("must have the %s of a queue as its deadLetterTargetArn", attrARN)
	case target.mailbox == q.mailbox:
		return "", errors.New("cannot make a queue its own dead-letter queue")
	case target.fifo != q.fifo:
		return "", errors.New("must name a FIFO queue for a FIFO queue, and a standard queue for a standard queue")
	}
	return redriveLabel(target.mailbox + redriveSeparator + string(doc.Count))
}

const redriveSeparator = " after "

// redriveLabel checks the label of a redrive policy.
func redriveLabel(label string) (string, error) {
	mailbox, count, _ := strings.Cut(label, redriveSeparator)
	count, err := between(1, 1000)(count)
	if err != nil {
		return "", fmt.Errorf("has a maxReceiveCount that %w", err)
	}
	if wire.CheckName(mailbox) != nil {
		return "", errors.New("does not name a mailbox")
	}
	return mailbox + redriveSeparator + count, nil
}

// redrive returns the redrive policy, or nil if there is none.
func (v values) redrive() *redrivePolicy {
	mailbox, count, ok := strings.Cut(v[attrRedrive], redriveSeparator)
	if !ok {
		return nil
	}
	n, _ := strconv.Atoi(count)
	return &redrivePolicy{mailbox, n}
}

// document returns the policy as the value of the attribute RedrivePolicy.
func (p *redrivePolicy) document(targetARN string) string {
	text, _ := json.Marshal(redriveDocument{targetARN, json.Number(strconv.Itoa(p.maxReceiveCount))})
	return string(text)
}

// deadLetterQueue returns the queue that the redrive policy of q names. A policy is checked when it is set, but its
// target may since have been deleted and created by somebody else, who must not get the messages of q.
func (c *call) deadLetterQueue(q *queue) (*queue, error) {
	target, err := c.targetQueue(q, q.redrive.mailbox)
	if err != nil {
		return nil, err
	}
	if q.deployedRedrive && !target.plain {
		return nil, notPlainQueue()
	}
	return target, target.allowance.checkSource(q.mailbox)
}

// targetQueue returns the queue of a mailbox, provided that the messages of q may move there.
func (c *call) targetQueue(q *queue, mailbox string) (*queue, error) {
	target, err := c.queueAt(c.names.addressOf(mailbox))
	if err == nil && !target.canTakeFrom(q) {
		return nil, errAccessDenied.errorf("messages move only to another queue of the same type and owner")
	}
	return target, err
}

func (q *queue) canTakeFrom(source *queue) bool {
	return q.own && q.fifo == source.fifo && q.mailbox != source.mailbox
}

// checkNewRedrive is checkRedrive for a queue that exists. It also applies the limits of a deployment token.
func (c *call) checkNewRedrive(q address, v values) error {
	limited := c.scope == token.Deploy && v[attrRedrive] != "" && !c.hasValues(q, values{attrRedrive: v[attrRedrive]})
	if limited {
		if err := c.checkChoicesStay(q.mailbox, "set the RedrivePolicy of"); err != nil {
			return err
		}
	}
	return c.checkRedrive(q, v, limited)
}

// checkRedrive returns an error unless the dead-letter queue that v names, if any, belongs to the sidecar's identity
// and allows q. If limited is set, it must also be a plain queue.
func (c *call) checkRedrive(q address, v values, limited bool) error {
	policy := v.redrive()
	if policy == nil {
		return nil
	}
	target, err := c.read(c.names.addressOf(policy.mailbox))
	switch {
	case errors.Is(err, client.CodeNotFound):
		return errInvalidAttributeValue.errorf("the dead-letter queue in the attribute %s does not exist. Create it "+
			"first", attrRedrive)
	case errors.Is(err, client.CodePermissionDenied), err == nil && !target.Own:
		return errInvalidAttributeValue.errorf("the dead-letter queue in the attribute %s must be a queue of the "+
			"sidecar's identity", attrRedrive)
	case err != nil:
		return err
	case limited && !target.isPlainQueue():
		return notPlainQueue()
	}
	return redriveAllowance(target.values[attrAllow]).checkSource(q.mailbox)
}
