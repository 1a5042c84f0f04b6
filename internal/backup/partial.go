package backup

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/internal/codec"
)

// A partial backup is made while some mail groups are lost. For each of these, its manifest lists the rows and bodies
// of an earlier backup. Nodes cannot decrypt that backup, so the manifest also lists its whole summary and its secrets,
// marked with the number of the group. A reader takes only that group's part of them.

// OlderGroup is a group that a partial backup has from an earlier one.
type OlderGroup struct {
	Group uint16
	Time  time.Time // the recovery point of the group
}

// OlderGroups returns the groups that the backup has from earlier backups.
func (l *List) OlderGroups() (all []OlderGroup) {
	for _, o := range l.Objects {
		if o.Kind == KindSummary && o.Group != 0 {
			all = append(all, OlderGroup{o.Group, o.Run.Time()})
		}
	}
	return all
}

// IsOlder reports whether the backup has a group from an earlier backup.
func (l *List) IsOlder(group uint16) bool { return group != 0 && l.of(KindSummary, group) != nil }

// objectsOfGroup returns all objects that a restore of one mail group needs, marked as in a partial backup.
func (l *List) objectsOfGroup(group uint16) []Object {
	var mark uint16
	if l.IsOlder(group) {
		mark = group
	}
	all := slices.Concat(l.of(KindRows, group), l.of(KindBodies, group),
		l.of(KindSecrets, mark), l.of(KindSummary, mark))
	for i := range all {
		all[i].Group = group
	}
	return l.withRings(all)
}

// withRings adds the key rings that open some of the backup's objects.
func (l *List) withRings(objects []Object) []Object {
	runs := map[ID]bool{}
	for _, o := range objects {
		runs[o.Run] = true
	}
	return append(slices.DeleteFunc(l.of(KindRing, 0), func(o Object) bool { return !runs[o.Run] }), objects...)
}

// secrets returns the objects with secrets, including those of older groups.
func (l *List) secrets() (all []Object) {
	for _, o := range l.Objects {
		if o.Kind == KindSecrets {
			all = append(all, o)
		}
	}
	return all
}

// secretRuns returns the runs that have written the backup's secrets.
func (l *List) secretRuns() []ID {
	runs := []ID{l.Run}
	for _, o := range l.secrets() {
		runs = append(runs, o.Run)
	}
	return runs
}

// olderSecretsEnd returns when the first secrets of an older group expire, or the zero time if there is no such group.
func (l *List) olderSecretsEnd() (end time.Time) {
	for _, g := range l.OlderGroups() {
		if at := g.Time.Add(SecretsLife); end.IsZero() || at.Before(end) {
			end = at
		}
	}
	return end
}

// keepLostGroup adds a group from the newest backup in which it is intact, and that the present recipients can open.
func (r *Run) keepLostGroup(ctx context.Context, group uint16) error {
	for l, err := range r.series.Before(ctx, time.Time{}) {
		if spoilt(err) {
			continue
		} else if err != nil {
			return err
		}
		objects := l.objectsOfGroup(group)
		if _, err := r.series.lookFor(ctx, objects); err != nil {
			return err
		}
		if slices.ContainsFunc(objects, func(o Object) bool { return !r.sound(&o) }) {
			continue
		}
		if !slices.Equal(l.Recipients, r.list.Recipients) {
			return fmt.Errorf("backup %d, which has group %d, is encrypted to other recipients. Set those again with "+
				"sealmq backup init: %v", l.Number, group, l.Recipients)
		}
		for _, o := range objects {
			if o.Kind == KindRing && slices.ContainsFunc(r.objects, func(kept *Object) bool { return *kept == o }) {
				continue
			}
			delete(r.earlierRings, o.Run)
			r.objects = append(r.objects, &o)
		}
		return nil
	}
	return fmt.Errorf("no backup at the destination has an intact copy of group %d", group)
}

// readOlderDigests completes the summary with the digests of the older groups.
func (b *Opened) readOlderDigests(ctx context.Context) error {
	for _, g := range b.List.OlderGroups() {
		err := b.each(ctx, b.List.of(KindSummary, g.Group), func(r *codec.Reader) error {
			older, err := parseSummary(r.Rest())
			if err != nil || len(older.Digests) != len(b.Summary.Digests) || int(g.Group) >= len(older.Digests) {
				r.Fail(errValue)
				return nil
			}
			b.Summary.Digests[g.Group] = older.Digests[g.Group]
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}
