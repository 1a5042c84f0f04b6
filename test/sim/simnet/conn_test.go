package simnet

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/sys/network"
	"github.com/sealmq/sealmq/test/sim/bubble"
)

// pair is a connection from host a to a listener on host b.
type pair struct {
	*testing.T
	*Network
	a, b           *Host
	listener       net.Listener
	client, server net.Conn
}

func withPair(t *testing.T, o Options, f func(p *pair)) {
	t.Helper()
	bubble.Run(t, func(t *testing.T) {
		p := &pair{T: t, Network: New(t, o)}
		p.a, p.b = p.NewHost(), p.NewHost()
		var err error
		p.listener, err = network.Listen(p.b.Address(80))
		p.is(err, nil)
		p.client, err = network.DialFrom(t.Context(), p.a.Address(1), p.b.Address(80))
		p.is(err, nil)
		p.server, err = p.listener.Accept()
		p.is(err, nil)
		f(p)
	})
}

func (p *pair) is(got, want error) {
	p.Helper()
	if !errors.Is(got, want) {
		p.Fatalf("got the error %v, want %v", got, want)
	}
}

func (p *pair) write(c net.Conn, text string, want error) {
	p.Helper()
	_, err := io.WriteString(c, text)
	p.is(err, want)
}

// read checks that one call of Read returns a text or an error, and how long it takes.
func (p *pair) read(c net.Conn, text string, want error, after time.Duration) {
	p.Helper()
	start, b := time.Now(), make([]byte, 100)
	n, err := c.Read(b)
	p.is(err, want)
	if string(b[:n]) != text || time.Since(start) != after {
		p.Fatalf("read %q after %v, want %q after %v", b[:n], time.Since(start), text, after)
	}
}

// dial checks the result and the duration of a dial from a to the listener.
func (p *pair) dial(want error, after time.Duration) {
	p.Helper()
	start := time.Now()
	_, err := p.a.Dial(p.Context(), p.b.Address(80))
	if p.is(err, want); time.Since(start) != after {
		p.Fatalf("the dial took %v, want %v", time.Since(start), after)
	}
}

const delay = 3 * time.Millisecond

var delayed = Options{MinLatency: delay}

func TestAddresses(t *testing.T) {
	withPair(t, Options{}, func(p *pair) {
		if from := p.server.RemoteAddr().(*net.TCPAddr); from.IP.String() != p.a.IP() ||
			from.String() != p.client.LocalAddr().String() || p.client.RemoteAddr().String() != p.b.Address(80) {
			p.Errorf("the connection is from %v to %v", from, p.client.RemoteAddr())
		}
		for address, want := range map[string]error{
			p.b.Address(80): syscall.EADDRINUSE, ":80": syscall.EADDRINUSE, "192.0.2.1:80": syscall.EADDRNOTAVAIL,
			p.a.Address(80): nil,
		} {
			_, err := network.Listen(address)
			p.is(err, want)
		}
		if _, err := resolve("sealmq.invalid:80"); !errors.As(err, new(*net.DNSError)) {
			p.Errorf("an unknown name gives %v", err)
		}
		everywhere, err := network.Listen(":0")
		p.is(err, nil)
		c, err := network.Dial(p.Context(), p.b.Address(everywhere.Addr().(*net.TCPAddr).Port))
		if p.is(err, nil); !c.LocalAddr().(*net.TCPAddr).IP.Equal(net.IPv4(127, 0, 0, 1)) {
			p.Errorf("a dial without a host came from %v", c.LocalAddr())
		}
	})
}

func TestSimulatedAddressesNeverReachTCP(t *testing.T) {
	var escaped string
	bubble.Run(t, func(t *testing.T) {
		t.Cleanup(func() { // This runs after the network has been closed.
			if _, err := network.Listen("127.0.0.1:0"); !errors.Is(err, syscall.ENETDOWN) {
				t.Errorf("listening after the end of the test: %v", err)
			}
		})
		escaped = New(t, Options{}).NewHost().Address(0)
	})
	if _, err := network.Listen(escaped); !errors.Is(err, syscall.ENETDOWN) {
		t.Errorf("listening outside of the bubble: %v", err)
	}
	l, err := network.Listen("127.0.0.1:0")
	if _, real := l.(*net.TCPListener); !real {
		t.Fatalf("a test outside of a bubble got a %T: %v", l, err)
	}
	l.Close()
}

