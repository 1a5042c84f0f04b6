package destination

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/sealmq/sealmq/internal/sys/files"
)

// Findings are the results of [Probe].
type Findings struct {
	Address string        // the address for Open, including any options that Probe found necessary
	Notes   []string      // sentences for the operator
	Lock    time.Duration // the bucket's default retention, 0 if it has none
}

func (f *Findings) note(format string, args ...any) {
	f.Notes = append(f.Notes, fmt.Sprintf(format, args...))
}

// Probe tests a destination by writing one small object under name, and deletes the object again if permitted. It
// creates a missing directory. Probe is for interactive use, so it times out much sooner than a Store.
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
		if _, err := files.Stat(d.path); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		f.note("Created the directory %s. If it should be on a network share, check that the share is mounted.", d.path)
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
	f.note("A directory has no object lock, so anyone who can write backups there can also destroy them.")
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
	_, unlisted := b.ListVersions(ctx, prefix, around(name))
	deleted := b.Delete(ctx, name)
	if err := f.noteDelete(name, deleted); err != nil {
		return Findings{}, err
	}
	switch {
	case errors.Is(unlisted, ErrVersionsUnknown):
		f.note("The bucket may keep versions, but this node cannot list them. Grant the nodes the permission " +
			"s3:ListBucketVersions. Without it, SealMQ can never certify that an erased mailbox is gone from the " +
			"backups.")
	case unlisted != nil && !errors.Is(unlisted, ErrNoVersions):
		return Findings{}, unlisted
	}
	switch {
	case lock.period == 0 && errors.Is(deleted, ErrLocked):
		f.note("A retention rule of the bucket locks objects. SealMQ cannot read the rule or shorten it for mailbox " +
			"secrets. If the retention is longer than 6 days, an erased mailbox stays in the backups until the " +
			"retention expires.")
	case lock.unknown != "":
		f.note("Cannot determine whether the bucket locks objects, because %s. SealMQ assumes that it does not.",
			lock.unknown)
	case lock.period == 0 && deleted != nil: // a rule of the bucket would not have shown
		f.note("The bucket has no default object lock. Unless one of the store's own retention rules protects the " +
			"backups, anyone with permission to delete can destroy them.")
	case lock.period == 0:
		f.note("The bucket has no default object lock, so anyone with permission to delete can destroy the backups.")
	default:
		f.note("The bucket locks objects for %d days, in %s mode. It accepts the shorter locks that mailbox secrets "+
			"need.", lock.period/day, strings.ToLower(string(lock.mode)))
	}
	if b.google.Load() {
		f.note("By default, Google Cloud Storage keeps deleted objects restorable for 7 more days, and SealMQ cannot " +
			"see them. Turn soft delete off for this bucket, or erasures take that much longer.")
	}
	if !written.Expiration.IsZero() {
		f.note("A lifecycle rule deletes objects in this bucket by age. Remove the rule, because the newest backup " +
			"also needs old objects.")
	}
	if time.Duration(b.ahead.Load()).Abs() > time.Minute {
		f.note("The clocks differ: %s.", b.clocks())
	}
	if b.endpoint.Scheme == "http" {
		f.note("The endpoint does not use TLS. Backups are encrypted, but object names and session tokens can be " +
			"intercepted.")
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
		f.note("The store expects the bucket name in the %s, so style=%[1]s was added to the address.", b.style)
	}
	if found := b.client.Load().region; b.region == "" && found != usualRegion {
		b.region = found
		f.note("The bucket's region is %s, which was added to the address.", found)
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
		return fmt.Errorf("the destination accepted an object, but it cannot be read back: %w", err)
	}
	if !bytes.Equal(got, data) {
		return fmt.Errorf("the data read back from %s differs from what was written", name)
	}
	prefix, _ := path.Split(name)
	objects, err := s.List(ctx, prefix, around(name))
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(objects, func(o Object) bool { return o.Name == name }) {
		return fmt.Errorf("the destination does not list %s, which was just written", name)
	}
	f.note("Writing, reading and listing work.")
	return nil
}

// around returns a small range that has a name, because a destination may have millions of others.
func around(name string) Range {
	return Range{After: name[:len(name)-1], Before: Beginning(name).Before}
}

// noteDelete notes how the delete of an object has ended. It returns an error that is more than a refusal.
func (f *Findings) noteDelete(name string, err error) error {
	why := "because a permission is missing"
	switch {
	case err == nil:
		f.note("Deleting is allowed.")
		return nil
	case !errors.Is(err, ErrRefused):
		return err
	case errors.Is(err, ErrLocked):
		why = "because of a lock"
	case errors.Is(err, ErrLockUnknown):
		why = "because of a lock or a missing permission"
	}
	f.note("Deleting is refused %s, so %s remains. Backups work without deleting.", why, name)
	return nil
}
