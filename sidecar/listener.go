package sidecar

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/ingress"
	"github.com/sealmq/sealmq/internal/sys/network"
	"github.com/sealmq/sealmq/internal/sys/share"
	"github.com/sealmq/sealmq/internal/sys/throttle"
	"github.com/sealmq/sealmq/manage/parse"
)

const (
	maxConnections      = 4096
	maxProbeConnections = 64
	maxProxyHeaders     = 256 // connections that wait for their PROXY header
	maxHeaderBytes      = 32 << 10
	// closeIdleAfter is longer than that of the common clients, so that it is they who close an unused connection.
	closeIdleAfter = 2 * time.Minute
	// certificateEvery is how often the TLS files are read again.
	certificateEvery = time.Second
)

// listen opens the port of the APIs, and sets the URL.
func (s *Sidecar) listen() (net.Listener, error) {
	if s.Socket != "" {
		listener, err := listenOnSocket(s.Socket)
		if err != nil {
			return nil, configError(err)
		}
		s.url, s.socket = "unix:"+s.Socket, listener
		return listener, nil
	}
	certificate, err := s.loadCertificate()
	if err != nil {
		return nil, configError(err)
	}
	listener, address := s.Listener, cmp.Or(s.Listen, DefaultListen)
	if listener != nil {
		address = listener.Addr().String()
	}
	resolved, err := net.ResolveTCPAddr("tcp", address)
	if err != nil {
		return nil, configError(fmt.Errorf("--listen must be HOST:PORT, such as %s: %w", DefaultListen, err))
	}
	hasURLTokens := s.SQSURLTokenFile != "" || len(s.SQSURLTokens) > 0
	if hasURLTokens && (!resolved.IP.IsLoopback() || len(s.Ingress.Proxies) > 0) {
		return nil, configError(errors.New("--sqs-url-token-file needs a loopback address in --listen, and no " +
			"--proxies, because URLs end up in logs. So do its variable and a sidecar that runs a program: " +
			"give other hosts' SQS clients the token of --token-file as their credentials"))
	}
	if certificate == nil && !resolved.IP.IsLoopback() {
		return nil, configError(fmt.Errorf("--listen %s is not a loopback address, so messages would cross the "+
			"network as plaintext: add --tls-cert and --tls-key, or listen on %s", address, DefaultListen))
	}
	if listener == nil {
		if listener, err = listenOn(resolved.String(), cmp.Or(s.ListenFlag, "--listen")); err != nil {
			return nil, err
		}
	}
	listener = s.restrict(listener, s.Ingress)
	if certificate == nil {
		s.url = "http://" + listener.Addr().String()
		return listener, nil
	}
	s.url = "https://" + listener.Addr().String()
	return tls.NewListener(listener, &tls.Config{
		MinVersion: tls.VersionTLS12, NextProtos: []string{"http/1.1"}, GetCertificate: certificate.get,
	}), nil
}

// restrict applies an allow-list to a listener.
func (s *Sidecar) restrict(listener net.Listener, policy ingress.Policy) net.Listener {
	repeated := throttle.New(s.log, time.Minute)
	return policy.Listen(listener, share.NewLobby(maxProxyHeaders), func(remote net.Addr, why error) {
		repeated.Warn("connection refused by address", "remote", remote, "reason", why)
	})
}

func listenOn(address, flag string) (net.Listener, error) {
	listener, err := network.Listen(address)
	if err != nil {
		return nil, configError(fmt.Errorf("%w: choose another port with %s", err, flag))
	}
	return listener, nil
}

// serve starts a server on a listener.
func (s *Sidecar) serve(listener net.Listener, handler http.Handler, connections int) {
	limited := &limitedListener{
		Listener: listener, places: make(chan struct{}, connections), closed: make(chan struct{}),
	}
	server := &http.Server{
		Handler: handler, MaxHeaderBytes: maxHeaderBytes, ReadHeaderTimeout: s.progress(), IdleTimeout: closeIdleAfter,
		DisableGeneralOptionsHandler: true, ConnState: limited.changed,
		ErrorLog: log.New(serverLog{throttle.New(s.log, time.Minute)}, "", 0),
	}
	if connections == maxProbeConnections { // this port needs no token, and its requests never wait
		server.ReadTimeout, server.WriteTimeout = s.progress(), s.progress()
		server.SetKeepAlivesEnabled(false)
	}
	if s.Socket != "" { // A request could cross the closing of its connection, so that happens only to make room.
		server.IdleTimeout = 0
	}
	server.RegisterOnShutdown(limited.closeUnused)
	s.servers = append(s.servers, server)
	s.serving.Go(func() {
		if err := server.Serve(limited); !errors.Is(err, http.ErrServerClosed) {
			s.failed <- err
		}
	})
}

// serverLog passes the messages of net/http on, at a rate that a client cannot raise.
type serverLog struct{ log *throttle.Log }

func (l serverLog) Write(line []byte) (int, error) {
	if text := strings.TrimSpace(string(line)); strings.HasPrefix(text, "http: panic") {
		l.log.Error("a request failed with a panic", "error", text)
	} else {
		l.log.Warn("a connection failed", "error", text)
	}
	return len(line), nil
}

// certificate is the sidecar's TLS certificate. It follows its files, so that a renewal needs no restart.
type certificate struct {
	certFile, keyFile string
	log               *throttle.Log

	mu      sync.Mutex
	current *tls.Certificate
	read    time.Time
}

// loadCertificate returns nil if the sidecar does not use TLS.
func (s *Sidecar) loadCertificate() (*certificate, error) {
	switch {
	case s.TLSCert == "" && s.TLSKey == "":
		return nil, nil
	case s.TLSCert == "" || s.TLSKey == "":
		return nil, errors.New("--tls-cert and --tls-key must be given together")
	}
	c := &certificate{certFile: s.TLSCert, keyFile: s.TLSKey, log: throttle.New(s.log, time.Minute)}
	return c, c.load()
}

func (c *certificate) load() error {
	c.read = time.Now()
	if info, err := os.Stat(c.keyFile); err == nil && durable.Exposed(c.keyFile, info) {
		return fmt.Errorf("other users can access the TLS key %s: %s", c.keyFile,
			durable.HowToProtect(c.keyFile, 0o600))
	}
	chain, noChain := parse.SmallFile(c.certFile)
	key, noKey := parse.SmallFile(c.keyFile)
	pair, err := tls.X509KeyPair(chain, key)
	if err := cmp.Or(noChain, noKey, err); err != nil {
		return fmt.Errorf("cannot load --tls-cert and --tls-key: %w", err)
	}
	c.current = &pair
	return nil
}

func (c *certificate) get(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.read) >= certificateEvery {
		if err := c.load(); err != nil { // one of the two files may have been replaced before the other
			c.log.Write(slog.LevelWarn, "tls", "the previous TLS certificate stays in use", "error", err)
		}
	}
	return c.current, nil
}