func TestLatencyIsSeededAndKeepsOrder(t *testing.T) {
	arrivals := func(seed uint64) (times []time.Duration) {
		var seen []byte
		o := Options{Seed: seed, MinLatency: delay, MaxLatency: 10 * delay}
		o.OnWrite = func(_, _ netip.AddrPort, data []byte) { seen = append(seen, data...) }
		withPair(t, o, func(p *pair) {
			const text = "abcdefghijklmnopqrstuvwxyz"
			start := time.Now()
			for _, letter := range text {
				p.write(p.client, string(letter), nil)
			}
			got := make([]byte, len(text))
			for i := range got {
				p.server.Read(got[i : i+1])
				times = append(times, time.Since(start))
			}
			if string(got) != text || string(seen) != text || times[0] < delay || slices.Max(times) > 10*delay {
				p.Errorf("read %q at %v, and the hook saw %q", got, times, seen)
			}
		})
		return times
	}
	if first := arrivals(1); !slices.Equal(first, arrivals(1)) || slices.Equal(first, arrivals(2)) {
		t.Error("the seed does not determine the latencies")
	}
}

func TestDeadlines(t *testing.T) {
	withPair(t, Options{}, func(p *pair) {
		p.client.SetDeadline(time.Now().Add(time.Second))
		p.read(p.client, "", os.ErrDeadlineExceeded, time.Second)
		p.write(p.client, "late", os.ErrDeadlineExceeded)

		p.client.SetDeadline(time.Time{})
		time.AfterFunc(time.Minute, func() { p.client.SetReadDeadline(time.Unix(1, 0)) })
		p.read(p.client, "", os.ErrDeadlineExceeded, time.Minute)
		p.write(p.client, "in time", nil)

		p.listener.(*listener).SetDeadline(time.Now().Add(time.Second))
		if _, err := p.listener.Accept(); !os.IsTimeout(err) {
			p.Errorf("Accept returned %v", err)
		}
	})
}

func TestBoundedBuffer(t *testing.T) {
	withPair(t, Options{Buffer: 4}, func(p *pair) {
		p.client.SetWriteDeadline(time.Now().Add(time.Second))
		if n, err := p.client.Write([]byte("abcdef")); n != 4 || !os.IsTimeout(err) {
			p.Fatalf("wrote %d bytes: %v", n, err)
		}
		p.read(p.server, "abcd", nil, 0)

		p.client.SetWriteDeadline(time.Time{})
		x, y := bytes.Repeat([]byte("x"), 20), bytes.Repeat([]byte("y"), 20)
		go p.client.Write(x)
		go p.client.Write(y)
		got := make([]byte, 40)
		io.ReadFull(p.server, got)
		if !bytes.Contains(got, x) || !bytes.Contains(got, y) {
			p.Errorf("concurrent writes arrived as %s", got)
		}
	})
}

func TestClose(t *testing.T) {
	withPair(t, delayed, func(p *pair) {
		p.write(p.client, "question", nil)
		p.client.(*conn).CloseWrite()
		p.write(p.client, "more", syscall.EPIPE)
		p.read(p.server, "question", nil, delay)
		p.read(p.server, "", io.EOF, 0)
		p.write(p.server, "answer", nil)
		p.read(p.client, "answer", nil, delay)

		time.AfterFunc(time.Second, func() { p.client.Close() })
		p.read(p.client, "", net.ErrClosed, time.Second)
		p.write(p.server, "provokes a reset", nil)
		time.Sleep(3 * delay)
		p.write(p.server, "fails", syscall.EPIPE)
		p.mu.Lock()
		defer p.mu.Unlock()
		if len(p.conns) > 0 {
			p.Error("the network keeps a connection that has ended")
		}
	})
}

func TestCloseWithUnreadDataResets(t *testing.T) {
	withPair(t, Options{}, func(p *pair) {
		p.write(p.client, "unread", nil)
		p.server.Close()
		p.read(p.client, "", syscall.ECONNRESET, 0)

		unaccepted, _ := p.a.Dial(p.Context(), p.b.Address(80))
		p.listener.Close()
		p.read(unaccepted, "", syscall.ECONNRESET, 0)
		p.dial(syscall.ECONNREFUSED, 0)
	})
}

