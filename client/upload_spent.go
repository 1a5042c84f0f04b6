package client

import (
	"bytes"
	"crypto/sha256"
	"io"
	"maps"
	"reflect"
	"sync"
	"weak"
)

// The beginning of a body shows that its reader was started again. It has at most headBytes, and proves nothing with
// fewer than minHeadBytes.
const (
	headBytes    = 4096
	minHeadBytes = 64
)

// A spentReader describes a reader that a failed upload has read from and could not rewind.
type spentReader struct {
	key        string
	ended      bool
	left       int64 // see lengthOf
	headLength int   // 0 if the rest of the body might begin in the same way
	headSum    [sha256.Size]byte
}

// mayBeReplaced reports whether anything that the reader of s yields counts as another body.
func (r *spentReader) mayBeReplaced(s *uploadSource) bool {
	if r.ended {
		return true
	}
	if _, ok := s.from.(*bytes.Buffer); ok {
		return lengthOf(s.from) != r.left
	}
	// Decompressors and the readers of archives yield one body after another. Only the key identifies a retry.
	_, resets := reflect.TypeOf(s.from).MethodByName("Reset")
	_, advances := reflect.TypeOf(s.from).MethodByName("Next")
	return (resets || advances) && (s.key == "" || s.key != r.key)
}

// beginsLike reports whether head is the beginning of the body that has failed.
func (r *spentReader) beginsLike(head []byte) bool {
	return r.headLength > 0 && len(head) >= r.headLength && sha256.Sum256(head[:r.headLength]) == r.headSum
}

// A readerID identifies a reader without keeping it in memory.
type readerID struct {
	kind    reflect.Type
	address weak.Pointer[byte]
}

// identifyReader looks through wrappers such as io.NopCloser. ok is false if the reader has no address.
func identifyReader(r io.Reader) (id readerID, ok bool) {
	for v := reflect.ValueOf(r); ; {
		switch {
		case v.Kind() == reflect.Interface:
			v = v.Elem()
		case v.Kind() == reflect.Struct && v.NumField() == 1:
			v = v.Field(0)
		case v.Kind() == reflect.Pointer && !v.IsNil() && v.Type().Elem().Size() > 0:
			return readerID{v.Type(), weak.Make((*byte)(v.UnsafePointer()))}, true
		default:
			return id, false
		}
	}
}

// spentReaders is shared by all clients, because a program may connect again before it retries.
var spentReaders = spentReaderSet{all: map[readerID]spentReader{}}

// minSweep is the size below which a set is not worth sweeping.
const minSweep = 1024

type spentReaderSet struct {
	mu      sync.Mutex
	all     map[readerID]spentReader
	sweepAt int // the size at which the readers that were garbage collected are removed
}

// find returns nil unless r is spent.
func (set *spentReaderSet) find(r io.Reader) *spentReader {
	set.mu.Lock()
	defer set.mu.Unlock()
	if len(set.all) == 0 {
		return nil
	}
	id, _ := identifyReader(r)
	if spent, ok := set.all[id]; ok {
		return &spent
	}
	return nil
}

func (set *spentReaderSet) forget(r io.Reader) {
	id, _ := identifyReader(r)
	set.mu.Lock()
	defer set.mu.Unlock()
	delete(set.all, id)
}

// note remembers the reader of an upload that has failed.
func (set *spentReaderSet) note(s *uploadSource) {
	id, ok := identifyReader(s.from)
	if !ok {
		return
	}
	left := lengthOf(s.from)
	set.mu.Lock()
	defer set.mu.Unlock()
	spent, known := set.all[id]
	if !known {
		spent.key = s.key
		if n := len(s.head); n >= minHeadBytes && !bytes.Contains(s.head[1:], s.head[:n/2]) {
			spent.headLength, spent.headSum = n, sha256.Sum256(s.head)
		}
	}
	spent.ended, spent.left = s.ended, left
	set.all[id] = spent
	if len(set.all) >= max(set.sweepAt, minSweep) {
		maps.DeleteFunc(set.all, func(id readerID, _ spentReader) bool { return id.address.Value() == nil })
		set.sweepAt = 2 * len(set.all)
	}
}
