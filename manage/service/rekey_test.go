package service

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/test/harness"
)

// prepare adds the next key to a file, and deploys that as "prepared".
func (s site) prepare(name string) {
	s.ok(s.change(name, (*File).PrepareRekey))
	s.deploy(name, "prepared")
}

func (s site) switchKey(ctx context.Context, name string, o client.Options) error {
	return s.change(name, func(f *File) error {
		_, err := f.SwitchKey(ctx, o)
		return err
	})
}

func (s site) switchAndSign(name string) {
	s.Helper()
	s.ok(s.switchKey(s.ctx, name, client.FromContext(s.path(name))))
	s.update(name, false)
}

func (s site) keyOf(name string) [32]byte {
	_, key, _, err := client.PublicIdentity(s.path(name))
	s.ok(err)
	return key
}

func (s site) connectByText(name string) *client.Client {
	return harness.Connect(s, client.FromCredentials(s.read(name)))
}

func (s site) work(c *client.Client, from string, handled *atomic.Int32) {
	go c.Work(s.Context(), from, func(context.Context, *client.Message) error {
		handled.Add(1)
		return nil
	})
}

func TestPreparedFileWorksThroughTheSwitch(t *testing.T) {
	simulate(t, func(s site) {
		s.deploy("billing", "mounted")
		mounted, shop := s.connectWithoutWarnings(client.FromContext(s.path("mounted"))), s.connect("shop")
		s.create(shop, "shop.in", client.OpensSetting(client.OpensLarge))
		for _, box := range []string{"billing.named", "billing.any.one", "billing.later"} {
			s.create(mounted, box)
		}
		var handled atomic.Int32
		s.work(mounted, "billing.any.*", &handled)
		for round := range int32(2) {
			s.prepare("billing")
			s.deploy("prepared", "mounted")
			variable := s.connectByText("prepared")
			s.work(variable, "billing.named", &handled)
			s.send(shop, "billing.later")
			key := client.Key(fmt.Sprint(round))
			_, err := variable.Send(s.ctx, "billing.later", []byte("billing.later"), key)
			s.ok(err)

			body := io.MultiReader(bytes.NewReader(make([]byte, 3<<20)), onRead(func() {
				s.switchAndSign("billing")
				s.send(shop, "billing.named")
				s.send(shop, "billing.any.one")
				time.Sleep(5 * time.Second)
			}))
			_, err = variable.SendReader(s.ctx, "shop.in", body)
			s.ok(err)
			s.takeLarge(shop, "shop.in")
			if handled.Load() != 2+2*round {
				s.Fatalf("round %d: the workers have handled %d messages", round, handled.Load())
			}
			if sent, err := variable.Send(s.ctx, "billing.later", []byte("billing.later"), key); !sent.Duplicate {
				s.Errorf("a repeated send is no duplicate: %v", err)
			}
			for _, version := range []string{"billing", "prepared"} {
				s.deploy(version, "mounted")
				time.Sleep(2 * time.Second)
				s.take(s.connect("mounted"), "billing.later")
				s.send(mounted, "shop.in")
				if s.take(shop, "shop.in").SenderKey != s.keyOf("billing") {
					s.Errorf("the file %s sends with the former key", version)
				}
			}
			variable.Close()
		}
	})
}

func (s site) takeLarge(c *client.Client, from string) {
	got, err := c.Receive(s.ctx, from, client.Large())
	if s.ok(err); len(got) != 1 {
		s.Fatalf("got %v", got)
	}
	body := got[0].Open(s.ctx)
	_, err = io.Copy(io.Discard, body)
	s.ok(errors.Join(err, body.Close(), got[0].Ack(s.ctx)))
}

func TestPreparedSenderFollowsItsOrganisation(t *testing.T) {
	simulate(t, func(s site) {
		billing, outdated := s.connect("billing"), s.connectByText("shop")
		s.create(billing, "billing.in")
		s.deploy("shop", "first")
		s.prepare("shop")
		running := s.connectByText("prepared")
		s.send(running, "billing.in")
		s.switchAndSign("shop")
		s.send(outdated, "billing.in")
		time.Sleep(6 * time.Minute)
		s.send(running, "billing.in")
		s.ok(errors.Join(running.Close(), outdated.Close(), billing.Close()))
		s.ok(s.world.Hop(s.ctx, 48*time.Hour))
		billing, outdated = s.connect("billing"), s.connectByText("first")
		for _, file := range []string{"first", "first", "shop"} {
			if s.take(billing, "billing.in").SenderKey != s.keyOf(file) {
				s.Errorf("a message does not have the key of the file %s", file)
			}
		}
		for _, c := range []*client.Client{s.connectByText("prepared"), s.connect("shop")} {
			s.send(c, "billing.in")
			s.take(billing, "billing.in")
		}
		_, _ = outdated.Send(s.ctx, "billing.in", nil)
		harness.Eventually(s, "bad health", func() bool {
			return errors.Is(outdated.Health().Err, client.CodeKeyChanged)
		})

		err := s.rekey(s.ctx, "first", client.FromContext(s.path("first")))
		if !errors.Is(err, client.CodeKeyChanged) {
			s.Errorf("a second successor: %v", err)
		}
		if s.switchAndSign("prepared"); s.keyOf("prepared") != s.keyOf("shop") {
			s.Error("a repeated switch has led to another key")
		}
	})
}

