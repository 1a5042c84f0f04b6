package main

import (
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"unsafe"

	"github.com/sealmq/sealmq/internal/sys/network"
)

// runNode runs a node of no-broker: `peers node DIR ADDRESS OTHER OTHER`.
func runNode(args []string) error {
	if len(args) < 2 {
		return errors.New("node is for `peers run no-broker` only")
	}
	dir, address, others := args[0], args[1], args[2:]
	config, err := nodeTLS(certificateIn(dir))
	if err != nil {
		return err
	}
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		return err
	}
	n := &node{tls: config, others: others, wake: make(chan struct{}, 1)}
	if err := n.open(filepath.Join(dir, port)); err != nil {
		return err
	}
	listener, err := network.Listen(address)
	if err != nil {
		return err
	}
	go n.write()
	for {
		c, err := listener.Accept()
		if err != nil {
			return err
		}
		go n.serve(newLink(c, func(c net.Conn) *tls.Conn { return tls.Server(c, config) }))
	}
}

type node struct {
	tls    *tls.Config
	others []string
	file   *os.File
	direct *os.File
	// reserved is how many bytes of the file have disk space. A broker keeps what it is sent, so no part of the file is
	// written twice.
	reserved int64

	mu      sync.Mutex
	waiting []copied
	wake    chan struct{}
}

// copied is a frame that waits to be written.
type copied struct {
	*frame
	done func()
}

// frame goes back to the pool when it has been written here and sent to the other nodes.
type frame struct {
	bytes []byte
	users atomic.Int32
}

var frames = sync.Pool{New: func() any { return new(frame) }}

func (f *frame) release() {
	if f.users.Add(-1) == 0 {
		frames.Put(f)
	}
}

// serve takes frames until the connection ends.
func (n *node) serve(l *link) error {
	defer l.Close()
	kind, err := l.in.ReadByte()
	if err != nil {
		return err
	}
	copies := &copies{changed: make(chan struct{}, 1), durable: make([]uint32, 1)}
	var queues []chan *frame
	if kind == asClient {
		for i, address := range n.others {
			follower, err := dial(address, n.tls, asFollower)
			if err != nil {
				return err
			}
			defer follower.Close()
			copies.durable = append(copies.durable, 0)
			queue := make(chan *frame, 1<<10)
			defer close(queue)
			queues = append(queues, queue)
			go follow(follower, queue)
			go copies.listen(follower, i+1)
		}
	}
	// Frames still become durable after the connection has ended, so copies.changed must stay open.
	ended := make(chan struct{})
	defer close(ended)
	go copies.answer(l, ended)
	for {
		var head [4]byte
		if _, err := io.ReadFull(l.in, head[:]); err != nil {
			return err
		}
		size := int(binary.LittleEndian.Uint32(head[:]))
		if size > 4*frameBytes {
			return errors.New("a frame is too long")
		}
		f := frames.Get().(*frame)
		f.bytes = slices.Grow(f.bytes[:0], size+len(head))[:size+len(head)]
		copy(f.bytes, head[:])
		if _, err := io.ReadFull(l.in, f.bytes[len(head):]); err != nil {
			return err
		}
		f.users.Store(int32(1 + len(queues)))
		for _, queue := range queues {
			queue <- f
		}
		n.add(copied{f, func() { copies.reach(0, 1) }})
	}
}

func follow(l *link, queue chan *frame) {
	for f := range queue {
		l.send(f.bytes) // if this fails, the other node confirms nothing more
		f.release()
	}
}

// copies counts how many frames of a connection are durable on each node.
type copies struct {
	mu      sync.Mutex
	durable []uint32
	changed chan struct{}
}

func (c *copies) reach(node int, more uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.durable[node] += more
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

func (c *copies) listen(l *link, node int) {
	for told := uint32(0); ; {
		count, err := l.count()
		if err != nil {
			return
		}
		c.reach(node, count-told)
		told = count
	}
}

// answer tells the other end how many frames are durable on a majority of the nodes, until the connection has ended.
func (c *copies) answer(l *link, ended <-chan struct{}) {
	told := uint32(0)
	for {
		select {
		case <-c.changed:
		case <-ended:
			return
		}
		c.mu.Lock()
		sorted := slices.Sorted(slices.Values(c.durable))
		c.mu.Unlock()
		count := sorted[(len(sorted)-1)/2]
		if count == told {
			continue
		}
		told = count
		if l.send(binary.LittleEndian.AppendUint32(nil, count)) != nil {
			return
		}
	}
}

func (n *node) add(c copied) {
	n.mu.Lock()
	n.waiting = append(n.waiting, c)
	n.mu.Unlock()
	select {
	case n.wake <- struct{}{}:
	default:
	}
}

const (
	reserveBytes = 256 << 20 // at a time
	pageBytes    = 4096
)

func (n *node) open(dir string) (err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	name := filepath.Join(dir, "bodies")
	if n.file, err = os.Create(name); err != nil {
		return err
	}
	if err := n.reserve(); err != nil {
		return err
	}
	n.direct, err = os.OpenFile(name, os.O_WRONLY|syscall.O_DIRECT, 0)
	return err
}

func (n *node) reserve() error {
	if err := syscall.Fallocate(int(n.file.Fd()), 0, n.reserved, reserveBytes); err != nil {
		return fmt.Errorf("reserving space: %w", err)
	}
	n.reserved += reserveBytes
	return nil
}

// keep writes bytes at an offset and makes them durable.
func (n *node) keep(b []byte, at int64) error {
	for at+int64(len(b)) > n.reserved {
		if err := n.reserve(); err != nil {
			return err
		}
	}
	if _, err := n.direct.WriteAt(b, at); err != nil {
		return err
	}
	return syscall.Fdatasync(int(n.file.Fd()))
}

// write seals, writes and syncs all frames that wait, again and again.
func (n *node) write() {
	seal := newSeal()
	const most = 8 << 20
	raw := make([]byte, most+4*frameBytes+2*pageBytes)
	start := pageBytes - int(uintptr(unsafe.Pointer(unsafe.SliceData(raw)))%pageBytes)
	buffer := raw[start:start:len(raw)]
	var end int64
	var taken []copied
	for range n.wake {
		n.mu.Lock()
		taken, n.waiting = n.waiting, taken[:0]
		n.mu.Unlock()
		for rest := taken; len(rest) > 0; {
			written := 0
			for buffer = buffer[:0]; written < len(rest) && len(buffer) < most; written++ {
				buffer = seal.Seal(buffer, nil, rest[written].bytes, nil)
			}
			buffer = buffer[:(len(buffer)+pageBytes-1)/pageBytes*pageBytes]
			if err := n.keep(buffer, end); err != nil {
				fmt.Fprintln(os.Stderr, err)
				os.Exit(1)
			}
			end += int64(len(buffer))
			for _, c := range rest[:written] {
				c.release()
				c.done()
			}
			rest = rest[written:]
		}
	}
}
