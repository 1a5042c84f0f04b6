package service

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/renewal"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/test/harness"
	"github.com/sealmq/sealmq/test/sim/bubble"
	"github.com/sealmq/sealmq/test/sim/world"
)

// A site is a cluster with enforced names in virtual time, in which shop sends to billing.
type site struct {
	*testing.T
	world *world.World
	ctx   context.Context
	ca    string
}

func simulate(t *testing.T, test func(site)) {
	bubble.Run(t, func(t *testing.T) {
		w := world.New(t, world.Config{Seed: 1, Nodes: 1, Groups: 1})
		s := site{t, w, w.Context(), tree.CADir(w.Dir)}
		s.ok(files.MkdirAll(s.path(""), 0o700))
		s.ok(s.operator().Add(s.ctx, s.spec("billing", "shop.>")))
		s.ok(s.operator().Add(s.ctx, s.spec("shop", "billing.>")))
		test(s)
	})
}

func (s site) ok(err error) {
	s.Helper()
	if err != nil {
		s.Fatalf("%s: %v", time.Now().Format(time.DateOnly), err)
	}
}

func (s site) path(name string) string { return filepath.Join(s.world.Scratch, "secrets", name) }

func (s site) spec(name, sends string) Spec {
	return Spec{Name: name, Owns: []string{name + ".>"}, Sends: []string{sends}, Out: Output{Path: s.path(name)}}
}

func (s site) operator() Operator {
	cluster, err := client.LoadContext(tree.ContextFile(s.world.Dir))
	s.ok(err)
	return Operator{Client: s.world.Admin(), Context: cluster, CA: s.ca, Say: s.Errorf}
}

func (s site) read(name string) []byte {
	text, err := files.ReadFile(s.path(name))
	s.ok(err)
	return text
}

func (s site) deploy(from, to string) { s.ok(durable.Replace(s.path(to), s.read(from))) }

func (s site) connect(name string) *client.Client {
	return harness.Connect(s, client.FromContext(s.path(name)))
}

// Write fails the test for a line of a client's log.
func (s site) Write(line []byte) (int, error) {
	s.Errorf("%s", line)
	return len(line), nil
}

func (s site) connectWithoutWarnings(o client.Options) *client.Client {
	o.Logger = slog.New(slog.NewTextHandler(s, &slog.HandlerOptions{Level: slog.LevelWarn}))
	return harness.Connect(s, o)
}

func (s site) create(c *client.Client, name string, settings ...client.Setting) {
	s.Helper()
	_, err := c.EnsureMailboxes(s.ctx, client.MailboxSpec{Name: name, Settings: settings})
	s.ok(err)
}

func (s site) send(c *client.Client, to string) {
	s.Helper()
	_, err := c.Send(s.ctx, to, []byte(to))
	s.ok(err)
}

func (s site) take(c *client.Client, from string) *client.Message {
	s.Helper()
	got, err := c.Receive(s.ctx, from)
	if s.ok(err); len(got) != 1 || string(got[0].Body) != from {
		s.Fatalf("got %v", got)
	}
	s.ok(got[0].Ack(s.ctx))
	return got[0]
}

func (s site) renew() {
	report, err := (&renewal.Renewal{CA: s.ca, Timeout: time.Minute, Say: s.Logf}).Run(s.ctx, nil)
	if s.ok(err); len(report.Failed) > 0 {
		s.Fatal(report.Failed)
	}
}

func (s site) change(name string, edit func(*File) error) error {
	f, err := Open(s.path(name))
	s.ok(err)
	defer f.Close()
	return edit(f)
}

func (s site) rekey(ctx context.Context, name string, o client.Options) error {
	return s.change(name, func(f *File) error {
		_, err := f.Rekey(ctx, o)
		return err
	})
}

func (s site) update(name string, newKey bool) {
	s.Helper()
	s.ok(s.change(name, func(f *File) error { return Update{File: f}.FromCA(s.ctx, s.ca, s.world.Admin(), newKey) }))
}

