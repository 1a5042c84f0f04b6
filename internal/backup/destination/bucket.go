package destination

import (
	"context"
	"crypto/fips140"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
)

// A bucket keeps objects in a store that speaks S3.
type bucket struct {
	address
	keys      *accessKeys
	transport *http.Transport
	client    atomic.Pointer[client]

	stall         time.Duration // a request in which nothing moves for so long is begun anew
	patience      time.Duration // for how long a call may keep failing
	firstPatience time.Duration // the same while the store has never answered: the address may be wrong

	reached  atomic.Bool // the store has answered
	worked   atomic.Bool // a call has succeeded
	hasClock atomic.Bool
	ahead    atomic.Int64 // the store's clock less ours
}

func (b *bucket) Put(ctx context.Context, name string, data []byte, lockUntil time.Time) error {
	if err := checkName(name); err != nil {
		return err
	}
	_, err := b.put(ctx, name, data, lockUntil)
	return err
}

// put sends the plainest request there is. Buckets that lock demand a checksum, and Content-MD5 is the one that all
// stores take: many refuse chunked signatures or checksums in trailers.
func (b *bucket) put(ctx context.Context, name string, data []byte, lockUntil time.Time) (minio.UploadInfo, error) {
	var (
		written minio.UploadInfo
		lock    objectLock
		err     error
		sum     [md5.Size]byte
		signed  string
	)
	if !lockUntil.IsZero() {
		if lock, err = b.defaultLock(ctx); err != nil {
			return written, err
		}
	}
	fips140.WithoutEnforcement(func() { sum = md5.Sum(data) }) // it guards against accidents only
	if b.endpoint.Scheme == "http" {
		signed = fmt.Sprintf("%x", sha256.Sum256(data))
	}
	options := minio.PutObjectOptions{DisableContentSha256: true}
	err = b.retry(ctx, "writing", name, func(ctx context.Context) (err error) {
		options.Mode, options.RetainUntilDate = lock.shorten(b.now(), lockUntil)
		r, end := lend(data)
		defer end()
		written, err = b.client.Load().PutObject(ctx, b.name, b.prefix+name, r, r.Size(),
			base64.StdEncoding.EncodeToString(sum[:]), signed, options)
		return err
	})
	switch {
	case errors.Is(err, ErrRefused) && options.Mode != "":
		err = fmt.Errorf("%w; it takes the rights s3:PutObject and s3:PutObjectRetention", err)
	case err != nil:
	case options.Mode != "":
		err = b.checkLock(ctx, name, written.VersionID, options.RetainUntilDate)
	case lock.unknown != "":
		err = b.checkNoLongerLock(ctx, name, lockUntil)
	}
	return written, err
}

func (b *bucket) Get(ctx context.Context, name string, limit int64) ([]byte, error) {
	if err := checkName(name); err != nil {
		return nil, err
	}
	var data []byte
	if err := b.retry(ctx, "reading", name, func(ctx context.Context) error {
		body, info, _, err := b.client.Load().GetObject(ctx, b.name, b.prefix+name, minio.GetObjectOptions{})
		if err != nil {
			return err
		}
		defer body.Close()
		switch {
		case info.Size > limit:
			return tooLarge(info.Size, limit)
		case info.Size >= 0:
			data = slices.Grow(data[:0], int(info.Size))[:info.Size]
			_, err = io.ReadFull(body, data)
		default: // a proxy has dropped the length
			if data, err = io.ReadAll(io.LimitReader(body, min(limit, math.MaxInt64-1)+1)); int64(len(data)) > limit {
				return fmt.Errorf("%w: at most %d bytes are expected", ErrTooLarge, limit)
			}
		}
		return err
	}); err != nil {
		return nil, err
	}
	return data, nil
}

func (b *bucket) List(ctx context.Context, prefix string) ([]Object, error) {
	if err := checkPrefix(prefix); err != nil {
		return nil, err
	}
	var objects []Object
	options := minio.ListObjectsOptions{Prefix: b.prefix + prefix, Recursive: true, FetchOwner: new(false)}
	if err := b.retry(ctx, "listing", prefix, func(ctx context.Context) error {
		for o := range b.client.Load().ListObjectsIter(ctx, b.name, options) {
			if o.Err != nil {
				return o.Err
			}
			options.StartAfter = o.Key // a long listing goes on where it failed
			name := strings.TrimPrefix(o.Key, b.prefix)
			if strings.HasPrefix(o.Key, options.Prefix) && checkName(name) == nil {
				objects = append(objects, Object{name, o.Size, o.LastModified})
			}
		}
		return nil
	}); err != nil {
		return nil, err
	}
	sortByName(objects)
	return slices.CompactFunc(objects, func(a, b Object) bool { return a.Name == b.Name }), nil
}

// Delete names each version. In a bucket that keeps versions a plain delete would succeed, even under a lock, and only
// hide the object.
func (b *bucket) Delete(ctx context.Context, name string) error {
	if err := checkName(name); err != nil {
		return err
	}
	return b.retry(ctx, "deleting", name, func(ctx context.Context) error {
		versions, err := b.versions(ctx, b.prefix+name)
		if err != nil {
			return err
		}
		for _, version := range slices.Backward(versions) { // the newest last, so that no older one comes to light
			err := b.client.Load().RemoveObject(ctx, b.name, b.prefix+name,
				minio.RemoveObjectOptions{VersionID: version})
			if a := answerOf(err); err != nil && !(a.fromS3() && (a.Code == "NoSuchKey" || a.Code == "NoSuchVersion")) {
				return err
			}
		}
		return nil
	})
}

// versions returns the ids of an object's versions, the newest first. "" stands for an object without versions.
func (b *bucket) versions(ctx context.Context, key string) (ids []string, err error) {
	c := b.client.Load()
	options := minio.ListObjectsOptions{Prefix: key, Recursive: true, WithVersions: true}
	for o := range c.ListObjectsIter(ctx, b.name, options) {
		if err = o.Err; err != nil {
			break
		} else if o.Key == key {
			ids = append(ids, o.VersionID)
		}
	}
	switch a := answerOf(err); {
	case a.unsupported():
		return []string{""}, nil
	case a.Code == "AccessDenied": // where there are no versions, nobody needs the right to list them
		o, failed := c.StatObject(ctx, b.name, key, minio.StatObjectOptions{})
		switch {
		case o.IsDeleteMarker || o.VersionID != "":
		case answerOf(failed).StatusCode == http.StatusNotFound:
			return nil, nil
		default:
			return []string{""}, failed
		}
	}
	return ids, err
}

// touch makes the smallest request that every user of a destination has the right to.
func (b *bucket) touch(ctx context.Context, name string) error {
	options := minio.ListObjectsOptions{Prefix: b.prefix + name, MaxKeys: 1, FetchOwner: new(false)}
	for o := range b.client.Load().ListObjectsIter(ctx, b.name, options) {
		return o.Err
	}
	return nil
}

func (b *bucket) Now(ctx context.Context) (time.Time, error) {
	err := b.retry(ctx, "asking for the time at", "", func(ctx context.Context) error {
		if err := b.touch(ctx, ""); answerOf(err).Code != "RequestTimeTooSkewed" { // that refusal tells the time too
			return err
		}
		return nil
	})
	if err != nil || !b.hasClock.Load() {
		return time.Time{}, err
	}
	return b.now(), nil
}
