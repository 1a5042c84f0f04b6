package destination

import (
	"context"
	"slices"
	"strings"
)

// PrepareDeletes returns a function that does what [Store.Delete] does, but is cheaper for some sorted names: a bucket
// lists their versions together, instead of before each deletion. A version that is written afterwards stays. The
// function is safe for concurrent use.
func PrepareDeletes(ctx context.Context, store Store, names []string) (func(context.Context, string) error, error) {
	b, isBucket := store.(*bucket)
	if !isBucket || len(names) < 2 || slices.ContainsFunc(names, func(n string) bool { return checkName(n) != nil }) {
		return store.Delete, nil
	}
	var known map[string][]entry
	err := b.retry(ctx, "listing the versions of", names[0], func(ctx context.Context) (err error) {
		known, err = b.versionsOf(ctx, names)
		return err
	})
	if err != nil {
		return nil, err
	}
	// A name that the listing has left out gets a listing of its own.
	return func(ctx context.Context, name string) error { return b.deleteVersions(ctx, name, known[name]) }, nil
}

// versionsOf returns the versions and delete markers of some sorted names, as far as the store tells them. It skips the
// pages between the names.
func (b *bucket) versionsOf(ctx context.Context, names []string) (map[string][]entry, error) {
	known := map[string][]entry{}
	r := Range{After: shortlyBefore(names[0]), Before: names[len(names)-1] + " "}
	err := b.versionPages(ctx, "", r, func(p *page, entries []entry) {
		var last string
		for _, e := range entries {
			name := strings.TrimPrefix(e.Key, b.prefix)
			if _, wanted := slices.BinarySearch(names, name); wanted {
				known[name] = append(known[name], e)
			}
			last = max(last, name)
		}
		if next, _ := slices.BinarySearch(names, last); next == len(names) {
			p.IsTruncated = false
		} else if start := shortlyBefore(names[next]); last != "" && start > last {
			p.skipTo = b.prefix + start
		}
	})
	if !withholdsVersions(err) {
		return known, err
	}
	keeps, certain, err := b.askVersioning(ctx, answerOf(err).unsupported())
	if keeps || !certain {
		return nil, err
	}
	for _, name := range names {
		known[name] = []entry{{Key: b.prefix + name}}
	}
	return known, nil
}

// shortlyBefore returns a text after which a listing can start to include a name.
func shortlyBefore(name string) string { return strings.ToValidUTF8(name[:len(name)-1], "") }
