package sqs

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/sidecar/token"
)

// maxDeclaredBytes limits the first labels of a queue, and leaves room for those that the sidecar adds.
const maxDeclaredBytes = client.MaxLabelBytes - 1<<10

type createQueueInput struct {
	QueueName  *string
	Attributes map[string]string
	Tags       map[string]string `json:"tags"`
}

type queueURLOutput struct {
	QueueURL string `json:"QueueUrl"`
}

// creation is a checked CreateQueue request.
type creation struct {
	*call
	address
	given   values
	labels  map[string]string // the labels that the given attributes and tags need
	created bool              // this request has created the mailbox
}

// createQueue creates the mailbox and then writes its labels. These are two steps, so it also completes a queue whose
// creation was interrupted, or is under way in another sidecar.
func (c *call) createQueue(in *createQueueInput) (*queueURLOutput, error) {
	cr, err := c.checkCreation(in)
	if err != nil {
		return nil, err
	}
	defer c.queues.forget(cr.mailbox)
	_, err = c.describe(cr.mailbox)
	owner := c.owners.of(cr.mailbox)
	mayOwn := owner == "" || owner == c.backend.Name() // The identity that creates a mailbox owns it.
	if mayOwn && (errors.Is(err, client.CodeNotFound) || errors.Is(err, client.CodePermissionDenied)) {
		err = cr.createMailbox() // which names the permission that is missing
	}
	if err == nil {
		err = cr.complete()
	}
	if err != nil {
		return nil, err
	}
	return &queueURLOutput{c.url(cr.name)}, nil
}

func (c *call) checkCreation(in *createQueueInput) (*creation, error) {
	if in.QueueName == nil {
		return nil, missing("QueueName")
	}
	a, ok := c.names.address(*in.QueueName)
	if !ok {
		return nil, errInvalidParameterValue.errorf("a QueueName has up to %d letters, digits, hyphens and "+
			"underscores, and ends in %s for a FIFO queue. A name with other dots must be the name of a mailbox",
			maxQueueName, fifoSuffix)
	}
	if a.fifo != isTrue(in.Attributes[attrFifo]) {
		return nil, errInvalidParameterValue.errorf("a QueueName ends in %s if and only if the attribute %s is true",
			fifoSuffix, attrFifo)
	}
	given, err := c.names.parseAttributes(a, in.Attributes)
	if err != nil {
		return nil, err
	}
	delete(given, attrFifo)
	cr := &creation{call: c, address: a, given: given, labels: map[string]string{}}
	if err := given.applyTo(cr.labels); err != nil {
		return nil, err
	}
	if err := addTags(cr.labels, in.Tags); err != nil {
		return nil, err
	}
	if labelBytes(cr.labels) > maxDeclaredBytes {
		return nil, errInvalidParameterValue.errorf("the attributes and tags of a queue can have %d bytes in all",
			maxDeclaredBytes)
	}
	c.noteGivenARNs(cr.labels, in.Attributes)
	return cr, c.checkUnenforced(a, given)
}

// redeliveryDelay is the shortest backoff that a mailbox can have. At Amazon, a message is available again as soon as
// its visibility timeout ends.
const redeliveryDelay = 100 * time.Millisecond

// createMailbox creates the mailbox, unless it exists by now.
func (cr *creation) createMailbox() error {
	if err := cr.checkRedrive(cr.address, cr.given, cr.scope == token.Deploy); err != nil {
		return err
	}
	cl, ctx, stop := cr.cluster()
	defer stop()
	settings := append(client.BackOffSetting(redeliveryDelay, redeliveryDelay), client.FailuresSetting(mostFailures))
	if cr.fifo {
		settings = append(settings, client.ContinueOnDeadSetting(true))
	}
	if cr.keepOpen {
		settings = append(settings, client.KeysLastYearSetting())
	}
	if cr.deleteExpired {
		settings = append(settings, client.DeadKeepSetting(shortestDeadKeep))
	}
	all := initialValues()
	maps.Copy(all, cr.given)
	_, err := cl.EnsureMailboxes(ctx, client.MailboxSpec{
		Name: cr.mailbox, Settings: append(settings, all.settings()...), MustBeNew: true, InheritChoices: true,
		ShortKeysByDefault: cr.shortKeys || cr.scope == token.Deploy,
	})
	cr.created = err == nil
	if errors.Is(err, client.CodeExists) {
		return nil
	}
	err = cr.backend.OfCreation(ctx, cr.mailbox, err)
	if errors.Is(err, client.CodePermissionDenied) && cr.names.prefix == "" && strings.Contains(cr.name, "-") {
		return fmt.Errorf("%w. If the hyphen stands for a dot, as with Celery, instead give the sidecar the "+
			"start of the name as --sqs-prefix, and the application the rest", err)
	}
	return err
}

// complete gives an existing mailbox of this identity what it lacks, and compares the queue with the request.
func (cr *creation) complete() error {
	s, err := cr.read(cr.address)
	if err == nil && !s.Own && s.Owner == cr.backend.Client().Principal() {
		if err = cr.publishKeys(); err == nil {
			s, err = cr.read(cr.address)
		}
	}
	if err != nil {
		return err
	}
	if s.Own && s.labels[modifiedLabel] == "" && cr.differing(&s, fromSetting) == "" {
		if err := cr.writeFirstLabels(); err != nil {
			return err
		}
		if s, err = cr.read(cr.address); err != nil {
			return err
		}
	}
	if name := cr.differing(&s, fromSetting, fromLabel); name != "" {
		return errQueueNameExists.errorf("the queue exists with another value of the attribute %s. Its owner can "+
			"change it with SetQueueAttributes", name)
	}
	for key, value := range tagsOf(cr.labels) {
		if stored, ok := s.labels[tagPrefix+key]; s.Own && (!ok || stored != value) {
			return errQueueNameExists.errorf("the queue exists with other tags. Change them with TagQueue")
		}
	}
	return nil
}

// publishKeys publishes the first keys of a mailbox that was created without any.
func (cr *creation) publishKeys() error {
	cl, ctx, stop := cr.cluster()
	defer stop()
	_, err := cl.EnsureMailboxes(ctx, client.MailboxSpec{Name: cr.mailbox})
	return err
}

// writeFirstLabels writes the labels of a mailbox that CreateQueue has created, unless another request has. It leaves
// other mailboxes alone, which it recognizes by their failures setting.
func (cr *creation) writeFirstLabels() error {
	cl, ctx, stop := cr.cluster()
	defer stop()
	m, err := cl.ShowMailbox(ctx, cr.mailbox)
	if err != nil || !slices.Contains(m.Settings, client.FailuresSetting(mostFailures)) {
		return err
	}
	if err := cr.checkNewRedrive(cr.address, cr.given); err != nil {
		return err
	}
	return cr.updateLabels(cr.mailbox, func(labels map[string]string) error {
		if labels[modifiedLabel] == "" {
			cr.markAuthor(labels, cr.given, cr.created)
			maps.Copy(labels, cr.labels)
			markModified(labels, m.Created)
		}
		return nil
	})
}

// differing returns an attribute from one of the sources that the queue has with another value than the request, or "".
//
// In the queue of another identity, only the attributes that affect sending count. Producers commonly declare the queue
// that they send to, with the defaults of their framework for everything that concerns receivers.
func (cr *creation) differing(s *queueState, sources ...source) string {
	for _, a := range attributes {
		value, ok := cr.given[a.name]
		if ok && slices.Contains(sources, a.source) && (s.Own || a.forSenders) && value != s.values[a.name] {
			return a.name
		}
	}
	return ""
}