func TestOneFileLastsForYears(t *testing.T) {
	simulate(t, func(s site) {
		first, billing := s.read("billing"), client.FromContext(s.path("billing"))
		for round := range 12 { // One start falls into the last weeks of the first certificate.
			owner := s.connectWithoutWarnings(billing)
			s.create(owner, "billing.in")
			_, err := owner.RenewKeys(s.ctx, ">")
			s.ok(errors.Join(err, owner.Close()))

			shop := s.connectWithoutWarnings(client.FromCredentials(s.read("shop")))
			s.send(shop, "billing.in")
			lazy := billing
			lazy.Lazy = true // like a sidecar
			owner = s.connectWithoutWarnings(lazy)
			if !s.take(owner, "billing.in").Signed {
				s.Errorf("round %d: the sender is not signed", round)
			}
			s.ok(errors.Join(owner.Close(), shop.Close()))

			s.ok(s.world.Hop(s.ctx, 105*24*time.Hour))
			s.ok(admin.New(s.world.Admin()).ConfirmClock(s.ctx))
			s.renew()
		}
		left, _ := files.ReadDir(s.path("")) // The two files, and the state directory of the one that was opened.
		if len(left) != 3 || !bytes.Equal(first, s.read("billing")) {
			s.Errorf("the clients have written: %v", left)
		}
	})
}

func TestOnlyTheFileHasThePrivateKeys(t *testing.T) {
	simulate(t, func(s site) {
		parts, err := credentials.Parse(s.read("billing"))
		s.ok(err)
		s.ok(files.WalkDir(s.world.Dir, func(path string, _ fs.DirEntry, _ error) error {
			b, _ := files.ReadFile(path)
			if bytes.Contains(b, parts[credentials.Identity]) || bytes.Contains(b, parts[credentials.TLSKey]) ||
				credentials.Recognize(b) {
				return errors.New(path)
			}
			return nil
		}))
		_, err = s.connect("billing").CreateMailbox(s.ctx, "billing.local", client.With(client.KeysSetting(false)))
		if !errors.Is(err, client.CodeConfig) || !strings.Contains(err.Error(), "no place for private keys") {
			s.Errorf("keys=local without a key store: %v", err)
		}
		s.ok(files.MkdirAll(s.path("billing.state/keyring"), 0o700))
		s.create(s.connect("billing"), "billing.local", client.KeysSetting(false))
		s.send(s.connect("shop"), "billing.local")
		s.take(s.connect("billing"), "billing.local")
	})
}

func TestRunningClientFollowsARekey(t *testing.T) {
	simulate(t, func(s site) {
		s.deploy("billing", "mounted")
		billing, shop := s.connect("mounted"), s.connect("shop")
		s.create(shop, "shop.in", client.OpensSetting(client.OpensLarge))
		var handled atomic.Int32
		work := func(from string) {
			go billing.Work(s.Context(), from, func(context.Context, *client.Message) error {
				handled.Add(1)
				return nil
			})
		}
		boxes := []string{"billing.named", "billing.any.one", "billing.late"}
		for _, box := range boxes {
			s.create(billing, box)
			s.send(shop, box)
		}
		work("billing.named")
		work("billing.any.*")
		for round := range int32(2) {
			s.send(billing, "shop.in")
			former := s.take(shop, "shop.in").SenderKey
			s.ok(s.rekey(s.ctx, "billing", client.FromContext(s.path("billing"))))
			_, err := s.connect("mounted").Receive(s.ctx, "billing.late")
			if !errors.Is(err, client.CodeKeyChanged) {
				s.Errorf("with the former file: %v", err)
			}
			go s.connect("mounted").Work(s.Context(), "billing.late", func(context.Context, *client.Message) error {
				handled.Add(1)
				return nil
			})
			for _, box := range boxes {
				s.send(s.connect("shop"), box)
			}
			time.Sleep(10 * time.Second)

			// A body that two keys have sealed would never open.
			body := io.MultiReader(bytes.NewReader(make([]byte, 3<<20)), onRead(func() {
				s.deploy("billing", "mounted")
				time.Sleep(2 * time.Second)
			}))
			if _, err := billing.SendReader(s.ctx, "shop.in", body); !errors.Is(err, client.CodeKeyChanged) {
				s.Errorf("an upload across the change: %v", err)
			}
			harness.Eventually(s, "all is handled", func() bool { return handled.Load() == 6+3*round })
			s.send(billing, "shop.in")
			if m := s.take(shop, "shop.in"); m.SenderKey == former || !m.Signed {
				s.Errorf("round %d: the message is %+v", round, m)
			}
			s.update("billing", false)
		}
	})
}

