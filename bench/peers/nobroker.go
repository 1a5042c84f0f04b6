package main

import (
	"bufio"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync"

	"github.com/sealmq/sealmq/bench"
	"github.com/sealmq/sealmq/internal/sys/network"
)

// No-broker does what SealMQ promises, and nothing else. Bodies are sealed and sent over TLS to one of three processes,
// and from there to the other two. Each process seals them again, writes them and calls fsync. They are acknowledged
// when two processes have them. There are no mailboxes, no order, no leaders, no index and no signatures, and nothing
// can be read again. Where SealMQ is slower than no-broker, the difference is the cost of SealMQ's code. A rate that
// no-broker does not reach is more than the machine can do. No-broker shares no code with SealMQ's nodes, except to
// make connections and certificates.
//
//	frame   u32 length | sealed bodies
//	answer  u32 how many frames of this connection are durable

// startNoBroker starts three nodes, which run this program, too.
func startNoBroker(ctx context.Context, s *servers) (bench.Target, error) {
	const nodes = 3
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	ports, err := freePorts(nodes)
	if err != nil {
		return nil, err
	}
	if _, err := makeCertificate(s.dir); err != nil {
		return nil, err
	}
	t := &noBroker{}
	if t.tls, err = nodeTLS(certificateIn(s.dir)); err != nil {
		return nil, err
	}
	for i := range nodes {
		args := []string{"node", s.dir}
		for j := range nodes { // its own address first
			args = append(args, fmt.Sprintf("127.0.0.1:%d", ports[(i+j)%nodes]))
		}
		t.addresses = append(t.addresses, args[2])
		s.dirs = append(s.dirs, filepath.Join(s.dir, strconv.Itoa(ports[i])))
		if err := s.start(fmt.Sprintf("n%d", i+1), nil, self, args...); err != nil {
			return nil, err
		}
	}
	s.version = "no broker"
	return t, s.await(ctx, func(context.Context) error {
		for _, address := range t.addresses {
			l, err := dial(address, t.tls, asFollower)
			if err != nil {
				return err
			}
			l.Close()
		}
		return nil
	})
}

// nodeTLS returns a TLS configuration for both ends of a connection.
func nodeTLS(c certificate) (*tls.Config, error) {
	pair, err := tls.LoadX509KeyPair(c.cert, c.key)
	if err != nil {
		return nil, err
	}
	pem, err := os.ReadFile(c.authority)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pem)
	return &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS13, RootCAs: roots}, nil
}

// noBroker can only send: there is nothing to receive from.
type noBroker struct {
	addresses []string
	tls       *tls.Config
}

func (*noBroker) Open(context.Context, int) error { return nil }
func (*noBroker) Close() error                    { return nil }
func (*noBroker) Receiver(context.Context, int) (bench.Receiver, error) {
	return nil, errors.New("without a broker nothing can be received")
}

func (t *noBroker) Sender(context.Context) (bench.Sender, error) {
	s := &noBrokerSender{queue: make(chan bareSend, 1<<12)}
	for _, address := range t.addresses {
		l, err := dial(address, t.tls, asClient)
		if err != nil {
			s.Close()
			return nil, err
		}
		s.links = append(s.links, l)
		f := &sentFrames{}
		f.some = sync.NewCond(&f.mu)
		go s.send(l, f)
		go f.answer(l)
	}
	return s, nil
}

// noBrokerSender queues bodies. Whichever connection is free seals those that have gathered and sends them as one
// frame.
type noBrokerSender struct {
	queue chan bareSend
	links []*link
}

type bareSend struct {
	body []byte
	done func(error)
}

func (s *noBrokerSender) Send(_ context.Context, _ int, body []byte, _ string, done func(error)) {
	s.queue <- bareSend{body, done}
}

func (s *noBrokerSender) Close() error {
	close(s.queue)
	for _, l := range s.links {
		l.Close()
	}
	return nil
}

// frameBytes is the length at which a frame is sent, even if more bodies are waiting.
const frameBytes = 64 << 10

