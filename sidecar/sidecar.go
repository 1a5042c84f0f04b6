// Package sidecar is the process behind "sealmq sidecar". It serves the HTTP API and the SQS API on one port, pushes to
// webhooks, and stops gracefully. It holds one identity, and plaintext passes through it.
//
// These invariants hold:
//
//   - Plaintext leaves the process only over loopback, TLS or a private Unix socket.
//   - A request with an Origin header, which comes from a web page, reaches neither API.
//   - A client cannot hold a connection or memory by sending or reading slowly. The exceptions are the stream of a
//     worker, and the Unix socket, which only the sidecar's own user can reach.
package sidecar

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/sys/ingress"
	"github.com/sealmq/sealmq/sidecar/backend"
	"github.com/sealmq/sealmq/sidecar/push"
	"github.com/sealmq/sealmq/sidecar/sqs"
	"github.com/sealmq/sealmq/sidecar/token"
)

const (
	// DefaultListen is the default of [Config.Listen], and DefaultPort its port.
	DefaultListen = "127.0.0.1:7480"
	DefaultPort   = 7480
	// DefaultGrace and finishWithin together stay below the 30 s after which Kubernetes kills a container.
	DefaultGrace = 25 * time.Second
	// DefaultOutageTimeout is the [Config.OutageTimeout] that the commands set by default.
	DefaultOutageTimeout = 10 * time.Second
	// finishWithin is how long the requests that are running after the grace period have to finish.
	finishWithin = 3 * time.Second
)

// Config configures a [Sidecar].
type Config struct {
	Client       client.Options
	IdentityFile string // the identity.key that Client loads
	TokenFile    string // is optional, and is created if it is missing

	// These files have limited tokens; see [token.Scope]. Each is optional, and is created if it is missing.
	DeployTokenFile, SQSURLTokenFile string
	// These tokens are accepted besides those of the three files.
	Tokens, DeployTokens, SQSURLTokens []string

	Listen          string       // must be a loopback address, unless TLSCert and TLSKey are set
	ListenFlag      string       // the flag that errors name for Listen; "" for --listen
	Listener        net.Listener // replaces Listen, under the same rule
	Socket          string       // the path of a Unix socket, in a private directory; replaces Listen
	TLSCert, TLSKey string
	Ingress         ingress.Policy // of Listen
	ProbeListen     string         // an address that serves only the probes and metrics, without TLS; may be empty
	ProbeAllow      ingress.Ranges

	SQSPrefix string
	SQSOwners []string // see [sqs.Options]
	SQSMap    []string // see [sqs.Options]
	Push      push.Config

	SQSGroupBatches, SQSKeepOpen, SQSShortKeys, SQSAcceptDenyPolicies bool // see [sqs.Options]
	SQSDeleteExpired, SQSPurgeSparesDead, SQSPlainURLs, SQSInboxKeys  bool // likewise
	SQSFailOnOutage                                                   bool // likewise

	Memory          int64           // see [backend.Config]
	Timeout         time.Duration   // see [backend.Config]
	OutageTimeout   time.Duration   // see [backend.Config]
	OwnTimeoutsStay bool            // see [backend.Config]
	Grace           time.Duration   // how long sends and acks are still served after the stop has begun
	Hurry           <-chan struct{} // ends the grace period when it is closed; may be nil
	Log             *slog.Logger    // may be nil

	progressWithin time.Duration // tests shorten it
}

// Sidecar is a running sidecar.
type Sidecar struct {
	parts
	url, probeURL string
	socket        *socketListener // nil without Config.Socket
	handler       http.Handler
	queues        *sqs.API
	servers       []*http.Server
	serving       sync.WaitGroup
	failed        chan error // has a place for each server

	stopPushing context.CancelFunc // starts no more pushes
	abortPushes context.CancelFunc // also ends those that are under way
	pushed      chan struct{}      // closed when the webhooks have stopped
	requests    sync.RWMutex       // each running request holds a read lock
	closeOnce   sync.Once
}