func TestHoldAndRelease(t *testing.T) {
	withPair(t, delayed, func(p *pair) {
		p.write(p.client, "held", nil)
		p.Hold(p.a, p.b)
		p.write(p.server, "passes", nil)
		p.read(p.client, "passes", nil, delay)
		time.AfterFunc(time.Minute, func() { p.Release(p.a, p.b) })
		p.read(p.server, "held", nil, time.Minute+delay)

		time.Sleep(time.Hour) // The partition has left no timeout behind.
		p.write(p.client, "later", nil)
		p.read(p.server, "later", nil, delay)
	})
}

func TestDialThroughAPartition(t *testing.T) {
	withPair(t, Options{}, func(p *pair) {
		p.Hold(p.b, p.a)
		p.dial(syscall.ETIMEDOUT, 127*time.Second)
		ctx, cancel := context.WithTimeout(p.Context(), time.Second)
		defer cancel()
		if _, err := p.a.Dial(ctx, p.b.Address(80)); !os.IsTimeout(err) {
			p.Errorf("a dial with a deadline returned %v", err)
		}
		time.AfterFunc(5*time.Second, p.Heal)
		p.dial(nil, 7*time.Second)
	})
}

func TestLongPartitionTimesOut(t *testing.T) {
	withPair(t, Options{}, func(p *pair) {
		p.Isolate(p.b)
		p.write(p.client, "unacknowledged", nil)
		p.read(p.server, "", syscall.ETIMEDOUT, keepAliveTimeout)
		p.read(p.client, "", syscall.ETIMEDOUT, retransmitTimeout-keepAliveTimeout)
	})
}

func TestReset(t *testing.T) {
	withPair(t, delayed, func(p *pair) {
		p.write(p.client, "lost", nil)
		if other, these := p.Reset(p.a, p.NewHost()), p.Reset(p.b, p.a); other != 0 || these != 1 {
			p.Errorf("reset %d and %d connections", other, these)
		}
		time.Sleep(time.Second)
		p.read(p.server, "", syscall.ECONNRESET, 0)
		p.write(p.client, "fails", syscall.ECONNRESET)
	})
}

func TestCrash(t *testing.T) {
	withPair(t, delayed, func(p *pair) {
		p.write(p.server, "last words", nil)
		p.b.Crash()
		p.write(p.server, "from a dead process", syscall.EPIPE)
		p.read(p.client, "last words", nil, delay)
		p.read(p.client, "", io.EOF, 0)
		p.dial(syscall.ECONNREFUSED, 2*delay)
		_, err := p.b.Dial(p.Context(), p.a.Address(80))
		p.is(err, syscall.ENETDOWN)

		p.b.Boot()
		_, err = network.Listen(p.b.Address(80))
		p.is(err, nil)
		p.listener.Close() // The old listener does not take the new one with it.
		p.dial(nil, 2*delay)
	})
}

func TestPowerOff(t *testing.T) {
	for name, after := range map[string]func(p *pair){
		"stays off": func(p *pair) {
			p.read(p.client, "", syscall.ETIMEDOUT, keepAliveTimeout)
			p.dial(syscall.ETIMEDOUT, 127*time.Second+2*synAttempts*delay)
		},
		"boots, and gets data": func(p *pair) {
			p.write(p.client, "anybody there?", nil)
			time.AfterFunc(time.Minute, p.b.Boot)
			p.read(p.client, "", syscall.ECONNRESET, time.Minute+2*delay)
		},
		"boots, and gets a probe": func(p *pair) {
			time.AfterFunc(time.Minute, p.b.Boot)
			p.read(p.client, "", syscall.ECONNRESET, time.Minute+probeEvery)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withPair(t, delayed, func(p *pair) {
				p.write(p.client, "unread", nil)
				time.Sleep(2 * delay)
				p.Hold(p.b, p.a)
				p.write(p.server, "never sent again", nil)
				p.b.PowerOff()
				p.Heal()
				p.read(p.server, "", syscall.ECONNABORTED, 0)
				p.server.Close() // A process without power sends no FIN.
				after(p)
			})
		})
	}
}
