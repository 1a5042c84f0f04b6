package destination

import (
	"context"
	"path"
	"slices"

	"github.com/sealmq/sealmq/internal/sys/files"
)

func (d *directory) List(ctx context.Context, prefix string, within ...Range) ([]Object, error) {
	if err := checkPrefix(prefix); err != nil {
		return nil, err
	}
	w := &walk{within: orWhole(within)}
	err := d.within(ctx, "listing", prefix, func(ctx context.Context, root files.Root) error {
		if info, err := root.Stat(path.Clean(prefix)); err == nil && !info.IsDir() {
			return nil
		}
		return w.addDirectory(ctx, root, prefix)
	})
	if err != nil {
		return nil, err
	}
	sortByName(w.objects)
	return w.objects, nil
}

// walk collects the objects of a listing. It examines no entry outside its ranges, because on a network share each
// examination is a request.
type walk struct {
	within  []Range
	objects []Object
	last    string // the greatest name among the objects
}

// addDirectory goes by name, as a bucket does. A listing that has a manifest then has the objects written before it.
func (w *walk) addDirectory(ctx context.Context, root files.Root, prefix string) error {
	if !w.reaches(prefix) {
		return nil
	}
	wanted := func(name string) bool {
		progress(ctx)
		name = prefix + name
		return !w.endsBy(name) && w.reaches(name) && checkName(name) == nil && name != "lost+found" && ctx.Err() == nil
	}
	for info, err := range root.StatEntries(path.Clean(prefix), wanted) {
		if absent(err) {
			break
		} else if err != nil {
			return err
		}
		name := prefix + info.Name()
		if info.Mode().IsRegular() && InRanges(w.within, name) {
			w.objects, w.last = append(w.objects, Object{name, info.Size(), info.ModTime()}), max(w.last, name)
		} else if info.IsDir() {
			if err := w.addDirectory(ctx, root, name+"/"); err != nil {
				return err
			}
		}
	}
	return context.Cause(ctx)
}

// endsBy reports whether the listing has enough objects, all before a name. It cannot simply stop at their number,
// because the walk comes to "a/b" before "a-b".
func (w *walk) endsBy(name string) bool {
	enough := w.within[0].Enough
	return len(w.within) == 1 && enough > 0 && len(w.objects) >= enough && name > w.last
}

func (w *walk) reaches(prefix string) bool {
	return slices.ContainsFunc(w.within, func(r Range) bool { return r.reaches(prefix) })
}
