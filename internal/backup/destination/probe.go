package destination

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// Findings are what Probe has learned of a destination.
type Findings struct {
	Address string        // for Open: the address with the options that were found to be needed
	Notes   []string      // sentences for the operator
	Lock    time.Duration // the bucket's default retention, 0 if it has none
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
		return d.makeTop()
	}); err != nil {
		return Findings{}, fmt.Errorf("the directory %s: %w", d.path, err)
	}
	if err := d.Put(ctx, name, data, time.Time{}); err != nil {
		return Findings{}, err
	}
	if err := f.readBack(ctx, d, name, data); err != nil {
		return Findings{}, err
	}
	if err := f.noteDelete(name, d.Delete(ctx, name)); err != nil {
		return Findings{}, err
	}
	f.note("A directory has no object lock: whoever can write backups there can destroy them.")
	return f, nil
}

func (b *bucket) probe(ctx context.Context, name string, data []byte) (Findings, error) {
	b.stall, b.patience = probeStall, b.firstPatience
	var f Findings
	if err := b.findWay(ctx, &f, name); err != nil {
		return Findings{}, err
	}
	lock, err := b.defaultLock(ctx)
	if err != nil {
		return Findings{}, err
	}
	written, err := b.put(ctx, name, data, b.now().Add(shortestLock))
	if err != nil {
		return Findings{}, err
	}
	if err := f.readBack(ctx, b, name, data); err != nil {
		return Findings{}, err
	}
	prefix, _ := path.Split(name)
	_, unlisted := b.ListVersions(ctx, prefix)
	deleted := b.Delete(ctx, name)
	if err := f.noteDelete(name, deleted); err != nil {
		return Findings{}, err
	}
	switch {
	case errors.Is(unlisted, ErrVersionsUnknown):
		f.note("The bucket may keep versions, and this node cannot list them. Give the nodes the permission " +
			"s3:ListBucketVersions: without it no erasure is ever certified as gone from the backups.")
	case unlisted != nil && !errors.Is(unlisted, ErrNoVersions):
		return Findings{}, unlisted
	}
	switch {
	case lock.period == 0 && errors.Is(deleted, ErrLocked):
		f.note("A retention rule of the bucket locks objects. SealMQ can neither read it nor shorten it for mailbox " +
			"secrets: if it is longer than 6 days, an erased mailbox stays in the backups until it ends.")
	case lock.unknown != "":
		f.note("Whether the bucket locks objects is not known: %s. It is treated as one that does not.", lock.unknown)
	case lock.period == 0 && deleted != nil: // a rule of the bucket would not have shown
		f.note("The bucket has no default object lock: unless a retention rule of the store's own protects them, " +
			"whoever may delete there can destroy the backups.")
	case lock.period == 0:
		f.note("The bucket has no default object lock: whoever may delete there can destroy the backups.")
	default:
		f.note("The bucket locks objects for %d days, in %s mode. A shorter lock, as secrets get, works.",
			lock.period/day, strings.ToLower(string(lock.mode)))
	}
	if b.google.Load() {
		f.note("Google Cloud Storage keeps deleted objects restorable for 7 more days by default, where SealMQ " +
			"cannot see them. Turn soft delete off for this bucket, or an erasure takes that much longer.")
	}
	if !written.Expiration.IsZero() {
		f.note("A lifecycle rule deletes objects here by age. Remove it: the newest backup needs old objects too.")
	}
	if time.Duration(b.ahead.Load()).Abs() > time.Minute {
		f.note("The clocks differ: %s.", b.clocks())
	}
	if b.endpoint.Scheme == "http" {
		f.note("The endpoint has no TLS. Backups are sealed, but names of objects and session tokens can be overheard.")
	}
	f.note("Credentials come from %s.", b.keys.current.Load().source)
	f.Address, f.Lock = b.address.String(), lock.period
	return f, nil
}

// findWay finds out the bucket's region and style, with requests that change nothing.
func (b *bucket) findWay(ctx context.Context, f *Findings, name string) error {
	reach := func() error {
		return b.retry(ctx, "listing", "", func(ctx context.Context) error { return b.touch(ctx, name) })
	}
	err := reach()
	if err != nil && b.style == "" && net.ParseIP(b.endpoint.Hostname()) == nil && mayBeStyle(err) {
		b.style = "host"
		if s3utils.IsVirtualHostSupported(*b.endpoint, b.name) {
			b.style = "path"
		}
		b.patience, b.firstPatience = 0, 0
		if b.connect(b.client.Load().region) != nil || reach() != nil {
			return err
		}
		b.patience, err = probeStall, nil
		f.note("The store wants the bucket's name in the %s: style=%[1]s is now part of the address.", b.style)
	}
	if found := b.client.Load().region; b.region == "" && found != usualRegion {
		b.region = found
		f.note("The region is %s, which is now part of the address.", found)
	}
	return err
}

// mayBeStyle reports whether an error can come of naming the bucket in the wrong place.
func mayBeStyle(err error) bool {
	_, noName := errors.AsType[*net.DNSError](err)
	status := answerOf(err).StatusCode
	return noName || errors.Is(err, errNotS3) || status >= 300 && status < 500
}

// readBack reads and lists an object that was just written.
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
	return nil
}

// noteDelete notes how the delete of an object has ended. It returns an error that is more than a refusal.
func (f *Findings) noteDelete(name string, err error) error {
	why := "for lack of a permission"
	switch {
	case err == nil:
		f.note("Deleting is allowed.")
		return nil
	case !errors.Is(err, ErrRefused):
		return err
	case errors.Is(err, ErrLocked):
		why = "by a lock"
	case errors.Is(err, ErrLockUnknown):
		why = "by a lock or for lack of a permission"
	}
	f.note("Deleting is refused %s, so %s stays. Backups work without it.", why, name)
	return nil
}
