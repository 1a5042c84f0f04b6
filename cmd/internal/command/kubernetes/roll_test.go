package kubernetes

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/release"
	"github.com/sealmq/sealmq/manage/fail"
)

// fakeSet has pods that are ready 10 seconds after an eviction, and whose nodes catch up 20 seconds later.
type fakeSet struct {
	t         *testing.T
	pods      []pod
	nodes     int
	level     int
	evicted   []string
	evictedAt time.Time
	degraded  func() bool
	refusal   error
}

func (f *fakeSet) listPods(context.Context) ([]pod, error) {
	pods := slices.Clone(f.pods)
	if time.Since(f.evictedAt) < 10*time.Second {
		pods[len(f.evicted)-1].trouble = "is stopping"
	}
	return pods, nil
}

func (f *fakeSet) evictPod(_ context.Context, p pod) error {
	if time.Since(f.evictedAt) < 35*time.Second {
		f.t.Errorf("%s was evicted %v after the previous pod", p.name, time.Since(f.evictedAt))
	}
	if f.refusal == nil {
		f.pods[slices.Index(f.pods, p)].outdated = false
		f.evicted, f.evictedAt = append(f.evicted, p.name), time.Now()
	}
	return f.refusal
}

func (f *fakeSet) checkNodes(context.Context) (map[string]string, error) {
	if since := time.Since(f.evictedAt); since >= 10*time.Second && since < 30*time.Second || f.degraded() {
		return nil, errors.New("the status is DEGRADED")
	}
	versions := map[string]string{}
	for i := range f.nodes {
		versions[podName(i)] = "v1"
	}
	return versions, nil
}

func (f *fakeSet) readStatus(context.Context) (*admin.Status, error) {
	return &admin.Status{Groups: []admin.GroupStatus{{Level: release.FloorLevel}, {Group: 1, Level: f.level}}}, nil
}

func TestRoll(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(*fakeSet)
		exit    int
		evicted string
	}{
		"healthy":       {func(*fakeSet) {}, 0, "c b a"},
		"continued":     {func(f *fakeSet) { f.pods[0].outdated = false }, 0, "b a"},
		"a pod is down": {func(f *fakeSet) { f.pods[2].trouble = "is not ready" }, fail.ExitConflict, ""},
		"degraded":      {func(f *fakeSet) { f.degraded = func() bool { return true } }, fail.ExitConflict, ""},
		"half scaled":   {func(f *fakeSet) { f.nodes = 4 }, fail.ExitConflict, ""},
		"no budget":     {func(f *fakeSet) { f.refusal = errors.New("budget") }, fail.ExitConflict, ""},
		"low level":     {func(f *fakeSet) { f.level-- }, fail.ExitConflict, ""},
		"one node":      {func(f *fakeSet) { f.pods, f.nodes = f.pods[:1], 1 }, fail.ExitUsage, ""},
		"flapping": {func(f *fakeSet) { f.degraded = func() bool { return time.Now().Unix()%4 == 0 } },
			fail.ExitConflict, ""},
		"the first does not return": {func(f *fakeSet) { f.degraded = func() bool { return len(f.evicted) == 1 } },
			fail.ExitPartial, "c"},
		"the last does not return": {func(f *fakeSet) { f.degraded = func() bool { return len(f.evicted) == 3 } },
			fail.ExitPartial, "c b a"},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := &fakeSet{t: t, nodes: 3, level: release.FloorLevel, degraded: func() bool { return false },
				pods: []pod{{name: "c", outdated: true}, {name: "b", outdated: true}, {name: "a", outdated: true}}}
			c.change(f)
			r := roll{
				pods: f, readStatus: f.readStatus, checkNodes: f.checkNodes, say: t.Logf,
				wait: time.Minute, pause: 5 * time.Second,
			}
			if err := r.run(t.Context()); exitOf(err) != c.exit || strings.Join(f.evicted, " ") != c.evicted {
				t.Errorf("%s: evicted %v, exit %d: %v", name, f.evicted, exitOf(err), err)
			}
		})
	}
}

func exitOf(err error) int {
	if err == nil {
		return 0
	}
	return fail.Explain(err).Exit
}
