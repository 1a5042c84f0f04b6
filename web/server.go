// Package web is the process behind sealmq-web. It reads web.toml, and serves the console to people who have signed in,
// behind the firewall. It writes no file, and all that it keeps in memory may be lost: people then sign in again.
package web

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/internal/sys/textfile"
	"github.com/sealmq/sealmq/internal/sys/throttle"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/web/account"
	"github.com/sealmq/sealmq/web/console"
	"github.com/sealmq/sealmq/web/firewall"
	"github.com/sealmq/sealmq/web/issuer"
	"github.com/sealmq/sealmq/web/page"
	"github.com/sealmq/sealmq/web/password"
	"github.com/sealmq/sealmq/web/provider"
	"github.com/sealmq/sealmq/web/session"
	"github.com/sealmq/sealmq/web/signin"
	"github.com/sealmq/sealmq/web/webconfig"
	"github.com/sealmq/sealmq/wire"
)

// Options has what does not come from web.toml.
type Options struct {
	Log      *slog.Logger
	Software string // the name and version that the nodes show

	// Only tests set these.
	now      func() time.Time
	cost     password.Cost
	firewall *firewall.Firewall
}

// Server is a sealmq-web.
type Server struct {
	config      *webconfig.Config
	log         *slog.Logger
	repeated    *throttle.Log
	pages       *signin.Pages
	firewall    *firewall.Firewall
	site        *page.Site
	certificate atomic.Pointer[tls.Certificate] // nil without TLS
}

// A ConfigError is a reason not to run that a restart does not cure.
type ConfigError struct{ error }

func (e ConfigError) Unwrap() error { return e.error }

// LoadConfig reads and checks a web.toml. Its errors are a [ConfigError].
func LoadConfig(path string) (*webconfig.Config, error) {
	text, err := parse.SmallFile(path)
	if errors.As(err, new(*textfile.Error)) {
		return nil, ConfigError{err}
	} else if err != nil {
		return nil, ConfigError{fmt.Errorf("%s: %s. Create the configuration with: sealmq issuer new NAME --people "+
			"--out DIR --url URL", path, fail.FileReason(err))}
	}
	c, err := webconfig.Parse(path, text)
	if err == nil {
		err = c.Check()
	}
	if err != nil {
		return nil, ConfigError{fmt.Errorf("%s: %w", path, err)}
	}
	return c, nil
}

// New reads the files that a configuration names. It does not wait for the cluster. Its errors are a [ConfigError].
func New(c *webconfig.Config, o Options) (*Server, error) {
	s := &Server{config: c, log: o.Log, repeated: throttle.New(o.Log, time.Minute)}
	if o.now == nil {
		o.now = time.Now
	}
	files, err := c.ReadFiles()
	if err != nil {
		return nil, ConfigError{err}
	}
	own, err := issuer.Open(files.Issuer, o.Software)
	if err != nil {
		return nil, ConfigError{err}
	}
	if err := s.assemble(own, files, o); err != nil {
		own.Close()
		return nil, ConfigError{err}
	}
	return s, nil
}

