package sqs

// Policies are stored with the names of mailboxes. Tools such as Terraform wait until a policy reads back as they have
// set it, so a second label keeps the ARNs as they were given. It has no other effect.

import (
	"slices"
	"strings"
)

// givenARNsPrefix precedes the name of a policy's attribute in the label that has its ARNs, one on each line.
const givenARNsPrefix = labelPrefix + "GivenArns."

// noteGivenARNs records the ARNs of the policies among a request's attributes, which have been checked. It leaves out
// those that read back unchanged anyway, and all for which the labels have no room.
func (c *call) noteGivenARNs(labels, texts map[string]string) {
	var redrive redriveDocument
	var allowance allowanceDocument
	_ = decode([]byte(texts[attrRedrive]), &redrive)
	_ = decode([]byte(texts[attrAllow]), &allowance)
	for name, arns := range map[string][]string{attrRedrive: {redrive.Target}, attrAllow: allowance.Sources} {
		if _, given := texts[name]; !given {
			continue
		}
		arns = slices.DeleteFunc(arns, func(arn string) bool {
			a, ok := c.names.addressInARN(arn)
			return !ok || arn == c.arn(a.mailbox)
		})
		labels[givenARNsPrefix+name] = strings.Join(arns, "\n")
		if len(arns) == 0 || labelBytes(labels) > maxDeclaredBytes {
			delete(labels, givenARNsPrefix+name)
		}
	}
}

// givenARNs returns a function that gives the ARN of a mailbox in a policy. It uses a recorded ARN only if that means
// the mailbox, because an older sidecar may have changed the policy, and this one may have another prefix.
func (c *call) givenARNs(labels map[string]string, attribute string) func(mailbox string) string {
	return func(mailbox string) string {
		for arn := range strings.SplitSeq(labels[givenARNsPrefix+attribute], "\n") {
			if a, ok := c.names.addressInARN(arn); ok && a.mailbox == mailbox {
				return arn
			}
		}
		return c.arn(mailbox)
	}
}