func (s *noBrokerSender) send(l *link, frames *sentFrames) {
	seal := newSeal()
	frame := make([]byte, 4, 2*frameBytes)
	for first := range s.queue {
		frame = seal.Seal(frame[:4], nil, first.body, nil)
		results := []func(error){first.done}
		for more := true; more && len(frame) < frameBytes; {
			select {
			case next, ok := <-s.queue:
				if more = ok; ok {
					frame = seal.Seal(frame, nil, next.body, nil)
					results = append(results, next.done)
				}
			default:
				more = false
			}
		}
		binary.LittleEndian.PutUint32(frame, uint32(len(frame)-4))
		frames.add(results)
		if err := l.send(frame); err != nil {
			return // answer reports the error
		}
	}
}

// sentFrames are the frames of one connection that wait for an answer.
type sentFrames struct {
	mu      sync.Mutex
	some    *sync.Cond
	waiting [][]func(error)
}

func (f *sentFrames) add(results []func(error)) {
	f.mu.Lock()
	f.waiting = append(f.waiting, results)
	f.mu.Unlock()
}

func (f *sentFrames) answer(l *link) {
	var told uint32
	for {
		count, err := l.count()
		f.mu.Lock()
		n := int(count - told)
		if err != nil {
			n = len(f.waiting)
		}
		answered := f.waiting[:n]
		f.waiting = f.waiting[n:]
		f.mu.Unlock()
		told = count
		for _, results := range answered {
			for _, done := range results {
				done(err)
			}
		}
		if err != nil {
			return
		}
	}
}

func newSeal() cipher.AEAD {
	key := make([]byte, 32)
	rand.Read(key)
	block, err := aes.NewCipher(key)
	if err == nil {
		var aead cipher.AEAD
		if aead, err = cipher.NewGCMWithRandomNonce(block); err == nil {
			return aead
		}
	}
	panic(err) // the key has a length that AES knows
}

// link is a TLS connection with buffers that save system calls: each frame leaves with a single write.
type link struct {
	*tls.Conn
	in  *bufio.Reader
	out *gathered
}

// The first byte of a connection says what its frames are.
const (
	asClient   = 'c' // to be copied to the other nodes
	asFollower = 'f' // a copy
)

func dial(address string, config *tls.Config, as byte) (*link, error) {
	c, err := network.Dial(context.Background(), address) // as SealMQ does
	if err != nil {
		return nil, err
	}
	config = config.Clone()
	config.ServerName = "127.0.0.1"
	l := newLink(c, func(c net.Conn) *tls.Conn { return tls.Client(c, config) })
	if err := l.send([]byte{as}); err != nil {
		c.Close()
		return nil, err
	}
	return l, nil
}

func newLink(c net.Conn, secure func(net.Conn) *tls.Conn) *link {
	g := &gathered{Conn: c, in: bufio.NewReaderSize(c, 4*frameBytes)}
	t := secure(g)
	return &link{t, bufio.NewReaderSize(t, 4*frameBytes), g}
}

func (l *link) send(b []byte) error {
	if err := l.HandshakeContext(context.Background()); err != nil {
		return err
	}
	l.out.hold = true
	_, err := l.Write(b)
	return errors.Join(err, l.out.flush())
}

// count reads an answer.
func (l *link) count() (uint32, error) {
	var b [4]byte
	_, err := io.ReadFull(l.in, b[:])
	return binary.LittleEndian.Uint32(b[:]), err
}

// gathered keeps TLS records until they are flushed.
type gathered struct {
	net.Conn
	in   *bufio.Reader
	hold bool
	kept []byte
}

func (g *gathered) Read(b []byte) (int, error) { return g.in.Read(b) }

func (g *gathered) Write(b []byte) (int, error) {
	if !g.hold {
		return g.Conn.Write(b)
	}
	g.kept = append(g.kept, b...)
	return len(b), nil
}

func (g *gathered) flush() error {
	_, err := g.Conn.Write(g.kept)
	g.kept = g.kept[:0]
	return err
}
