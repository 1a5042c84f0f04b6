package client

import (
	"context"
	"maps"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pace"
	"github.com/sealmq/sealmq/envelope"
)

// The limits of a mailbox's labels.
const (
	MaxLabels     = envelope.MaxLabels
	MaxLabelBytes = envelope.MaxLabelBytes // all keys and values together
)

// Labels returns the labels of a mailbox: a small map of text to text that its owner has signed. Anybody who may send
// to the mailbox, receive from it, show it or manage it can read them, and so can the nodes. Each call asks the
// cluster.
//
// Labels verifies the signature of the mailbox's owner, whom it checks and pins as a send does.
// If the labels do not verify, it fails with [CodeBadSeal]. It refuses labels that are older than those that this
// client has already seen, but a node can withhold labels or serve older ones to a client that has just started.
func (c *Client) Labels(ctx context.Context, name string) (labels map[string]string, err error) {
	err = c.retryOnLabels(ctx, name, func(ctx context.Context, b *mailbox) (err error) {
		labels, err = b.readLabels(ctx)
		return err
	})
	return labels, err
}

// UpdateLabels changes the labels of a mailbox that the client owns, and returns the result. It reads them like
// [Client.Labels], lets edit change the map in place, and stores it unless it is unchanged. Keys and values must be
// UTF-8, and a key must not be empty.
//
// If another writer changes the labels in between, UpdateLabels starts again, so no change is lost. edit can therefore
// run several times. After a failover it can even find its own change, so it should be idempotent. If edit returns an
// error, UpdateLabels returns that error.
func (c *Client) UpdateLabels(ctx context.Context, name string, edit func(labels map[string]string) error,
) (labels map[string]string, err error) {
	var refused error
	err = c.retryOnLabels(ctx, name, func(ctx context.Context, b *mailbox) error {
		stored, err := b.fetchOwnLabels(ctx)
		if err != nil {
			return err
		}
		before, err := b.verifyLabels(stored)
		if err != nil {
			return err
		}
		labels = maps.Clone(before.Values)
		if refused = edit(labels); refused != nil || maps.Equal(labels, before.Values) {
			return nil
		}
		return b.writeLabels(ctx, stored, before.Version, labels)
	})
	if refused != nil {
		return nil, refused
	} else if err != nil {
		return nil, err
	}
	return labels, nil
}

// ReplaceLabels replaces all labels of a mailbox that the client owns, even if the stored ones do not verify. Use it to
// repair labels, for example after a lost identity was replaced. It overwrites concurrent changes.
func (c *Client) ReplaceLabels(ctx context.Context, name string, labels map[string]string) error {
	return c.retryOnLabels(ctx, name, func(ctx context.Context, b *mailbox) error {
		stored, err := b.fetchOwnLabels(ctx)
		if err != nil {
			return err
		}
		before, _ := b.verifyLabels(stored) // After an error, the version is 0.
		return b.writeLabels(ctx, stored, before.Version, labels)
	})
}

// UnverifiedLabels returns the labels of a mailbox without checking who has signed them. A node may have written them.
// Use it only to show labels that do not verify to a person, who can correct them with [Client.ReplaceLabels].
func (c *Client) UnverifiedLabels(ctx context.Context, name string) (map[string]string, error) {
	var signed []byte
	err := c.retryOnLabels(ctx, name, func(ctx context.Context, b *mailbox) error {
		stored, err := b.fetchLabels(ctx)
		signed = stored.Labels
		return err
	})
	if err != nil {
		return nil, err
	} else if len(signed) == 0 {
		return map[string]string{}, nil
	}
	labels, err := envelope.ParseLabels(signed)
	if err != nil {
		e := errs.New(CodeBadSeal, err, "cannot parse the mailbox's labels")
		e.Hint = "Update this program, or have the owner remove the labels: sealmq mailbox label " + name + " --clear"
		return nil, e
	}
	return labels.Values, nil
}

// retryOnLabels runs attempt on the labels of a mailbox until it succeeds, fails permanently, or runs out of time.
func (c *Client) retryOnLabels(ctx context.Context, name string, attempt func(context.Context, *mailbox) error) error {
	if err := c.checkUsable(ctx); err != nil {
		return err
	}
	box, err := c.mailbox(name)
	if err != nil {
		return err
	}
	ctx, stop := pace.WithDeadline(ctx)
	defer stop()
	return c.retry(ctx, func(ctx context.Context) error { return attempt(ctx, box) })
}
