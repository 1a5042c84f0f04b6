package network

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

// answerAfter is a resolver whose names have the addresses 127.0.0.1 to 127.0.0.4.
func answerAfter(delay time.Duration) func(context.Context, string) ([]net.IPAddr, error) {
	return func(ctx context.Context, host string) (ips []net.IPAddr, err error) {
		select {
		case <-ctx.Done():
			return nil, &net.DNSError{Name: host, IsTimeout: true}
		case <-time.After(delay):
		}
		for i := range byte(4) {
			ips = append(ips, net.IPAddr{IP: net.IPv4(127, 0, 0, i+1)})
		}
		return ips, nil
	}
}

// onlyAt is a network in which all other addresses are silent.
func onlyAt(alive string) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, _, address string) (net.Conn, error) {
		if address == alive && ctx.Err() == nil {
			near, _ := net.Pipe()
			return near, nil
		}
		select {
		case <-ctx.Done():
		case <-time.After(ConnectTimeout):
		}
		return nil, os.ErrDeadlineExceeded
	}
}

func TestDialOutlastsSilentNameServersAndStaleAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		_, err := dialer{answerAfter(20 * time.Second), onlyAt("127.0.0.4:1")}.dial(t.Context(), "node.test:1")
		if took := time.Since(began); err != nil || took > 21*time.Second {
			t.Errorf("after %v: %v", took, err)
		}
		_, err = dialer{answerAfter(time.Hour), onlyAt("127.0.0.1:1")}.dial(t.Context(), "node.test:1")
		if !errors.As(err, new(*net.DNSError)) {
			t.Errorf("without any name server: %v", err)
		}
		_, err = dialer{answerAfter(0), onlyAt("")}.dial(t.Context(), "node.test:1")
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("without any host: %v", err)
		}
	})
}

func TestDialClosesConnectionsThatOpenTooLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		late, far := net.Pipe()
		connect := func(ctx context.Context, network, address string) (net.Conn, error) {
			if address != "127.0.0.1:1" {
				return onlyAt(address)(ctx, network, address)
			}
			time.Sleep(time.Second)
			return late, nil
		}
		if conn, err := (dialer{answerAfter(0), connect}).dial(t.Context(), "node.test:1"); err != nil || conn == late {
			t.Fatalf("the second address has not won: %v", err)
		}
		if _, err := far.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Error(err)
		}
	})
}
