package workload

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/test/sim/world"
)

var (
	labelsVerified = world.Declare("labels verified")
	labelsRestored = world.DeclareRare("labels restored from a backup")
)

// labelState has the labels that a mailbox must have.
type labelState struct {
	want    map[string]string
	changed time.Time
}

// changeLabels has several writers change the labels of a private mailbox at once. Later operations rekey the owner,
// and export or restore the mailbox.
func (t *turn) changeLabels() {
	if len(t.operator.private) == 0 {
		t.fillPrivate()
	}
	if len(t.operator.private) > 0 {
		b := pick(t, t.operator.private)
		t.relabel(b, 3)
		t.checkLabels(b)
	}
}

// relabel runs concurrent writers, each of which sets a label of its own until it succeeds.
func (t *turn) relabel(b *mailbox, writers int) {
	if b.labels.want == nil {
		b.labels.want = map[string]string{}
	}
	var all sync.WaitGroup
	for i := range writers {
		key, value := fmt.Sprint("writer-", i), fmt.Sprint(t.serial.Add(1))
		b.labels.want[key] = value
		all.Go(func() {
			t.repeat("labelling "+b.name, func(ctx context.Context) error {
				_, err := b.owner.client().UpdateLabels(ctx, b.name, func(labels map[string]string) error {
					labels[key] = value
					return nil
				})
				return err
			})
		})
	}
	all.Wait()
	b.labels.changed = time.Now()
}

// readLabels has a sender read the labels of a mailbox until they are accepted. They must always verify. A deposed
// leader may answer with older labels for a moment.
func (t *turn) readLabels(b *mailbox, accept func(map[string]string) bool) bool {
	reader := t.anySender()
	return t.repeat("reading the labels of "+b.name, func(ctx context.Context) error {
		got, err := reader.client().Labels(ctx, b.name)
		if errors.Is(err, client.CodeBadSeal) {
			t.world.Failf("the labels of %s do not verify: %v", b.name, err)
		} else if err == nil && !accept(got) {
			return fmt.Errorf("the labels are %v instead of %v", got, b.labels.want)
		}
		return err
	})
}

func (t *turn) checkLabels(b *mailbox) {
	same := func(got map[string]string) bool { return maps.Equal(got, b.labels.want) }
	if t.readLabels(b, same) && len(b.labels.want) > 0 {
		t.world.Count(labelsVerified)
	}
}

// checkLabelsRestored requires the labels that have not changed since the backup. The others only have to verify.
func (t *turn) checkLabelsRestored(backup time.Time) {
	for _, b := range t.operator.private {
		if !b.labels.changed.Before(backup) {
			t.readLabels(b, func(got map[string]string) bool {
				b.labels = labelState{got, time.Now()}
				return true
			})
		} else if t.checkLabels(b); len(b.labels.want) > 0 {
			t.world.Count(labelsRestored)
		}
	}
}
