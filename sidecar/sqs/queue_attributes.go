package sqs

import (
	"errors"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/sealmq/sealmq/client"
)

// modifiedLabel has the time of the last change of a queue's attributes. CreateQueue writes it too.
const modifiedLabel = labelPrefix + attrModified

func markModified(labels map[string]string, at time.Time) {
	labels[modifiedLabel] = strconv.FormatInt(at.Unix(), 10)
}

// hiddenCount is the value of ApproximateNumberOfMessages for an identity without the stat permission. Celery asks for
// that attribute before its first send, and fails unless it gets an integer.
const hiddenCount = "-1"

type getQueueAttributesInput struct {
	QueueURL       string `json:"QueueUrl"`
	AttributeNames []string
}

type getQueueAttributesOutput struct {
	Attributes values `json:",omitempty"`
}

func (c *call) getQueueAttributes(in *getQueueAttributesInput) (*getQueueAttributesOutput, error) {
	a, err := c.locate(in.QueueURL)
	if err != nil {
		return nil, err
	}
	all := slices.Contains(in.AttributeNames, "All")
	var needStat []string
	for _, name := range in.AttributeNames {
		if attr, err := attributeNamed(name); err != nil && name != "All" {
			return nil, err
		} else if err == nil && attr.source == fromStat {
			needStat = append(needStat, name)
		}
	}
	s, err := c.read(a)
	if err != nil {
		return nil, err
	}
	v := s.values
	v[attrARN] = c.arn(a.mailbox)
	if policy := v.redrive(); policy != nil {
		v[attrRedrive] = policy.document(c.givenARNs(s.labels, attrRedrive)(policy.mailbox))
	}
	if v[attrAllow] != "" {
		v[attrAllow] = redriveAllowance(v[attrAllow]).document(c.givenARNs(s.labels, attrAllow))
	}
	v.presentEncryption()
	if all || len(needStat) > 0 {
		err := c.addStat(v, a, s.labels)
		if errors.Is(err, client.CodePermissionDenied) &&
			!slices.ContainsFunc(needStat, func(name string) bool { return name != attrVisible }) {
			if err = nil; len(needStat) > 0 {
				v[attrVisible] = hiddenCount
			}
		}
		if err != nil {
			return nil, err
		}
	}
	maps.DeleteFunc(v, func(name, _ string) bool { return !all && !slices.Contains(in.AttributeNames, name) })
	return &getQueueAttributesOutput{v}, nil
}

// addStat adds the attributes that need the stat permission.
func (c *call) addStat(v values, a address, labels map[string]string) error {
	cl, ctx, stop := c.cluster()
	defer stop()
	m, err := cl.ShowMailbox(ctx, a.mailbox)
	if err != nil {
		return err
	}
	modified, _ := strconv.ParseInt(labels[modifiedLabel], 10, 64)
	v[attrVisible] = strconv.FormatUint(m.Ready+m.Behind, 10)
	v[attrNotVisible] = strconv.FormatUint(m.Leased, 10)
	v[attrDelayed] = strconv.FormatUint(m.Parked, 10)
	v[attrCreated] = strconv.FormatInt(m.Created.Unix(), 10)
	v[attrModified] = strconv.FormatInt(max(modified, m.Created.Unix()), 10)
	return nil
}

type setQueueAttributesInput struct {
	QueueURL   string `json:"QueueUrl"`
	Attributes map[string]string
}

// setQueueAttributes checks all attributes before it changes any. It writes the labels before the settings, because
// only the labels can still be refused.
func (c *call) setQueueAttributes(in *setQueueAttributesInput) (empty, error) {
	a, err := c.locate(in.QueueURL)
	if err != nil {
		return empty{}, err
	}
	if len(in.Attributes) == 0 {
		return empty{}, missing("Attributes")
	}
	given, err := c.names.parseAttributes(a, in.Attributes)
	if err != nil {
		return empty{}, err
	}
	d, err := c.describe(a.mailbox)
	if err != nil {
		return empty{}, err
	}
	if err := c.checkUnenforced(a, given); err != nil {
		return empty{}, err
	}
	defer c.queues.forget(a.mailbox)
	if d.Own {
		err = c.setLabels(a, given, in.Attributes)
	} else {
		err = c.checkLabelsStay(a, given.applyTo, errAccessDenied.errorf("only the queue's owner can change "+
			"attributes other than %s and %s", attrVisibility, attrRetention))
	}
	if settings := given.settings(); err == nil && len(settings) > 0 {
		cl, ctx, stop := c.cluster()
		defer stop()
		_, err = cl.SetMailbox(ctx, a.mailbox, settings...)
	}
	if err == nil && given[attrRetention] != "" {
		return empty{}, c.applyRetention(a.mailbox, d.TTL, given.seconds(attrRetention))
	}
	if errors.Is(err, client.CodePermissionDenied) && c.hasValues(a, given) {
		return empty{}, nil // Producers declare the queues that they send to.
	}
	return empty{}, err
}

// hasValues reports whether a queue is known to have the given attributes already.
func (c *call) hasValues(a address, given values) bool {
	s, err := c.read(a)
	for name, value := range given {
		if name != attrFifo && s.values[name] != value {
			return false
		}
	}
	return err == nil
}

func (c *call) setLabels(a address, given values, texts map[string]string) error {
	if err := c.checkNewRedrive(a, given); err != nil {
		return err
	}
	now := time.Now()
	return c.updateLabels(a.mailbox, func(labels map[string]string) error {
		c.markAuthor(labels, given, false)
		markModified(labels, now)
		if err := given.applyTo(labels); err != nil {
			return err
		}
		c.noteGivenARNs(labels, texts)
		return nil
	})
}

// checkLabelsStay returns refusal if edit would change a label.
func (c *call) checkLabelsStay(a address, edit func(labels map[string]string) error, refusal error) error {
	before, err := c.labels(a.mailbox)
	if err != nil {
		return err
	}
	after := maps.Clone(before)
	if edit(after) != nil || !maps.Equal(before, after) {
		return refusal
	}
	return nil
}
