// Package sidecartest runs a sidecar on a cluster of package clienttest. Only tests import it.
package sidecartest

import (
	"io"
	"log/slog"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/internal/sys/network"
	"github.com/sealmq/sealmq/sidecar"
)

// Sidecar is a sidecar on a free loopback port. It is closed when the test finishes.
type Sidecar struct {
	*sidecar.Sidecar
	URL, Token, Name string
	HTTP             *http.Client

	t         testing.TB
	config    sidecar.Config
	transport *http.Transport
	log       lockedText
}

// Start starts a sidecar for an identity, which it creates if necessary. It has no grace period.
func Start(t testing.TB, cluster *clienttest.Cluster, identity string, change ...func(*sidecar.Config)) *Sidecar {
	t.Helper()
	path := cluster.ContextOf(identity)
	context, err := client.LoadContext(path)
	if err != nil {
		t.Fatal(err)
	}
	s := &Sidecar{t: t, Name: identity, transport: &http.Transport{
		DialContext: network.DialContext, MaxIdleConnsPerHost: 64,
	}}
	s.HTTP = &http.Client{Transport: Checked(t, s.transport)}
	s.config = sidecar.Config{
		Client: client.FromContext(path), IdentityFile: filepath.Join(context.IdentityDir(""), "identity.key"),
		TokenFile: filepath.Join(t.TempDir(), "token"), Listen: "127.0.0.1:0",
		Log: slog.New(slog.NewTextHandler(&s.log, &slog.HandlerOptions{Level: slog.LevelDebug})),
	}
	for _, f := range change {
		f(&s.config)
	}
	s.start()
	t.Cleanup(s.stop)
	return s
}

func (s *Sidecar) start() {
	s.t.Helper()
	started, err := sidecar.Start(s.config)
	if err != nil {
		s.t.Fatal(err)
	}
	s.Sidecar, s.URL, s.Token = started, started.URL(), started.Token()
}

func (s *Sidecar) stop() {
	s.transport.CloseIdleConnections()
	s.Close()
}

// Restart replaces the sidecar by a new one with the same URL and token.
func (s *Sidecar) Restart() {
	s.t.Helper()
	s.stop()
	_, s.config.Listen, _ = strings.Cut(s.URL, "://")
	s.start()
}

// Do makes a request with the token, and returns the answer with its body. header alternates names and values.
func (s *Sidecar) Do(method, path string, body io.Reader, header ...string) (*http.Response, []byte) {
	s.t.Helper()
	request, err := http.NewRequestWithContext(s.t.Context(), method, s.URL+path, body)
	if err != nil {
		s.t.Fatal(err)
	}
	for i := 0; i < len(header); i += 2 {
		request.Header.Add(header[i], header[i+1])
	}
	if request.Header["Authorization"] == nil {
		request.Header.Set("Authorization", "Bearer "+s.Token)
	}
	answer, err := s.HTTP.Do(request)
	if err != nil {
		s.t.Fatal(err)
	}
	defer answer.Body.Close()
	content, err := io.ReadAll(answer.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	return answer, content
}

// Log returns all that the sidecar has logged.
func (s *Sidecar) Log() string {
	s.log.mu.Lock()
	defer s.log.mu.Unlock()
	return s.log.text.String()
}

type lockedText struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *lockedText) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}
