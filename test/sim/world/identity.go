package world

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/rekey"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/test/harness"
	"github.com/sealmq/sealmq/test/sim/simnet"
)

const adminName = "admin"

// Identity is a service or an operator on a host of its own. Its keys, certificate and pins are files in Dir, on which
// commands work. With [Config.Credentials], the programs of a service get only a credentials file.
type Identity struct {
	Name, Dir string

	world     *World
	host      *simnet.Host
	packed    bool // its programs have a credentials file
	deploying sync.Mutex
}

// NewIdentity creates the files of an identity. It adds no grants.
func (w *World) NewIdentity(name string, role pki.Role) (*Identity, error) {
	return w.NewTemporaryIdentity(name, role, 0)
}

// NewTemporaryIdentity is like [World.NewIdentity], with a lifetime for the certificate. 0 selects the default.
func (w *World) NewTemporaryIdentity(name string, role pki.Role, lifetime time.Duration) (*Identity, error) {
	id := &Identity{Name: name, Dir: tree.IdentityDir(w.Dir, name), world: w, host: w.network.NewHost()}
	id.packed = w.Credentials && role == pki.Service
	err := errors.Join(
		files.MkdirAll(filepath.Join(id.Dir, "keyring"), 0o700),
		harness.CreateIdentity(w.Dir, name, role, lifetime),
	)
	if err != nil {
		return nil, fmt.Errorf("creating the identity %s: %w", name, err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.identities = append(w.identities, id)
	return id, nil
}

// Identity returns the identity with a name, or nil.
func (w *World) Identity(name string) *Identity {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, id := range w.identities {
		if id.Name == name {
			return id
		}
	}
	return nil
}

// Options returns options that load the identity from its directory and dial from its host.
func (id *Identity) Options() client.Options {
	return id.OnHost(client.FromContext(tree.ContextFile(id.world.Dir)).As(id.Name))
}

// Host returns the host from which the identity dials.
func (id *Identity) Host() *simnet.Host { return id.host }

// OnHost returns a copy of options that dials from the identity's host.
func (id *Identity) OnHost(o client.Options) client.Options {
	o.Dial, o.Logger = id.host.Dial, id.world.logger(id.Name, nil)
	return o
}

// Connect returns a client without waiting for a node. [World.Hop] and [World.Close] close the client.
func (id *Identity) Connect(ctx context.Context, change ...func(*client.Options)) (*client.Client, error) {
	o, err := id.Deploy()
	if err != nil {
		return nil, err
	}
	o.Lazy = true
	for _, f := range change {
		f(&o)
	}
	c, err := client.Connect(ctx, o)
	if err != nil {
		return nil, err
	}
	id.world.mu.Lock()
	defer id.world.mu.Unlock()
	id.world.clients = append(id.world.clients, c)
	return c, nil
}

// MaxRekeys is how many consecutive rekeys a partner can follow (docs/reference/limits.md).
const MaxRekeys = 8

// Rekey is one run of "sealmq id rekey".
func (id *Identity) Rekey(ctx context.Context) error {
	_, err := rekey.ReplaceIn(ctx, id.Dir, id.Options(), client.RekeyOptions{})
	return err
}

// Admin returns a shared client of the operator "admin", whose links are never cut. Callers must not close it, and must
// not keep it across a hop.
func (w *World) Admin() *client.Client {
	w.mu.Lock()
	c := w.admin
	w.mu.Unlock()
	if c != nil {
		return c
	}
	c, err := w.Identity(adminName).Connect(context.Background())
	if err != nil {
		panic(fmt.Sprint("the operator's files are unusable: ", err))
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.admin == nil {
		w.admin = c
	}
	return w.admin
}

// Grant ensures that a grant exists. It retries until ctx is done.
func (w *World) Grant(ctx context.Context, subject, actions, resource string) error {
	for {
		err := harness.Grant(ctx, w.Admin(), w.Dir, subject, actions, resource)
		if err == nil || errors.Is(err, client.CodeBadRequest) || !Sleep(ctx, time.Second) {
			return err
		}
	}
}

func (w *World) closeClients() {
	w.mu.Lock()
	clients := w.clients
	w.clients, w.admin = nil, nil
	w.mu.Unlock()
	ended, end := context.WithCancel(context.Background())
	end() // Nobody waits for the messages of senders.
	var closing sync.WaitGroup
	for _, c := range clients {
		closing.Go(func() { c.CloseContext(ended) })
	}
	closing.Wait()
}

// writeContext writes the files with which clients find and verify the nodes, as "sealmq init" does.
func (w *World) writeContext() error {
	file := harness.NewContext(w.Nodes()[0].Options().Cluster, w.Members(), adminName)
	return errors.Join(tree.WriteTrustFiles(w.Dir), file.Save(tree.ContextFile(w.Dir)))
}
