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
}

func (w *walk) addDirectory(ctx context.Context, root files.Root, prefix string) error {
	names, err := readNames(root, path.Clean(prefix))
	if err != nil && !absent(err) {
		return err
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !w.reaches(prefix + name) })
	slices.Sort(names) // As in a bucket, a listing that has a manifest then has the objects that were written before.
	for _, name := range names {
		if err := w.addEntry(ctx, root, prefix+name); err != nil && !absent(err) {
			return err
		}
	}
	return nil
}

func (w *walk) reaches(name string) bool {
	inRange := slices.ContainsFunc(w.within, func(r Range) bool { return r.reaches(name) })
	return inRange && checkName(name) == nil && name != "lost+found"
}

func (w *walk) addEntry(ctx context.Context, root files.Root, name string) error {
	progress(ctx)
	switch info, err := root.Lstat(name); {
	case err != nil:
		return err
	case info.IsDir():
		return w.addDirectory(ctx, root, name+"/")
	case info.Mode().IsRegular() && InRanges(w.within, name):
		w.objects = append(w.objects, Object{name, info.Size(), info.ModTime()})
	}
	return context.Cause(ctx)
}

// readNames returns the names in a directory, and none if it is another kind of file.
func readNames(root files.Root, dir string) ([]string, error) {
	if info, err := root.Stat(dir); err != nil || !info.IsDir() {
		return nil, err
	}
	return root.ReadNames(dir)
}
