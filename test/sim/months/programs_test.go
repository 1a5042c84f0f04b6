package months

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/test/sim/bubble"
	"github.com/sealmq/sealmq/test/sim/lifetimes"
	"github.com/sealmq/sealmq/test/sim/world"
)

// A scene has a running program and a mailbox, for the kinds of sends that the schedules do not make.
type scene struct {
	*run
	t      *testing.T
	box    *mailbox
	sender *service
	client *client.Client
}

func inScene(t *testing.T, f func(*scene)) {
	bubble.Run(t, func(t *testing.T) {
		r := newRun(world.New(t, world.Config{Nodes: 1, Groups: 1, Credentials: true}))
		defer r.stopPrograms()
		s := &scene{run: r, t: t, sender: r.senders[len(r.owners)]}
		s.box = r.createMailbox(r.owners[0], "ann.news.all", lifetimes.Settings{},
			client.OpensSetting(client.OpensLarge|client.OpensShared))
		s.client = r.programOf(s.sender).program.Client
		f(s)
		s.check(r.world.Err())
	})
}

func (s *scene) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *scene) setTTL(ttl time.Duration) {
	s.runAs(s.box.owner, host{}, func(c *client.Client) {
		_, err := c.SetMailbox(s.ctx, s.box.Name, client.TTLSetting(ttl))
		s.check(err)
	})
}

func (s *scene) replaceOwner() {
	s.settle()
	s.check(s.replaceFiles(s.box.owner))
	s.runAs(s.box.owner, host{}, func(c *client.Client) {
		_, err := c.ReclaimMailboxes(s.ctx)
		s.check(err)
	})
	s.settle()
}

// expect requires that the mailbox has exactly these bodies with a TTL, and empties it.
func (s *scene) expect(ttl time.Duration, bodies [][]byte) {
	s.t.Helper()
	all, err := client.Collect(s.world.Admin().Peek(s.ctx, client.PeekFilter{Mailbox: s.box.Name, Metadata: true}))
	s.check(err)
	if len(all) != len(bodies) {
		s.t.Fatalf("the mailbox has %d messages, want %d", len(all), len(bodies))
	}
	s.runAs(s.box.owner, host{}, func(c *client.Client) {
		for i, want := range bodies {
			got, err := c.Receive(s.ctx, s.box.Name, client.Max(1), client.Large(), client.Wait(time.Second))
			if len(got) != 1 {
				s.t.Fatalf("message %d does not arrive: %v", i, err)
			}
			body, err := io.ReadAll(got[0].Open(s.ctx))
			s.check(errors.Join(err, got[0].Ack(s.ctx)))
			if left := time.Until(all[i].Expires); !bytes.Equal(body, want) || (left-ttl).Abs() > 5*time.Minute {
				s.t.Fatalf("message %d is %.10q for %v, want %.10q for %v", i, body, left, want, ttl)
			}
		}
	})
}

var kindsOfSends = map[string]func(*scene) (bodies [][]byte, err error){
	"ordered": func(s *scene) (bodies [][]byte, err error) {
		sender := s.client.Sender(s.box.Name)
		var last *client.Pending
		for i := range 10 {
			bodies = append(bodies, fmt.Append(nil, i))
			last = sender.Send(s.ctx, bodies[i], client.OrderKey("k"))
		}
		_, err = last.Wait(s.ctx)
		return bodies, err
	},
	"topic": func(s *scene) ([][]byte, error) {
		body := make([]byte, 10_000)
		_, err := s.client.Publish(s.ctx, "ann.news.*", body)
		return [][]byte{body}, err
	},
	"upload": func(s *scene) ([][]byte, error) {
		body := make([]byte, 1<<20+1)
		_, err := s.client.SendReader(s.ctx, s.box.Name, bytes.NewReader(body))
		return [][]byte{body}, err
	},
}

func TestRunningSenderFollowsTheMailbox(t *testing.T) {
	for name, send := range kindsOfSends {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s *scene) {
				pass := func(ttl time.Duration) {
					s.t.Helper()
					bodies, err := send(s)
					s.check(err)
					s.expect(ttl, bodies)
				}
				pass(14 * day)
				for _, ttl := range []time.Duration{30 * day, 60 * day, 60*day + time.Hour, 7 * day, 30 * day} {
					s.setTTL(ttl)
					pass(ttl)
				}
				s.check(s.box.owner.Rekey(s.ctx))
				pass(30 * day)
				s.replaceOwner()
				pass(30 * day)
			})
		})
	}
}

func TestRepeatedSendIsStoredOnceAcrossARekey(t *testing.T) {
	inScene(t, func(s *scene) {
		for range 2 {
			_, err := s.client.Send(s.ctx, s.box.Name, []byte("x"), client.Key("once"))
			s.check(errors.Join(err, s.box.owner.Rekey(s.ctx)))
		}
		s.expect(14*day, [][]byte{[]byte("x")})
	})
}

func TestOwnSessionOutlastsARekeyButNoReplacement(t *testing.T) {
	inScene(t, func(s *scene) {
		own := s.programOf(s.box.owner).program
		send := func(c *client.Client) error {
			_, err := c.Send(s.ctx, s.box.Name, nil)
			return err
		}
		s.check(errors.Join(send(own.Client), s.box.owner.Rekey(s.ctx), send(own.Client)))
		s.expect(14*day, [][]byte{nil, nil})
		s.replaceOwner()
		if err := send(own.Client); !errors.Is(err, client.CodeKeyChanged) {
			s.t.Errorf("a send to lost keys: %v", err)
		}
	})
}

func TestSessionEndsWithTheOverlapOfItsKey(t *testing.T) {
	inScene(t, func(s *scene) {
		s.settle()
		s.check(s.sender.Rekey(s.ctx))
		s.noteNewKey(s.sender)
		s.check(s.signName(s.sender))
		s.hop(day - 3*time.Minute)
		s.endHold()
		bodies, err := kindsOfSends["ordered"](s)
		s.check(err)
		world.Sleep(s.ctx, 3*time.Minute)
		for name, send := range kindsOfSends {
			if _, err := send(s); !errors.Is(err, client.CodeKeyChanged) {
				s.t.Errorf("%s: %v", name, err)
			}
		}
		s.expect(14*day-3*time.Minute, bodies)
	})
}
