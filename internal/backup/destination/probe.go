package destination

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"time"

	"github.com/sealmq/sealmq/internal/durable"
)

// Findings are what Probe has learned of a destination.
type Findings struct {
	Address string   // for Open: the address with the options that were found to be needed
	Notes   []string // sentences for the operator
}

func (f *Findings) note(format string, args ...any) {
	f.Notes = append(f.Notes, fmt.Sprintf(format, args...))
}

// Probe tries a destination with one small object under name, which it deletes again if it may. It makes a directory
// that is missing. Somebody waits for it, so it gives up much sooner than a Store.
func Probe(ctx context.Context, address, name string) (Findings, error) {
	if err := checkName(name); err != nil {
		return Findings{}, err
	}
	s, err := Open(address)
	if err != nil {
		return Findings{}, err
	}
	defer s.Close()
	data := []byte("SealMQ has tried this destination. This object can be deleted. " + rand.Text() + "\n")
	return s.(prober).probe(ctx, name, data)
}

type prober interface {
	probe(ctx context.Context, name string, data []byte) (Findings, error)
}

const probeStall = 15 * time.Second

func (d *directory) probe(ctx context.Context, name string, data []byte) (Findings, error) {
	d.stall = probeStall
	f := Findings{Address: d.path}
	if err := d.aside(ctx, func(context.Context) error {
		if _, err := os.Stat(d.path); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		f.note("The directory %s was made. If it belongs on a share, check that this is mounted.", d.path)
		return durable.MakeDir(d.path)
	}); err != nil {
		return Findings{}, fmt.Errorf("the directory %s: %w", d.path, err)
	}
	if err := d.Put(ctx, name, data, time.Time{}); err != nil {
		return Findings{}, err
	}
	if err := f.readBack(ctx, d, name, data); err != nil {
		return Findings{}, err
	}
	f.note("A directory has no object lock: whoever can write backups there can destroy them.")
	return f, nil
}

// readBack reads, lists and deletes an object that was just written.
func (f *Findings) readBack(ctx context.Context, s Store, name string, data []byte) error {
	got, err := s.Get(ctx, name, int64(len(data)))
	if err != nil {
		return fmt.Errorf("the destination took an object and does not give it back: %w", err)
	}
	if !bytes.Equal(got, data) {
		return fmt.Errorf("the destination gives back other bytes than were written to %s", name)
	}
	prefix, _ := path.Split(name)
	objects, err := s.List(ctx, prefix)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(objects, func(o Object) bool { return o.Name == name }) {
		return fmt.Errorf("the destination does not list %s, which was just written", name)
	}
	f.note("Writing, reading and listing work.")
	switch err := s.Delete(ctx, name); {
	case errors.Is(err, ErrRefused):
		f.note("Deleting is refused, so %s stays. Backups work without it; pruning needs that right.", name)
	case err != nil:
		return err
	default:
		f.note("Deleting is allowed.")
	}
	return nil
}
