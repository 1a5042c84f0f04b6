package pgtest

import (
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"
)

func TestSilentProxyPassesNeitherDataNorTheEnd(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	defer listener.Close()
	p := StartProxy(t, "postgres://"+listener.Addr().String())
	send := func(text, want string) (client, server net.Conn) {
		client, err := net.Dial("tcp", strings.TrimPrefix(p.URL, "postgres://"))
		check(err)
		_, err = client.Write([]byte(text))
		check(err)
		server, err = listener.Accept()
		check(err)
		got := make([]byte, len(want))
		_, err = io.ReadFull(server, got)
		if err != nil || string(got) != want {
			t.Fatalf("the server gets %q: %v", got, err)
		}
		return client, server
	}
	p.SilenceAt(func([]byte) int { return 3 })
	client, server := send("one two", "one")
	defer server.Close()
	check(client.Close())
	p.Resume()
	check(server.SetReadDeadline(time.Now().Add(200 * time.Millisecond)))
	if _, err := server.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a silent connection gives %v", err)
	}
	client, server = send("three", "three")
	defer server.Close()
	check(client.Close())
	if _, err := server.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("a closed connection gives %v", err)
	}
}
