package rekeytest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/test/harness"
)

// A ledger has the mail that the cluster has accepted.
type ledger struct {
	sent      int
	waiting   []string // the bodies that nobody has opened yet; each begins with its mailbox
	forgedKey [32]byte
}

// sendWithin is short, because a send that waits for an unfinished change only costs time.
const sendWithin = 3 * time.Second

func (s *site) send(c *client.Client, to string) error {
	ctx, cancel := context.WithTimeout(s.ctx, sendWithin)
	defer cancel()
	s.sent++
	body := fmt.Sprintf("%s: message %d from %s", to, s.sent, c.Principal())
	_, err := c.Send(ctx, to, []byte(body))
	if err == nil {
		s.waiting = append(s.waiting, body)
	} else {
		s.Logf("%s: %v", body, err)
	}
	return err
}

// sendMail has the partner send to both mailboxes. With active, a program with the deployed file also sends a job to
// its own service, and a message to the partner. Any of these may be refused.
func (s *site) sendMail(active bool) {
	if active {
		_ = withClient(s.ctx, client.FromCredentials(s.deployed), func(own *client.Client) error {
			return errors.Join(s.send(own, mailboxes[0]), s.send(own, partnerMailbox))
		})
	}
	for _, to := range mailboxes {
		_ = s.send(s.partner, to)
	}
}

// sendForgedMail stores a message that the partner must refuse: it has the service's name and certificate, and a key
// that the organisation has not signed.
func (s *site) sendForgedMail() {
	forged, err := envelope.NewIdentity(ownFile)
	s.ok(err)
	o := s.optionsOf(ownFile)
	o.Identity, s.forgedKey = forged, forged.PublicKey()
	s.ok(withClient(s.ctx, o, func(c *client.Client) error {
		s.ok(harness.SignElsewhere(s.ctx, c, forged))
		_, err := c.Send(s.ctx, partnerMailbox, []byte("forged"))
		return err
	}))
}

// drain opens what waits in a mailbox.
func (s *site) drain(c *client.Client, mailbox string) error {
	for {
		got, err := c.Receive(s.ctx, mailbox, client.Max(100))
		if refused, ok := errors.AsType[*client.NameError](err); ok && refused.Key == s.forgedKey {
			continue
		}
		if len(got) == 0 {
			return err
		}
		for _, m := range got {
			if m.SenderKey == s.forgedKey {
				s.Fatal("the forged message has opened")
			}
			s.waiting = slices.DeleteFunc(s.waiting, func(body string) bool { return body == string(m.Body) })
			s.ok(m.Ack(s.ctx))
		}
	}
}

// exchangeMail starts a program with the operator's file, lets both services send, and opens all that waits.
func (s *site) exchangeMail(own *client.Client) error {
	for _, mailbox := range mailboxes {
		if err := s.drain(own, mailbox); err != nil {
			return err
		}
		if err := s.send(s.partner, mailbox); err != nil {
			return err
		}
		if err := s.drain(own, mailbox); err != nil {
			return err
		}
	}
	if err := s.send(own, partnerMailbox); err != nil {
		return err
	}
	return s.drain(s.partner, partnerMailbox)
}

// checkMail fails the test unless all accepted mail opens and new mail flows, after any advice that errors give.
func (s *site) checkMail() {
	for {
		err := withClient(s.ctx, s.optionsOf(ownFile), s.exchangeMail)
		if err == nil {
			break
		}
		s.followAdvice(err)
	}
	if len(s.waiting) > 0 {
		s.Fatalf("accepted mail does not open:\n%s", strings.Join(s.waiting, "\n"))
	}
}

// checkRevocation fails the test if a copy from before a completed --stolen still works, or a mailbox has its key.
func (s *site) checkRevocation() {
	for _, text := range s.revoked {
		if s.canConnect(text) {
			s.Fatal("a stolen copy still connects")
		}
		parts, err := credentials.Parse(text)
		s.ok(err)
		for _, mailbox := range mailboxes {
			shown, err := s.world.Admin().ShowMailbox(s.ctx, mailbox)
			s.ok(err)
			if slices.Contains(ca.ListIdentityKeys(parts), shown.OwnerKey) {
				s.Fatalf("%s has a stolen key", mailbox)
			}
		}
	}
}
