package simdisk

import "slices"

const (
	pageBytes   = 4096
	sectorBytes = 512 // the unit that is written atomically
)

// A page is never modified once it is part of a file.
type page [pageBytes]byte

// zeroPage is shared by all writes of a whole page of zeros, with which the journal fills its spare segments.
var zeroPage page

func wholePages(bytes int64) int64 { return (bytes + pageBytes - 1) / pageBytes * pageBytes }

// contents are the bytes of a file. Missing pages, and all bytes beyond the size, are zero.
type contents struct {
	pages []*page
	size  int64
}

// An edit is a write within one page or, if page is nil, a change of size.
type edit struct {
	page     *page // the whole page after the write
	from, to int64 // the offsets of the bytes written; for a change of size, from is the old size
	size     int64 // the size of the file afterwards
}

func (c *contents) clone() contents { return contents{slices.Clone(c.pages), c.size} }

// page returns the page that contains an offset, or nil.
func (c *contents) page(off int64) *page {
	if i := off / pageBytes; i < int64(len(c.pages)) {
		return c.pages[i]
	}
	return nil
}

func (c *contents) setPage(off int64, p *page) {
	i := int(off / pageBytes)
	if missing := i + 1 - len(c.pages); missing > 0 {
		c.pages = append(c.pages, make([]*page, missing)...)
	}
	c.pages[i] = p
}

func (c *contents) apply(e edit) {
	if e.page != nil {
		c.setPage(e.from, e.page)
	} else if e.size < c.size {
		if last := c.page(e.size); last != nil {
			cut := new(page)
			copy(cut[:e.size%pageBytes], last[:])
			c.setPage(e.size, cut)
		}
		c.pages = slices.Delete(c.pages, min(len(c.pages), int(wholePages(e.size)/pageBytes)), len(c.pages))
	}
	c.size = e.size
}

// read fills b from an offset, as far as the file reaches, and returns the number of bytes.
func (c *contents) read(b []byte, off int64) int {
	b = b[:max(0, min(int64(len(b)), c.size-off))]
	for rest := b; len(rest) > 0; {
		part := rest[:min(len(rest), int(pageBytes-off%pageBytes))]
		if p := c.page(off); p != nil {
			copy(part, p[off%pageBytes:])
		} else {
			clear(part)
		}
		rest, off = rest[len(part):], off+int64(len(part))
	}
	return len(b)
}