func TestPreparedHostsCompleteAnInterruptedSwitch(t *testing.T) {
	simulate(t, func(s site) {
		shop, boxes := s.connect("shop"), []string{"billing.a", "billing.b"}
		for writes, interrupted := int32(1), true; interrupted; writes += 3 {
			s.prepare("billing")
			running := s.connectByText("prepared")
			for _, box := range boxes {
				s.create(running, box)
				s.send(shop, box)
			}
			o := client.FromContext(s.path("billing"))
			interrupted = s.switchKey(s.interruptAfter(writes, &o), "billing", o) != nil
			started := s.connectByText("prepared")
			s.send(started, "billing.b")
			s.take(started, "billing.a")
			s.take(started, "billing.b")
			time.Sleep(3 * time.Second)
			s.take(running, "billing.b")
			if interrupted {
				s.switchAndSign("billing")
			}
			s.ok(errors.Join(running.Close(), started.Close()))
		}
	})
}

type slowConn struct{ net.Conn }

func (c slowConn) Read(b []byte) (int, error) {
	defer time.Sleep(100 * time.Millisecond)
	return c.Conn.Read(b)
}

func TestSendsSucceedDuringASlowSwitch(t *testing.T) {
	simulate(t, func(s site) {
		s.prepare("billing")
		var sent, handled atomic.Int32
		billing, boxes := s.connectByText("prepared"), []string{"billing.a", "billing.b", "billing.c", "billing.d"}
		for _, box := range boxes {
			s.create(billing, box)
			s.work(billing, box, &handled)
		}
		o, switched := client.FromContext(s.path("billing")), make(chan error, 1)
		dial := s.world.Identity("admin").Options().Dial
		o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := dial(ctx, address)
			return slowConn{conn}, err
		}
		go func() { switched <- s.switchKey(s.ctx, "billing", o) }()
		for ; len(switched) == 0; time.Sleep(300 * time.Millisecond) {
			shop := s.connect("shop")
			for _, box := range boxes {
				s.send(shop, box)
				s.send(billing, box)
				sent.Add(2)
			}
			shop.Close()
		}
		s.ok(<-switched)
		if time.Sleep(10 * time.Second); handled.Load() != sent.Load() {
			s.Errorf("%d of %d messages were handled", handled.Load(), sent.Load())
		}
	})
}

func TestImmediateRekeyShutsOutThePreparedFile(t *testing.T) {
	simulate(t, func(s site) {
		s.prepare("billing")
		mounted, variable := s.connect("prepared"), s.connectByText("prepared")
		s.create(mounted, "billing.in")
		var handled atomic.Int32
		s.work(mounted, "billing.in", &handled)
		s.work(variable, "billing.in", &handled)
		time.Sleep(time.Minute)
		s.ok(s.rekey(s.ctx, "billing", client.FromContext(s.path("billing"))))
		stolen, _ := credentials.Parse(s.read("prepared"))
		_, key, _, err := envelope.PublicIdentity(stolen[credentials.PreparedKey(s.keyOf("prepared"))])
		if s.ok(err); key == s.keyOf("billing") {
			s.Fatal("the rekey has used the prepared key")
		}
		s.send(s.connect("shop"), "billing.in")
		time.Sleep(20 * time.Second)
		for _, c := range []*client.Client{mounted, variable} {
			if err := c.Health().Err; !errors.Is(err, client.CodeKeyChanged) || handled.Load() > 0 {
				s.Errorf("the health of an outdated worker: %v", err)
			}
		}
		s.deploy("billing", "prepared")
		harness.Eventually(s, "recovery", func() bool { return handled.Load() == 1 && mounted.Health().Err == nil })
	})
}

// Deploying the copy would overwrite the only file that has the key of the mailboxes.
func TestUpdateRefusesACopyFromBeforeAnUnsignedRekey(t *testing.T) {
	update := func(newKey bool) func(site) error {
		return func(s site) error {
			return s.change("billing", func(f *File) error {
				return Update{File: f}.FromCA(s.ctx, s.ca, s.world.Admin(), newKey)
			})
		}
	}
	reissue := func(s site) error {
		spec := s.spec("billing", "shop.>")
		spec.Reissue = true
		return s.operator().Add(s.ctx, spec)
	}
	commands := map[string]func(site) error{"update": update(false), "new key": update(true), "reissue": reissue}
	for name, command := range commands {
		simulate(t, func(s site) {
			s.deploy("billing", "host")
			billing := s.connect("host")
			s.create(billing, "billing.in")
			s.ok(billing.Close())
			s.ok(s.rekey(s.ctx, "host", client.FromContext(s.path("host"))))
			if err := command(s); err == nil || !strings.Contains(err.Error(), envelope.Fingerprint(s.keyOf("host"))) {
				s.Errorf("%s on the outdated copy: %v", name, err)
			}
			s.update("host", false)
		})
	}
}
