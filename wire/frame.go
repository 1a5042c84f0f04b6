package wire

import (
	"encoding/binary"
	"errors"
	"io"
	"sync"
)

// The length field of a frame counts the type, the request id and the payload, but not itself.
const (
	frameLengthBytes = 4
	frameFixedBytes  = 5
	// FrameHeaderBytes is the number of bytes in a frame before its payload.
	FrameHeaderBytes = frameLengthBytes + frameFixedBytes
)

// AppendFrame appends m to dst as one frame with the given request id. The caller must keep the frame within
// [FrameBytes]. For a batch, add up the SizeBound of the message and of its items.
func AppendFrame(dst []byte, request uint32, m Message) []byte {
	start := len(dst)
	dst = append(dst, 0, 0, 0, 0, byte(m.Type()), byte(request>>24), byte(request>>16), byte(request>>8), byte(request))
	dst = m.Append(dst)
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start-frameLengthBytes))
	return dst
}

// smallBufferBytes is the size of the only buffer that an idle connection keeps.
const smallBufferBytes = 2 << 10

// emptyReads is how many times in a row a source may return neither bytes nor an error.
const emptyReads = 100

// FrameReader reads frames from a connection. It is not safe for concurrent use. Its memory grows with the bytes that
// actually arrive, not with the length that a frame announces. An idle connection uses 2 KiB.
type FrameReader struct {
	src        io.Reader
	limit      int
	buf        []byte // buf[start:end] has been read but not yet returned
	start, end int
	small      []byte
	large      *[]byte // the buffer behind buf if it came from a pool, else nil
	proven     int     // size of the largest frame that has arrived whole: a buffer of that size may be taken at once
	err        error   // a *FrameError, which every later call returns
}

// NewFrameReader returns a reader for a new connection. Until [FrameReader.SetLimit] is called, it accepts frames of up
// to [PreAuthFrameBytes].
func NewFrameReader(r io.Reader) *FrameReader {
	small := make([]byte, smallBufferBytes)
	return &FrameReader{src: r, limit: PreAuthFrameBytes, buf: small, small: small}
}

// SetLimit sets the maximum frame length. It clamps n to the range from [PreAuthFrameBytes] to [FrameBytes].
func (f *FrameReader) SetLimit(n int) { f.limit = min(max(n, PreAuthFrameBytes), FrameBytes) }

// Next returns the next frame. The payload is valid until the next call.
//
// The error is [io.EOF] if the connection was closed between frames, and [io.ErrUnexpectedEOF] if it was closed in the
// middle of a frame. A [*FrameError] means that the frame was refused, and every later call returns the same error.
// Other errors come from the connection. Next may be called again after a timeout.
func (f *FrameReader) Next() (t Type, request uint32, payload []byte, err error) {
	if f.err != nil {
		return 0, 0, nil, f.err
	}
	f.release()
	if err := f.fill(frameLengthBytes); err != nil {
		return 0, 0, nil, err
	}
	size := binary.BigEndian.Uint32(f.buf[f.start:])
	if err := f.check(size); err != nil {
		f.err = err
		return 0, 0, nil, err
	}
	whole := frameLengthBytes + int(size)
	if err := f.fill(whole); err != nil {
		return 0, 0, nil, err
	}
	f.proven = max(f.proven, whole)
	frame := f.buf[f.start : f.start+whole : f.start+whole]
	f.start += whole
	return Type(frame[4]), binary.BigEndian.Uint32(frame[5:]), frame[FrameHeaderBytes:], nil
}

func (f *FrameReader) check(size uint32) error {
	switch {
	case uint64(size) > uint64(f.limit):
		return &FrameError{ErrFrameTooLarge, size, f.limit, foreignProtocol(f.buf[f.start:])}
	case size < frameFixedBytes:
		return &FrameError{ErrBadFrame, size, f.limit, ""}
	}
	return nil
}

// fill reads until the buffer holds at least need bytes that were not yet returned.
func (f *FrameReader) fill(need int) error {
	empty := 0
	for f.end-f.start < need {
		f.room(need)
		n, err := f.src.Read(f.buf[f.end:])
		f.end += n
		switch {
		case n > 0:
			empty = 0
		case err == nil:
			if empty++; empty == emptyReads {
				return io.ErrNoProgress
			}
		case errors.Is(err, io.EOF) && f.end > f.start:
			return io.ErrUnexpectedEOF
		default:
			return err
		}
	}
	return nil
}

// room makes space in buf after end, for a frame of need bytes. If a frame of that size has arrived before, it makes
// space for the whole frame. Otherwise the buffer grows step by step as bytes arrive, so that a frame cannot claim
// memory by announcing a length.
func (f *FrameReader) room(need int) {
	if f.end < len(f.buf) && need <= len(f.buf)-f.start {
		return
	}
	if f.start > 0 {
		f.end = copy(f.buf, f.buf[f.start:f.end])
		f.start = 0
	}
	if need <= len(f.buf) || f.end < len(f.buf) && need > f.proven {
		return
	}
	want := need
	if need > f.proven {
		want = min(need, 2*len(f.buf))
	}
	large := takeBuffer(want)
	copy(*large, f.buf[:f.end])
	if f.large != nil {
		giveBuffer(f.large)
	}
	f.large, f.buf = large, *large
}

// release returns a large buffer to its pool once the unread bytes in it fit into the small one.
func (f *FrameReader) release() {
	if f.start == f.end {
		f.start, f.end = 0, 0
	}
	if f.large == nil || f.end-f.start > len(f.small) {
		return
	}
	f.end = copy(f.small, f.buf[f.start:f.end])
	f.start = 0
	giveBuffer(f.large)
	f.large, f.buf = nil, f.small
}

// foreignProtocol names the protocol that the first bytes of a refused frame seem to belong to, or returns "".
func foreignProtocol(b []byte) string {
	if len(b) >= 3 && (b[0] == 0x16 || b[0] == 0x15) && b[1] == 3 && b[2] <= 4 {
		return "TLS"
	}
	if len(b) < 4 {
		return ""
	}
	switch string(b[:4]) {
	case "GET ", "HEAD", "POST", "PUT ", "DELE", "OPTI", "PATC", "CONN", "TRAC", "PRI ", "HTTP":
		return "HTTP"
	case "SSH-":
		return "SSH"
	case "PROX", "\r\n\r\n":
		return "the PROXY protocol"
	}
	return ""
}

// bufferBytes are the sizes of large buffers. The first one holds any frame that may arrive before an identity is
// proved, and the last one holds any frame.
var bufferBytes = [...]int{
	frameLengthBytes + PreAuthFrameBytes, 32 << 10, 64 << 10, 128 << 10, 256 << 10, 512 << 10,
	frameLengthBytes + FrameBytes,
}

// bufferPools keeps the large buffers that no connection is using, one pool for each size.
var bufferPools [len(bufferBytes)]sync.Pool

// takeBuffer returns a buffer of at least n bytes. n may not exceed the largest frame.
func takeBuffer(n int) *[]byte {
	class := 0
	for bufferBytes[class] < n {
		class++
	}
	if b, ok := bufferPools[class].Get().(*[]byte); ok {
		return b
	}
	b := make([]byte, bufferBytes[class])
	return &b
}

// giveBuffer returns a buffer from takeBuffer to its pool. The caller must not use the buffer afterwards.
func giveBuffer(b *[]byte) {
	for class, size := range bufferBytes {
		if len(*b) == size {
			bufferPools[class].Put(b)
		}
	}
}
