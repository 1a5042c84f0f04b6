package sqs

// This file has the attributes that are only stored: Policy, and those for encryption at Amazon.

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
)

const (
	maxPolicyBytes  = 8 << 10
	maxKeyIDBytes   = 2048
	defaultKeyReuse = "300"
)

// compactPolicy checks the attribute Policy, and removes its white space.
func compactPolicy(value string) (string, error) {
	if value == "" {
		return "", nil
	}
	var b bytes.Buffer
	if json.Compact(&b, []byte(value)) != nil || b.Bytes()[0] != '{' || b.Len() > maxPolicyBytes || !isText(b.Bytes()) {
		return "", fmt.Errorf("must be a JSON object of at most %d bytes", maxPolicyBytes)
	}
	return b.String(), nil
}

// policyDenies reports whether a compact policy has any Effect but Allow. It reads tokens, so that a repeated member
// cannot hide one.
func policyDenies(policy string) bool {
	d := json.NewDecoder(strings.NewReader(policy))
	d.UseNumber()
	for isEffect := false; ; {
		token, err := d.Token()
		if err != nil {
			return false
		}
		word, _ := token.(string)
		if isEffect && !strings.EqualFold(word, "Allow") {
			return true
		}
		isEffect = strings.EqualFold(word, "Effect") && strings.HasPrefix(policy[d.InputOffset():], ":")
	}
}

func keyID(value string) (string, error) {
	if len(value) > maxKeyIDBytes || !isPrintable(value, '!') {
		return "", errors.New("must be the ID, the alias or the ARN of a key")
	}
	return value, nil
}

func keyReusePeriod(value string) (string, error) {
	if value == "" {
		return defaultKeyReuse, nil
	}
	return between(60, 86_400)(value)
}

// presentEncryption adjusts the attributes that depend on whether a queue names a key, as Amazon does.
func (v values) presentEncryption() {
	if v[attrKeyID] != "" {
		v[attrManagedKeys] = "false"
	} else if v[attrKeyReuse] == defaultKeyReuse {
		delete(v, attrKeyReuse)
	}
}

// checkUnenforced warns of given attributes that have no effect. Whoever denies something relies on it, so such a
// policy needs the operator's consent, unless the queue has it already.
func (c *call) checkUnenforced(q address, given values) error {
	if policy := given[attrPolicy]; !c.acceptDenials && policyDenies(policy) {
		if labels, _ := c.labels(q.mailbox); labels[labelPrefix+attrPolicy] != policy {
			return errUnsupportedOperation.errorf("the Policy denies something, but SealMQ enforces only grants. " +
				"Have an operator check that they allow no more than you intend, and then start the sidecar " +
				"with --sqs-accept-deny-policies")
		}
	}
	hasNoEffect := func(a attribute) bool { return a.unenforced && given[a.name] != "" && given[a.name] != a.initial }
	if slices.ContainsFunc(attributes, hasNoEffect) {
		c.warnings.Warn("the Policy and the encryption attributes of an SQS queue are stored, but have no " +
			"effect: grants and the owner's keys decide who can send and read")
	}
	return nil
}