// Start returns a sidecar that is serving. It does not wait for the cluster.
func Start(cfg Config) (_ *Sidecar, err error) {
	cfg.Log = cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	s := &Sidecar{
		parts:  parts{Config: cfg, log: cfg.Log, registry: prometheus.NewRegistry()},
		failed: make(chan error, 2), pushed: make(chan struct{}),
	}
	s.registry.MustRegister(collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	s.metrics = promhttp.HandlerFor(s.registry, promhttp.HandlerOpts{})
	var opened []func()
	defer func() {
		if err != nil {
			for _, undo := range opened {
				undo()
			}
		}
	}()
	listener, err := s.listen()
	if err != nil {
		return nil, err
	}
	opened = append(opened, func() { listener.Close() })
	var probes net.Listener
	if cfg.ProbeListen != "" {
		if probes, err = listenOn(cfg.ProbeListen, "--probe-listen"); err != nil {
			return nil, err
		}
		probes = s.restrict(probes, ingress.Policy{Allow: cfg.ProbeAllow})
		opened = append(opened, func() { probes.Close() })
	}
	s.backend, err = backend.New(backend.Config{
		Client: cfg.Client, IdentityFile: cfg.IdentityFile, Memory: cfg.Memory, Timeout: cfg.Timeout,
		Usable: func() error { return s.tokens.Ready() }, Log: s.log, Metrics: s.registry,
		OutageTimeout: cfg.OutageTimeout, OwnTimeoutsStay: cfg.OwnTimeoutsStay,
	})
	if err != nil {
		return nil, err
	}
	opened = append(opened, s.backend.Close)
	s.tokens, err = token.OpenSet(token.Source{File: cfg.TokenFile, Fixed: cfg.Tokens},
		token.Source{File: cfg.DeployTokenFile, Fixed: cfg.DeployTokens},
		token.Source{File: cfg.SQSURLTokenFile, Fixed: cfg.SQSURLTokens}, s.log)
	if err != nil {
		return nil, configError(err)
	}
	if s.handler, err = s.newDispatcher(); err != nil {
		return nil, err
	}
	pusher, err := s.push()
	if err != nil {
		return nil, err
	}
	s.serve(listener, s.handler, maxConnections)
	if probes != nil {
		s.probeURL = "http://" + probes.Addr().String()
		s.serve(probes, http.HandlerFunc(s.probe), maxProbeConnections)
	}
	s.startPushing(pusher)
	return s, nil
}

func (s *Sidecar) startPushing(pusher *push.Pusher) {
	var taking, finishing context.Context
	finishing, s.abortPushes = context.WithCancel(context.Background())
	taking, s.stopPushing = context.WithCancel(finishing)
	go func() {
		defer close(s.pushed)
		pusher.Run(taking, finishing)
	}()
}

// URL returns the URL of both APIs.
func (s *Sidecar) URL() string { return s.url }

// RepairSocket creates [Config.Socket] again if it was deleted. Open connections are not affected.
func (s *Sidecar) RepairSocket() error { return s.socket.repair() }

// ProbeURL returns the URL of [Config.ProbeListen], or "" if that is not set.
func (s *Sidecar) ProbeURL() string { return s.probeURL }

// Token returns the first token of the token file, or "" while the file is invalid.
func (s *Sidecar) Token() string {
	if all := s.tokens.Full(); len(all) > 0 {
		return all[0]
	}
	return ""
}

// Backend returns the backend of the APIs.
func (s *Sidecar) Backend() *backend.Backend { return s.backend }

// Handler returns the handler of both APIs.
func (s *Sidecar) Handler() http.Handler { return s.handler }

// Run waits until ctx is done, and then stops the sidecar gracefully. The application is usually stopping too, so the
// sidecar hands out no more messages, but serves everything else for the grace period. Run also stops the sidecar if a
// part of it fails, and returns that error.
func (s *Sidecar) Run(ctx context.Context) (err error) {
	select {
	case err = <-s.failed:
	case <-ctx.Done():
		s.log.Info("stopping: no more messages are handed out", "grace", s.Grace.String())
		s.backend.Drain()
		s.stopPushing()
		select {
		case <-time.After(s.Grace):
		case <-s.Hurry:
		}
	}
	s.Close()
	return err
}

// Failed gets the error of a part that has failed. It is for a caller that does not use [Sidecar.Run].
func (s *Sidecar) Failed() <-chan error { return s.failed }

// Finish stops a sidecar whose application has exited. Until ctx is done, it first completes the running requests, and
// the acks that an outage has held up. It returns the number of acks that the cluster has not confirmed.
func (s *Sidecar) Finish(ctx context.Context) (unconfirmed int) {
	defer s.Close()
	s.backend.Drain()
	s.stopPushing()
	s.awaitRequests(ctx)
	return s.backend.AwaitOwedAcks(ctx)
}

// Close stops the sidecar without a grace period. Running requests have a few seconds to finish.
func (s *Sidecar) Close() {
	s.closeOnce.Do(func() {
		s.backend.Drain()
		s.abortPushes()
		ctx, cancel := context.WithTimeout(context.Background(), finishWithin)
		defer cancel()
		for _, server := range s.servers {
			if server.Shutdown(ctx) != nil {
				s.backend.InterruptWorkers()
				server.Close()
			}
		}
		s.serving.Wait() // A server that had not begun at its shutdown closes its listener only now.
		select {
		case <-s.pushed:
		case <-ctx.Done():
		}
		s.queues.Close(ctx)
		// The requests whose connections were closed get a moment to release their messages.
		moment, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		s.awaitRequests(moment)
		s.backend.Close()
	})
}

// awaitRequests waits until no request is running, or ctx is done.
func (s *Sidecar) awaitRequests(ctx context.Context) {
	ended := make(chan struct{})
	go func() {
		s.requests.Lock()
		defer s.requests.Unlock()
		close(ended)
	}()
	select {
	case <-ended:
	case <-ctx.Done():
	}
}

// configError marks an error as one of the sidecar's flags or files.
func configError(err error) error {
	return &client.Error{Code: client.CodeConfig, Outcome: client.Definite, Err: err}
}