type onRead func()

func (do onRead) Read([]byte) (int, error) {
	do()
	return 0, io.EOF
}

func TestRunningClientFollowsCAsAndKeys(t *testing.T) {
	simulate(t, func(s site) {
		billing, stale := s.connect("billing"), client.FromCredentials(s.read("billing"))
		s.create(billing, "billing.in")
		s.ok(ca.AddAuthorities(s.ca))
		s.ok(s.world.Hop(s.ctx, time.Second))
		s.ok(ca.SwitchAuthorities(s.ca))
		s.renew()
		s.ok(ca.RetireAuthorities(s.ca))
		s.ok(s.world.Hop(s.ctx, time.Second))
		if _, err := client.Connect(s.ctx, stale); !errors.Is(err, client.CodeUnauthenticated) {
			s.Fatalf("with the old CA: %v", err)
		}
		s.update("billing", false)
		time.Sleep(5 * time.Second)
		s.send(billing, "billing.in")

		s.deploy("billing", "stolen")
		_, _, err := admin.New(s.world.Admin()).Block(s.ctx, "billing")
		s.ok(err)
		s.update("billing", true)
		time.Sleep(5 * time.Second)
		s.take(billing, "billing.in")
		if _, err := client.Connect(s.ctx, client.FromContext(s.path("stolen"))); err == nil {
			s.Error("the stolen file works")
		}
	})
}

func TestFileOutlastsItsCAs(t *testing.T) {
	simulate(t, func(s site) {
		billing := s.connect("billing")
		s.create(billing, "billing.in")
		s.send(billing, "billing.in")
		billing.Close()
		parts, _ := credentials.Parse(s.read("billing"))
		own, _ := readPublicKeys(parts)
		lost, err := pki.CreateAuthority(pki.Client, own.certificate.Name.Cluster)
		s.ok(err)
		leaf, err := lost.IssueService("billing", 0)
		s.ok(err)
		parts[credentials.Certificate], parts[credentials.TLSKey] = leaf.CertPEM, leaf.KeyPEM
		s.ok(durable.Replace(s.path("billing"), parts.Marshal()))

		spec := s.spec("billing", "shop.>")
		if s.operator().Add(s.ctx, spec) == nil {
			s.Error("a foreign certificate has proved the name")
		}
		spec.Reissue = true
		s.ok(s.operator().Add(s.ctx, spec))
		s.take(s.connect("billing"), "billing.in")

		spec.Out.Path = s.path("stranger")
		_, err = Request("billing", "", spec.Out)
		if s.ok(err); s.operator().Add(s.ctx, spec) == nil {
			s.Error("another identity key has got the name")
		}
	})
}

func TestRunningClientKeepsGoodCredentials(t *testing.T) {
	simulate(t, func(s site) {
		var warnings atomic.Int32
		o, good := client.FromContext(s.path("billing")), s.read("billing")
		o.OnEvent = func(e client.Event) {
			if e.Kind == client.EventWarning {
				warnings.Add(1)
			}
		}
		billing := harness.Connect(s, o)
		s.create(billing, "billing.in")
		s.ok(s.rekey(s.ctx, "billing", client.FromContext(s.path("billing"))))
		time.Sleep(2 * time.Second)
		for _, text := range [][]byte{good, good[:len(good)/2], nil, s.read("shop")} {
			s.ok(durable.Replace(s.path("billing"), text))
			time.Sleep(2 * time.Second)
			s.send(billing, "billing.in")
			s.take(billing, "billing.in")
		}
		if warnings.Load() != 1 {
			s.Errorf("%d warnings", warnings.Load())
		}
	})
}