func (s *Server) assemble(own *issuer.Issuer, files webconfig.Files, o Options) (err error) {
	c := s.config
	s.certificate.Store(files.Certificate)
	parts := signin.Config{
		URL: c.Site(), Methods: c.SignInMethods(), Issuer: own,
		Accounts: &account.Store{Cluster: own, Key: files.Key},
		Sessions: session.NewStore(own.Connect, o.now),
		Hasher:   password.NewHasher(cmp.Or(o.cost, password.DefaultCost)),
		Delays:   password.NewDelays(), Log: s.log, Now: o.now,
	}
	if p := c.Provider; p != nil {
		parts.ProviderName, parts.Provider = p.Name, provider.New(provider.Config{
			Issuer: p.Issuer, ClientID: p.ClientID, ClientSecret: files.ProviderSecret,
			RedirectURL: c.URL + signin.CallbackPath, MaxAge: session.Life, Recent: session.Recent, Now: o.now,
			RequireAuthTime: c.RequireAuthTime, RequireAMR: p.RequireAMR, RequireACR: p.RequireACR,
			Parameters: p.Parameters,
		})
	}
	if s.pages, err = signin.New(parts); err != nil {
		return fmt.Errorf("url: %w", err)
	}
	if s.firewall = o.firewall; s.firewall == nil {
		if s.firewall, err = firewall.New(c.Firewall, s.log); err != nil {
			return err
		}
	}
	s.site, err = page.New(page.Config{
		Hosts: []string{c.Site().Host}, HTTPS: c.Site().Scheme == "https", Inspect: s.firewall.Inspect, Log: s.log,
		SessionCookie: s.pages.SessionCookie(),
		Visitor: func(r *http.Request) (netip.Addr, netip.Prefix) {
			address := firewall.Address(r)
			return address, firewall.Network(address)
		},
	}, s.pages.Part(), console.New(s.pages.ConsoleSession).Part())
	return err
}

func (s *Server) reloadCertificate() error {
	pair, err := s.config.ReadCertificate()
	if err == nil {
		s.certificate.Store(pair)
	}
	return err
}

// Handler returns all routes behind the firewall, and the probe in front of it.
func (s *Server) Handler() http.Handler {
	guarded := s.firewall.Guard(s.site, func(w http.ResponseWriter, r *http.Request, why firewall.Refusal) {
		s.site.Refuse(w, r, &page.Error{
			Status: why.Status, Title: "This request was refused", Text: why.Reason, ID: why.ID,
		})
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/livez" && (r.Method == http.MethodGet || r.Method == http.MethodHead) {
			fmt.Fprintln(w, "ok")
			return
		}
		guarded.ServeHTTP(w, r)
	})
}

// Serve serves on a listener until ctx ends, and then ends all sessions. It calls ready once the cluster knows the URL.
// Until then it keeps trying, and its pages say that the cluster is not available.
func (s *Server) Serve(ctx context.Context, listener net.Listener, ready func()) error {
	listener = s.firewall.Listen(listener)
	if s.certificate.Load() != nil {
		listener = tls.NewListener(listener, &tls.Config{
			MinVersion: tls.VersionTLS12, NextProtos: []string{"http/1.1"},
			GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return s.certificate.Load(), nil },
		})
	}
	server := &http.Server{
		Handler: s.Handler(), MaxHeaderBytes: 16 << 10, ReadHeaderTimeout: 10 * time.Second,
		ReadTimeout: 30 * time.Second, WriteTimeout: 5 * time.Minute, IdleTimeout: time.Minute,
		ErrorLog: slog.NewLogLogger(s.log.Handler(), slog.LevelDebug), // any stranger can fail a handshake
	}
	running, stop := context.WithCancelCause(ctx)
	var tasks sync.WaitGroup
	tasks.Go(func() { stop(server.Serve(listener)) })
	tasks.Go(func() { stop(s.upkeep(running, ready)) })
	<-running.Done()

	grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	if server.Shutdown(grace) != nil {
		server.Close()
	}
	tasks.Wait()
	s.reportRefused(grace)
	s.Close()
	if err := context.Cause(running); ctx.Err() == nil && !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// Close ends all sessions, and closes the connection to the cluster. [Server.Serve] calls it.
func (s *Server) Close() {
	s.pages.Sessions.EndAll()
	s.pages.Issuer.Close()
}

// reportRefused tells the cluster how many sign-ins have failed. Its audit log has only that number.
func (s *Server) reportRefused(ctx context.Context) {
	if n := s.pages.Refused.Load(); n > 0 && s.pages.Issuer.Note(ctx, &wire.IssuerNote{Refused: uint64(n)}) == nil {
		s.pages.Refused.Add(-n)
	}
}
