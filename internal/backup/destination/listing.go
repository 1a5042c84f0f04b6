package destination

import (
	"context"
	"encoding/xml"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

// A page is one answer to a listing of objects or of versions, in Amazon's form or in Google's.
type page struct {
	XMLName      xml.Name
	EncodingType string
	IsTruncated  bool

	Contents []entry
	Versions []entry `xml:"Version"`
	Markers  []entry `xml:"DeleteMarker"`

	NextContinuationToken            string
	NextKeyMarker                    string
	NextVersionIDMarker              string `xml:"NextVersionIdMarker"`
	NextMarker, NextGenerationMarker string // Google's

	skipTo string // if set, the listing goes on after this key instead
}

// An entry is an object, one of its versions, or a delete marker.
type entry struct {
	Key          string
	Size         int64
	LastModified time.Time
	IsLatest     bool
	VersionID    string `xml:"VersionId"`
	Generation   string // Google's id of a version

	marker bool
}

// listingRoots are how the root elements of listings begin.
var listingRoots = []string{"ListBucket", "ListObject", "ListVersions"}

func (b *bucket) page(ctx context.Context, query url.Values) (*page, error) {
	p := new(page)
	query.Set("encoding-type", "url")
	_, err := b.request(ctx, http.MethodGet, "", query, p)
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(listingRoots, func(root string) bool { return strings.HasPrefix(p.XMLName.Local, root) }) {
		return nil, b.notS3("its response to a listing has the root element %.40q", p.XMLName.Local)
	}
	if p.EncodingType != "url" {
		return p, nil
	}
	keys := []*string{&p.NextKeyMarker, &p.NextMarker}
	for _, entries := range [][]entry{p.Contents, p.Versions, p.Markers} {
		for i := range entries {
			keys = append(keys, &entries[i].Key)
		}
	}
	for _, key := range keys {
		if *key, err = url.QueryUnescape(*key); err != nil {
			return nil, b.notS3("a key in its listing does not use the declared encoding")
		}
	}
	return p, nil
}

// next returns what the query for the following page has to add.
func (p *page) next() url.Values {
	next := url.Values{
		"continuation-token": {p.NextContinuationToken},
		"key-marker":         {p.NextKeyMarker}, "version-id-marker": {p.NextVersionIDMarker},
		"marker": {p.NextMarker}, "generation-marker": {p.NextGenerationMarker},
	}
	if p.NextContinuationToken+p.NextKeyMarker != "" {
		next.Del("marker")
	}
	maps.DeleteFunc(next, func(_ string, values []string) bool { return values[0] == "" })
	return next
}

// pages calls fn with each page of a listing.
func (b *bucket) pages(ctx context.Context, first url.Values, fn func(*page) error) error {
	asked := map[string]bool{"": true}
	for query := maps.Clone(first); ; {
		p, err := b.page(ctx, query)
		if err == nil {
			err = fn(p)
		}
		if err != nil || !p.IsTruncated {
			return err
		}
		next := p.next()
		if p.skipTo != "" {
			next = url.Values{b.startParameter(first): {p.skipTo}}
		}
		if asked[next.Encode()] {
			return b.notS3("its listing is truncated and cannot be continued")
		}
		asked[next.Encode()] = true
		query = maps.Clone(first)
		query.Del(b.startParameter(first))
		maps.Copy(query, next)
	}
}

// startParameter returns the parameter that names the key after which a listing starts.
func (b *bucket) startParameter(query url.Values) string {
	switch {
	case !query.Has("versions"):
		return "start-after"
	case b.google.Load():
		return "marker"
	}
	return "key-marker"
}

// objectsQuery asks for the objects whose names begin with prefix.
func (b *bucket) objectsQuery(prefix string) url.Values {
	return url.Values{"list-type": {"2"}, "prefix": {b.prefix + prefix}}
}

// nameOf returns the name of a key below prefix. Other tools may have left keys that are no names.
func (b *bucket) nameOf(key, prefix string) (name string, ok bool) {
	name, ok = strings.CutPrefix(key, b.prefix)
	return name, ok && strings.HasPrefix(name, prefix) && checkName(name) == nil
}

func (b *bucket) List(ctx context.Context, prefix string, within ...Range) ([]Object, error) {
	if err := checkPrefix(prefix); err != nil {
		return nil, err
	}
	var objects []Object
	for _, r := range orWhole(within) {
		some, err := b.listRange(ctx, prefix, r)
		if err != nil {
			return nil, err
		}
		objects = append(objects, some...)
	}
	sortByName(objects)
	return slices.CompactFunc(objects, func(a, b Object) bool { return a.Name == b.Name }), nil
}

func (b *bucket) listRange(ctx context.Context, prefix string, r Range) (objects []Object, err error) {
	shared, last := r.narrow(prefix)
	err = b.retry(ctx, "listing", shared, func(ctx context.Context) error {
		query := b.objectsQuery(shared)
		if last != "" { // A long listing also goes on where it failed.
			query.Set(b.startParameter(query), b.prefix+last)
		}
		return b.pages(ctx, query, func(p *page) error {
			for _, e := range b.trimPage(p, p.Contents, r) {
				if name, ok := b.nameOf(e.Key, prefix); ok {
					last = name
					objects = append(objects, Object{name, e.Size, e.LastModified})
				}
			}
			if r.Enough > 0 && len(objects) >= r.Enough {
				p.IsTruncated = false
			}
			return nil
		})
	})
	return objects, err
}

// trimPage returns those entries of a page that are in a range. It spares the listing the pages that have none. A
// listing never ends in a directory that is left out, because SeaweedFS can take empty folders for the end.
func (b *bucket) trimPage(p *page, entries []entry, r Range) (kept []entry) {
	var last string
	for _, e := range entries {
		name := strings.TrimPrefix(e.Key, b.prefix)
		last = max(last, name)
		if r.has(name) {
			kept = append(kept, e)
		}
	}
	if r.endsBy(last) {
		p.IsTruncated = false
	} else if end := r.skipTo(last); end != "" {
		p.skipTo = b.prefix + end
		p.IsTruncated = true
	}
	return kept
}

// touch makes the smallest request that every user of a destination has the permission for.
func (b *bucket) touch(ctx context.Context, name string) error {
	query := b.objectsQuery(name)
	query.Set("max-keys", "1")
	_, err := b.page(ctx, query)
	return err
}
