package destination

import (
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

func (b *bucket) ListVersions(ctx context.Context, prefix string, within ...Range) ([]History, error) {
	if err := checkPrefix(prefix); err != nil {
		return nil, err
	}
	var entries []entry
	for _, r := range orWhole(within) {
		var some []entry
		if err := b.retry(ctx, "listing the versions of", prefix, func(ctx context.Context) (err error) {
			some, err = b.versions(ctx, prefix, r)
			return err
		}); err != nil {
			return nil, err
		}
		entries = append(entries, some...)
	}
	all := map[string]History{}
	for _, e := range entries {
		name, ok := b.nameOf(e.Key, prefix)
		if !ok {
			continue
		}
		h := cmp.Or(all[name], History{Name: name, Hidden: true})
		if !e.marker {
			h.Versions, h.Size, h.Hidden = h.Versions+1, h.Size+e.Size, h.Hidden && !e.IsLatest
		}
		all[name] = h
	}
	return slices.SortedFunc(maps.Values(all), func(a, b History) int { return strings.Compare(a.Name, b.Name) }), nil
}

// versions returns the versions and delete markers of the names that begin with prefix. If the store does not list
// them, the error says whether there can be any.
func (b *bucket) versions(ctx context.Context, prefix string, r Range) (entries []entry, err error) {
	err = b.versionPages(ctx, prefix, r, func(p *page, all []entry) {
		entries = append(entries, b.trimPage(p, all, r)...)
	})
	if !withholdsVersions(err) {
		return entries, err
	}
	a := answerOf(err)
	switch keeps, failed := b.keepsVersions(ctx, prefix, a.unsupported()); {
	case failed != nil:
		return nil, failed
	case !keeps:
		return nil, ErrNoVersions
	case a.Code == "AccessDenied":
		return nil, fmt.Errorf("%w: %w without the permission s3:ListBucketVersions: %v",
			ErrRefused, ErrVersionsUnknown, a)
	case a.unsupported():
		return nil, fmt.Errorf("%w: %w, because the store does not support the request: %v",
			ErrRefused, ErrVersionsUnknown, a)
	}
	return nil, err
}

// versionPages calls fn with each page of a listing of versions, and with its versions and delete markers.
func (b *bucket) versionPages(ctx context.Context, prefix string, r Range, fn func(*page, []entry)) error {
	shared, after := r.narrow(prefix)
	query := url.Values{"versions": {""}, "prefix": {b.prefix + shared}}
	if after != "" {
		query.Set(b.startParameter(query), b.prefix+after)
	}
	return b.pages(ctx, query, func(p *page) error {
		if len(p.Contents) > 0 {
			return b.notS3("it responds to a listing of versions with a listing of objects")
		}
		for i := range p.Markers {
			p.Markers[i].marker = true
		}
		fn(p, slices.Concat(p.Versions, p.Markers))
		return nil
	})
}

// withholdsVersions reports whether an error says that the store will not list versions.
func withholdsVersions(err error) bool {
	a := answerOf(err)
	return a.Code == "AccessDenied" || a.unsupported() || errors.Is(err, errNotS3)
}

// askVersioning asks the bucket whether it keeps versions. lacksListing says that the store cannot list them at all.
func (b *bucket) askVersioning(ctx context.Context, lacksListing bool) (keeps, known bool, err error) {
	var versioning struct {
		XMLName xml.Name `xml:"VersioningConfiguration"`
		Status  string
	}
	_, err = b.request(ctx, http.MethodGet, "", url.Values{"versioning": {""}}, &versioning)
	a := answerOf(err)
	switch {
	case err == nil:
		return versioning.Status == "Enabled" || versioning.Status == "Suspended", true, nil
	case a.Code != "AccessDenied" && !lacksCall(err):
		return false, false, err
	}
	return false, lacksListing || a.unsupported(), nil
}

// keepsVersions reports whether the bucket may keep versions of the names that begin with prefix. It asks the bucket,
// and if that does not tell, the newest of those objects.
func (b *bucket) keepsVersions(ctx context.Context, prefix string, lacksListing bool) (bool, error) {
	if keeps, known, err := b.askVersioning(ctx, lacksListing); known || err != nil {
		return keeps, err
	}
	newest := entry{Key: b.prefix + prefix}
	if checkName(prefix) != nil { // a prefix, not one name
		newest.Key = ""
		if err := b.pages(ctx, b.objectsQuery(prefix), func(p *page) error {
			for _, e := range p.Contents {
				if !e.LastModified.Before(newest.LastModified) {
					newest = e
				}
			}
			return nil
		}); err != nil || newest.Key == "" {
			return true, err
		}
	}
	header, err := b.request(ctx, http.MethodHead, newest.Key, nil, nil)
	switch status := answerOf(err).StatusCode; {
	case status == http.StatusForbidden:
		return true, nil
	case err != nil && status != http.StatusNotFound:
		return false, err
	}
	return header.Get("X-Amz-Version-Id") != "" || header.Get(markerHeader) == "true", nil
}

const markerHeader = "X-Amz-Delete-Marker"

// Delete deletes each version by its ID. In a versioned bucket, a plain delete would succeed even for a locked object,
// and would only hide it.
func (b *bucket) Delete(ctx context.Context, name string) error {
	return b.deleteVersions(ctx, name, nil)
}

// deleteVersions is Delete for a name whose versions may be known. It lists them if they are not, and for each retry.
func (b *bucket) deleteVersions(ctx context.Context, name string, known []entry) error {
	if err := checkName(name); err != nil {
		return err
	}
	return b.retry(ctx, "deleting", name, func(ctx context.Context) (err error) {
		entries := known
		if known = nil; entries == nil {
			entries, err = b.versions(ctx, name, Range{})
		}
		if errors.Is(err, ErrNoVersions) {
			entries = []entry{{Key: b.prefix + name}}
		} else if err != nil {
			return err
		}
		// The latest goes last, so that no older one comes to light.
		for _, latest := range []bool{false, true} {
			for _, e := range entries {
				if e.Key != b.prefix+name || e.IsLatest != latest {
					continue
				}
				if err := b.remove(ctx, e); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// query names the version in a request for its key.
func (e entry) query() url.Values {
	switch {
	case e.VersionID != "":
		return url.Values{"versionId": {e.VersionID}}
	case e.Generation != "":
		return url.Values{"generation": {e.Generation}}
	}
	return url.Values{}
}

func (b *bucket) remove(ctx context.Context, e entry) error {
	header, err := b.request(ctx, http.MethodDelete, e.Key, e.query(), nil)
	switch a := answerOf(err); {
	case err == nil && len(e.query()) == 0 && header.Get(markerHeader) == "true":
		return fmt.Errorf("%w: the store only hid the object, and %w; this requires the permission "+
			"s3:ListBucketVersions", ErrRefused, ErrVersionsUnknown)
	case a.fromS3() && (a.Code == "NoSuchKey" || a.Code == "NoSuchVersion"):
		return nil
	case a.Code == "AccessDenied" || a.locked() && !a.bucketRule():
		return b.explainRefusal(ctx, e, a)
	}
	return err
}
