package clienttest_test

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
)

func (s *service) label(key, value string) error {
	_, err := s.UpdateLabels(s.t.Context(), "box", func(labels map[string]string) error {
		labels[key] = value
		return nil
	})
	return err
}

func (s *service) hasLabels(want map[string]string) {
	s.t.Helper()
	if got, err := s.Labels(s.t.Context(), "box"); err != nil || got == nil || !maps.Equal(got, want) {
		s.t.Fatalf("%s reads the labels %.40q, want %.40q: %v", s.name, got, want, err)
	}
}

func TestLabels(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
		ctx := t.Context()
		ann, sam := serviceOf(t, cluster, "ann"), serviceOf(t, cluster, "sam")
		wantCode(t, ann.label("a", "b"), client.CodeNotFound)
		sure(ann.CreateMailbox(ctx, "box", client.NoKeys()))
		wantCode(t, sam.label("a", "b"), client.CodePermissionDenied)
		cluster.RemoveGrants("sam")
		cluster.Grant("sam", "send", "box")
		sam.hasLabels(nil)

		// Concurrent writers lose nothing, and the first of them creates the keys.
		want := map[string]string{}
		var writers sync.WaitGroup
		for i := range 8 {
			writer, key := serviceOf(t, cluster, "ann"), fmt.Sprint(i)
			want[key] = "set"
			writers.Go(func() {
				if err := writer.label(key, "set"); err != nil {
					t.Error(err)
				}
			})
		}
		writers.Wait()
		sam.hasLabels(want)
		wantCode(t, sam.label("a", "b"), client.CodePermissionDenied)
		wantCode(t, ann.label("", "b"), client.CodeBadRequest)
		wantCode(t, ann.label("a", strings.Repeat("x", client.MaxLabelBytes)), client.CodeTooLarge)
		refusal := errors.New("refused")
		if _, err := ann.UpdateLabels(ctx, "box", func(labels map[string]string) error {
			clear(labels)
			return refusal
		}); err != refusal {
			t.Errorf("a failed edit returns %v", err)
		}
		sam.hasLabels(want)

		// The largest labels still have space for the second signature of a rekey.
		clear(want)
		for i := range client.MaxLabels {
			want[fmt.Sprintf("%0128d", i)] = strings.Repeat("x", client.MaxLabelBytes/client.MaxLabels-128)
		}
		sure(0, ann.ReplaceLabels(ctx, "box", want))
		ann.rekey()
		sam.hasLabels(want)

		// A new identity signs nothing by itself.
		ann.replace("keyring")
		sam.restart()
		_, err := sam.Labels(ctx, "box")
		wantCode(t, err, client.CodeBadSeal)
		wantCode(t, ann.label("a", "b"), client.CodeBadSeal)
		sure(0, ann.ReplaceLabels(ctx, "box", sure(ann.UnverifiedLabels(ctx, "box"))))
		sam.hasLabels(want)

		sure(0, ann.DeleteMailbox(ctx, "box"))
		sure(ann.CreateMailbox(ctx, "box"))
		sam.hasLabels(nil)
	})
}

func TestLabelsAreImported(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
		ctx := t.Context()
		ann, sam := serviceOf(t, cluster, "ann"), serviceOf(t, cluster, "sam")
		sure(ann.CreateMailbox(ctx, "box"))
		bare, firstKey := ann.export(), ann.id().Fingerprint()
		sure(0, ann.label("state", "exported"))
		labelled, exported := ann.export(), map[string]string{"state": "exported"}

		// The reader keeps running, and has seen newer labels than any export has.
		for _, rekeyed := range []bool{false, true} {
			sure(0, ann.label("state", "newer"))
			sam.hasLabels(map[string]string{"state": "newer"})
			cluster.Advance(oneDay)
			if sure(0, ann.DeleteMailbox(ctx, "box")); rekeyed {
				ann.rekey()
			}
			ann.restart()
			sure(0, ann.imports(bare, firstKey))
			sam.hasLabels(nil)
			sure(0, ann.imports(labelled, firstKey))
			sam.hasLabels(exported)
		}

		moved := ann.in(startInMemory(t))
		sure(0, moved.imports(labelled, firstKey))
		sam.in(moved.cluster).hasLabels(exported)
		sure(0, moved.ReplaceLabels(ctx, "box", nil))
		sure(0, moved.imports(labelled, firstKey))
		moved.hasLabels(nil)
	})
}
