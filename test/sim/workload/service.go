package workload

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/test/sim/world"
)

// A service is an identity with the processes that use it. It may manage the mailboxes below its name, and send to
// all mailboxes.
type service struct {
	name     string
	identity *world.Identity
	world    *world.World
	// firstFingerprint is that of an owner's identity key before any rekey.
	firstFingerprint string

	restarting chan struct{} // a lock that can be held while the simulated time passes
	main       atomic.Pointer[process]
	second     atomic.Pointer[process] // nil until replica is called
	seen       atomic.Uint64           // the highest incarnation that its former processes saw
}

// addService creates an identity with its grants, and connects it.
func (l *Workload) addService(name string) (*service, error) {
	id, err := l.world.NewIdentity(name, pki.Service)
	if err != nil {
		return nil, err
	}
	s := &service{name: name, identity: id, world: l.world, restarting: make(chan struct{}, 1)}
	if err = s.grant(l.world.Context()); err != nil {
		return nil, err
	}
	if err = s.start(&s.main); err != nil {
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.services = append(l.services, s)
	return s, nil
}

func (l *Workload) allServices() []*service {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.services)
}

// ownerOf returns the service that a mailbox is named after.
func (l *Workload) ownerOf(mailbox string) *service {
	all := l.allServices()
	return all[slices.IndexFunc(all, func(s *service) bool { return strings.HasPrefix(mailbox, s.name+".") })]
}

func (s *service) grant(ctx context.Context) error {
	return errors.Join(s.world.Grant(ctx, s.name, "manage", s.name+".>"), s.world.Grant(ctx, s.name, "send,stat", ">"))
}

// client returns the client of the service's main process. It is closed during a restart.
func (s *service) client() *client.Client { return s.main.Load().Client }

// replica returns the client of a second process, which it starts if necessary.
func (s *service) replica() *client.Client {
	s.restarting <- struct{}{}
	defer func() { <-s.restarting }()
	if s.second.Load() == nil && s.start(&s.second) != nil {
		return s.client()
	}
	return s.second.Load().Client
}

// restart kills the service's processes, calls between unless it is nil, and starts the main process again.
func (s *service) restart(between func()) {
	s.restarting <- struct{}{}
	defer func() { <-s.restarting }()
	s.kill()
	if between != nil {
		between()
	}
	if err := s.start(&s.main); err != nil && s.world.Context().Err() == nil {
		s.world.Failf("%s cannot start again: %v", s.name, err)
	}
}

func (s *service) kill() {
	processes := s.processes()
	for _, p := range processes {
		p.dead.Store(true)
	}
	s.seen.Store(s.incarnation())
	s.second.Store(nil)
	for _, p := range processes {
		p.Close()
	}
}

func (s *service) processes() []*process {
	return slices.DeleteFunc([]*process{s.main.Load(), s.second.Load()}, func(p *process) bool { return p == nil })
}

// incarnation returns the highest incarnation of the cluster that the service has seen.
func (s *service) incarnation() uint64 {
	highest := s.seen.Load()
	for _, p := range s.processes() {
		highest = max(highest, p.Incarnation())
	}
	return highest
}

func (s *service) start(slot *atomic.Pointer[process]) (err error) {
	p := &process{}
	p.Client, err = s.identity.Connect(s.world.Context(), func(o *client.Options) { o.Dial = p.dialer(o.Dial) })
	if err == nil {
		slot.Store(p)
	}
	return err
}

// A process is a client that can die without a chance to settle its messages.
type process struct {
	*client.Client
	dead atomic.Bool
}

type dialFunc = func(context.Context, string) (net.Conn, error)

// dialer returns a function that dials with dial, and whose connections close when the process dies.
func (p *process) dialer(dial dialFunc) dialFunc {
	return func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := dial(ctx, address)
		if err != nil {
			return nil, err
		}
		return &mortalConn{Conn: conn, dead: &p.dead}, nil
	}
}

// A mortalConn transmits nothing once its process has died.
type mortalConn struct {
	net.Conn
	dead *atomic.Bool
}

func (c *mortalConn) Write(b []byte) (int, error) {
	if c.dead.Load() {
		c.Close()
	}
	return c.Conn.Write(b)
}
