package sqs

// The owner seals the copies in a dead-letter queue, and only SQS receivers are told their first senders. A deployment
// token could thus make a stranger's message look like the owner's, so its policies can name only plain queues.

import (
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/sidecar/token"
)

const (
	// adoptedLabel marks a mailbox that only a deployment token has treated as a queue, without having created it.
	adoptedLabel = labelPrefix + "Adopted"
	// deployedRedriveLabel repeats a redrive policy that a deployment token has set. Its target is checked at each
	// move, because the token can delete that queue, and the owner may use the name for something else.
	deployedRedriveLabel = labelPrefix + "DeployedRedrivePolicy"
)

// isPlainQueue reports whether a mailbox was made for SQS receivers, and does not have signed messages. The owner has
// signed all that this depends on.
func (s *queueState) isPlainQueue() bool {
	return s.labels[modifiedLabel] != "" && s.labels[adoptedLabel] == "" && s.Policy&envelope.PolicySigned == 0
}

// hasDeployedRedrive reports whether a deployment token has set the queue's redrive policy, if there is one.
func (s *queueState) hasDeployedRedrive() bool {
	return s.labels[deployedRedriveLabel] == s.values[attrRedrive]
}

func notPlainQueue() error {
	return errAccessDenied.errorf("with a deployment token, the dead-letter queue must come from CreateQueue, and "+
		"must not have signed messages. Let the queue's owner set this %s", attrRedrive)
}

// markAuthor records which kind of token is about to apply attributes to labels. created says whether the request has
// created the mailbox.
func (c *call) markAuthor(labels map[string]string, given values, created bool) {
	deploys := c.scope == token.Deploy
	if !deploys {
		delete(labels, adoptedLabel)
	} else if !created && labels[modifiedLabel] == "" {
		labels[adoptedLabel] = "true"
	}
	switch policy, ok := given[attrRedrive]; {
	case !ok:
	case !deploys || policy == "":
		delete(labels, deployedRedriveLabel)
	case policy != labels[labelPrefix+attrRedrive]:
		labels[deployedRedriveLabel] = policy
	}
}