func TestRunningClientFollowsABlockedKey(t *testing.T) {
	simulate(t, func(s site) {
		billing, shop := s.connect("billing"), s.connect("shop")
		s.create(billing, "billing.in")
		s.send(shop, "billing.in")
		key := s.take(billing, "billing.in").SenderKey
		_, err := EditParts(s.path("billing"), credentials.PinParts, func(dir string) error {
			pins, err := client.OpenPins(filepath.Join(dir, credentials.Pins))
			s.ok(err)
			_, err = pins.Add("shop", key, "shop")
			s.ok(err)
			_, err = pins.Block("shop")
			return err
		})
		s.ok(err)
		time.Sleep(3 * time.Second)
		s.send(shop, "billing.in")
		if got, _ := billing.Receive(s.ctx, "billing.in"); len(got) > 0 {
			s.Error("the message of a blocked key has opened")
		}
	})
}

// interruptAfter returns a context that ends when the connections of some options have written so many times.
func (s site) interruptAfter(writes int32, o *client.Options) context.Context {
	ctx, cancel := context.WithCancel(s.ctx)
	var count atomic.Int32
	dial := s.world.Identity("admin").Options().Dial
	o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := dial(ctx, address)
		return watchedConn{conn, func() {
			if count.Add(1) == writes {
				cancel()
			}
		}}, err
	}
	return ctx
}

type watchedConn struct {
	net.Conn
	wrote func()
}

func (c watchedConn) Write(b []byte) (int, error) {
	defer c.wrote()
	return c.Conn.Write(b)
}

func TestRepeatFinishesAnInterruptedAdd(t *testing.T) {
	simulate(t, func(s site) {
		halfway := 0
		for writes := int32(1); ; writes++ {
			name, o, cut := fmt.Sprint("app", writes), s.world.Identity("admin").Options(), s.operator()
			ctx, spec := s.interruptAfter(writes, &o), s.spec(name, "app1.>")
			cut.Client = harness.Connect(s, o)
			if cut.Add(ctx, spec) == nil {
				break
			}
			before, _, _ := credentials.Read(s.path(name))
			if _, err := client.LoadContext(s.path(name)); err == nil {
				s.Errorf("%s works before it is complete", name)
			}
			s.ok(s.operator().Add(s.ctx, spec))
			if after, _, _ := credentials.Read(s.path(name)); before != nil {
				halfway++
				if !bytes.Equal(before[credentials.Identity], after[credentials.Identity]) {
					s.Errorf("%s has another key", name)
				}
			}
			if n := len(ca.OpenRegister(s.ca).Of(name)); n != 1 {
				s.Errorf("%s has %d certificates", name, n)
			}
			c := s.connect(name)
			s.create(c, name+".in")
			s.send(c, "app1.in")
			if shown, err := s.operator().Show(s.ctx, name); err != nil || len(shown.Titles)+len(shown.Grants) != 3 {
				s.Errorf("%+v, %v", shown, err)
			}
		}
		if halfway < 3 {
			s.Errorf("only %d runs were interrupted after the keys were saved", halfway)
		}
	})
}

func TestRepeatFinishesAnInterruptedRekey(t *testing.T) {
	simulate(t, func(s site) {
		billing, shop := s.connect("billing"), s.connect("shop")
		for _, box := range []string{"billing.a", "billing.b"} {
			s.create(billing, box)
			s.send(shop, box)
		}
		for writes := int32(1); ; writes++ {
			o := client.FromContext(s.path("billing"))
			ctx := s.interruptAfter(writes, &o)
			if err := s.rekey(ctx, "billing", o); err == nil || ctx.Err() == nil {
				s.ok(err)
				break
			}
		}
		s.take(billing, "billing.a")
		s.take(s.connect("billing"), "billing.b")
	})
}
