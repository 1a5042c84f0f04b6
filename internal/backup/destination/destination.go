// Package destination stores backup objects in a directory or an S3 bucket. It treats names and contents as opaque.
//
// An object is stored completely or not at all. An object is reported as missing only if the destination says so
// explicitly. Every call returns when its context is done, even if the destination hangs.
package destination

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode"
)

var (
	// ErrAddress means that an address is not a valid destination.
	ErrAddress = errors.New("invalid destination")
	// ErrName means that a name is not a valid object name.
	ErrName = errors.New("invalid object name")
	// ErrNotFound means that the destination is reachable and the object does not exist.
	ErrNotFound = errors.New("no such object")
	// ErrTooLarge means that an object is larger than the caller's limit.
	ErrTooLarge = errors.New("the object is too large")
	// ErrFull means that the destination's disk or quota has no space for an object.
	ErrFull = errors.New("the destination is full")
	// ErrAuthority means that the file with the store's CA certificates cannot be used on this machine.
	ErrAuthority = errors.New("cannot load the store's CA certificates")
	// ErrNoVersions means that the destination is not versioned, so List returns everything that it stores.
	ErrNoVersions = errors.New("the destination is not versioned")
	// ErrRefused means that a permission is missing or an object is locked. It may be combined with one of the errors
	// below. On its own, it means that a permission is missing.
	ErrRefused = errors.New("refused by the destination")
	// ErrLocked means that an object lock, a legal hold or a bucket retention rule caused a refusal.
	ErrLocked = errors.New("the object is locked")
	// ErrLockUnknown means that the store does not reveal whether a lock caused a refusal.
	ErrLockUnknown = errors.New("the object's lock cannot be read")
	// ErrVersionsUnknown means that the bucket may be versioned, but its versions cannot be listed.
	ErrVersionsUnknown = errors.New("the bucket's versions cannot be listed")
)

// A Store is an open destination. It is safe for concurrent use. Names are slash-separated paths whose elements are not
// empty and do not begin with a dot.
type Store interface {
	// Put stores an object atomically and durably. It does not retain data. If the bucket locks objects, the object is
	// locked until lockUntil, or for the bucket's default retention if that is shorter or lockUntil is zero.
	Put(ctx context.Context, name string, data []byte, lockUntil time.Time) error
	// Get returns an object. If the object exceeds limit bytes, Get returns ErrTooLarge without allocating its size.
	Get(ctx context.Context, name string, limit int64) ([]byte, error)
	// List returns all objects under prefix, sorted by full name. The prefix must be "" or end in "/". Ranges,
	// which must not overlap, limit the listing and its cost.
	List(ctx context.Context, prefix string, within ...Range) ([]Object, error)
	// ListVersions is like List, but includes hidden objects and older versions. It fails with ErrNoVersions if the
	// destination is not versioned, and with ErrVersionsUnknown if versions may exist that the caller cannot see.
	ListVersions(ctx context.Context, prefix string, within ...Range) ([]History, error)
	// Delete removes all versions and delete markers of an object, even a hidden one. A missing object is not an error.
	Delete(ctx context.Context, name string) error
	// Now returns the time on the destination's clock. A directory has no clock and returns the zero time.
	Now(ctx context.Context) (time.Time, error)
	// Lock returns the default retention period of new objects, or 0 if there is none or it is unknown.
	Lock(ctx context.Context) (time.Duration, error)
	Close() error
}

// An Object is one entry of a listing.
type Object struct {
	Name    string
	Size    int64
	Written time.Time
}

// A History summarizes the versions that a bucket stores under one name.
type History struct {
	Name     string
	Versions int   // versions with data; 0 if only delete markers remain
	Size     int64 // total of all versions
	Hidden   bool  // the name is invisible to List and Get
}

// Shown returns an address in a form that is safe to store and display, or "" if it is invalid and may contain a
// secret.
func Shown(address string) string {
	if filepath.IsAbs(address) {
		return filepath.Clean(address)
	}
	a, err := parseAddress(address)
	if err != nil {
		return ""
	}
	return a.String()
}

// CheckAddress returns why [Shown] finds an address invalid, or nil. The error repeats no part of the address.
func CheckAddress(address string) error {
	if filepath.IsAbs(address) {
		return nil
	}
	_, err := parseAddress(address)
	return err
}

// Open returns the store at address, which is an absolute directory path or s3://BUCKET/PREFIX with the options in
// docs/reference/backups.md. It does not access the destination. A missing directory is never created,
// because it may be a network share that is not mounted.
func Open(address string) (Store, error) { return OpenTrusting(address, nil) }

// CAFile returns the path in an address's ca option, or "".
func CAFile(address string) string {
	a, _ := parseAddress(address)
	return a.ca
}

// OpenTrusting is like Open. If ca is not nil, its PEM certificates replace the file that the ca option or
// AWS_CA_BUNDLE specifies.
func OpenTrusting(address string, ca []byte) (Store, error) {
	if filepath.IsAbs(address) {
		return openDirectory(address), nil
	}
	a, err := parseAddress(address)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrAddress, err)
	}
	b, err := openBucket(a, ca)
	if errors.Is(err, ErrAuthority) {
		return nil, err
	} else if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrAddress, err)
	}
	return b, nil
}

// maxName is the longest key that S3 takes.
const maxName = 1024

func checkName(name string) error {
	if len(name) > maxName || !fs.ValidPath(name) || strings.Contains("/"+name, "/.") ||
		strings.ContainsAny(name, `\:`) || strings.ContainsFunc(name, unicode.IsControl) {
		return fmt.Errorf("%w: %.100q", ErrName, name)
	}
	return nil
}

func checkPrefix(prefix string) error {
	if prefix == "" {
		return nil
	}
	name, ok := strings.CutSuffix(prefix, "/")
	if !ok {
		return fmt.Errorf("%w: the prefix %.100q does not end in a slash", ErrName, prefix)
	}
	return checkName(name)
}

func tooLarge(size, limit int64) error {
	return fmt.Errorf("%w: its size is %d bytes, but the limit is %d", ErrTooLarge, size, limit)
}

func sortByName(objects []Object) {
	slices.SortFunc(objects, func(a, b Object) int { return strings.Compare(a.Name, b.Name) })
}
