package rekeytest

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/lineage"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/rekey"
	"github.com/sealmq/sealmq/test/harness"
	"github.com/sealmq/sealmq/test/sim/bubble"
)

// changesPerMailbox is how many changes a switch makes to one mailbox.
const changesPerMailbox = 4

// runHalfSwitched runs a test after a switch has stopped at the second mailbox. The partner knows the new key.
func runHalfSwitched(t *testing.T, test func(*site)) {
	bubble.Run(t, func(t *testing.T) {
		s := newSite(t, start{before: (*site).prepareKey}, 1)
		if s.runCommand(switchKey, changesPerMailbox).err == nil {
			t.Fatal("the switch has finished")
		}
		s.ok(s.send(s.partner, mailboxes[0]))
		test(s)
	})
}

func (s *site) readParts(text []byte) credentials.Files {
	parts, err := credentials.Parse(text)
	s.ok(err)
	return parts
}

func (s *site) readState() rekey.State {
	state, err := rekey.ReadState(s.readParts(s.read(ownFile)))
	s.ok(err)
	return state
}

func (s *site) showOwnerKey(mailbox string) [32]byte {
	shown, err := s.world.Admin().ShowMailbox(s.ctx, mailbox)
	s.ok(err)
	return shown.OwnerKey
}

func (s *site) connectKnowingNewKey() *client.Client {
	c := s.connect(partnerFile)
	s.ok(s.send(c, mailboxes[0]))
	return c
}

func TestSenderWaitsForTheSwitch(t *testing.T) {
	runHalfSwitched(t, func(s *site) {
		// This sender has the former key's record at hand, and must not go back to it. It starts without the
		// partner's saved pins, which have the new key.
		sender := harness.Connect(s, client.FromCredentials(s.read(partnerFile)))
		_, err := sender.DescribeMailbox(s.ctx, mailboxes[1])
		s.ok(err)
		time.Sleep(2 * time.Minute)
		s.ok(s.send(sender, mailboxes[0]))
		began := time.Now()
		_, err = sender.Send(s.ctx, mailboxes[1], nil)
		if !errors.Is(err, client.CodeKeyChanged) || !strings.Contains(err.Error(), "id rekey --switch") ||
			!errors.As(err, new(*client.NameError)) || time.Since(began) < 29*time.Second {
			s.Fatalf("after %v: %v", time.Since(began), err)
		}

		sent := make(chan error, 1)
		go func() {
			_, err := sender.Send(s.ctx, mailboxes[1], nil)
			sent <- err
		}()
		time.Sleep(20 * time.Second)
		s.complete(switchKey)
		s.ok(<-sent)
		s.checkMail()
	})
}

func TestRunningProgramFinishesTheSwitch(t *testing.T) {
	runHalfSwitched(t, func(s *site) {
		harness.Connect(s, client.FromCredentials(s.deployed))
		_, err := s.connectKnowingNewKey().Send(s.ctx, mailboxes[1], nil)
		s.ok(err)
		s.checkMail()
	})
}

func TestOtherProgramsTakeOverNothing(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		s := newSite(t, start{before: (*site).prepareAndSwitch}, 1)
		s.ok(withClient(s.ctx, client.FromCredentials(s.copies[0]), func(outdated *client.Client) error {
			_, err := outdated.CreateMailbox(s.ctx, "billing.late")
			return err
		}))
		former := s.showOwnerKey("billing.late")
		s.connect(ownFile)
		if time.Sleep(time.Minute); s.showOwnerKey("billing.late") != former {
			t.Error("a program with the final file has taken over a mailbox")
		}
	})
}

func TestUpdateSaysToRepeatTheSwitch(t *testing.T) {
	advises := func(s *site) bool {
		run := s.runCommand(update, never)
		if !fail.IsUnfinished(run.err) {
			s.ok(run.err)
			return false
		}
		return strings.Contains(fail.Explain(run.err).Hint, "id rekey --switch")
	}
	runHalfSwitched(t, func(s *site) {
		if !advises(s) {
			s.Error("no advice in the middle of a switch")
		}
		s.complete(switchKey)
		if s.prepareKey(); advises(s) {
			s.Error("advice for a key that is only prepared")
		}
	})
}

// Version 0.5.0 saved the next key before it found the switch, and then refused both commands.
func TestFileWithTwoLaterKeys(t *testing.T) {
	for _, next := range []command{switchKey, rekeyNow, stolen} {
		runHalfSwitched(t, func(s *site) {
			id, err := envelope.NewIdentity(ownFile)
			s.ok(err)
			parts := s.readParts(s.read(ownFile))
			parts[credentials.NextIdentity] = id.Marshal()
			s.write(ownFile, parts.Marshal())
			s.keepCopy()
			s.sendMail(true)
			s.complete(next)
			s.checkMail()
		})
	}
}

// The --stolen of version 0.5.0 made the new key a sibling of the prepared one, which it saved as a former key.
func TestSiblingOfThePreparedKey(t *testing.T) {
	for _, saved := range []bool{true, false} {
		bubble.Run(t, func(t *testing.T) {
			s := newSite(t, start{before: (*site).switchWithACopy}, 1)
			prepared, job := s.readState().Prepared, s.waiting[len(s.waiting)-4]
			s.takeCopy(0)
			s.complete(stolen) // Its warning makes the operator add the prepared key.
			if parts := s.readParts(s.read(ownFile)); !saved {
				delete(parts, credentials.FormerKey(prepared.PublicKey()))
				s.write(ownFile, parts.Marshal())
			}
			_ = s.drain(s.connect(ownFile), mailboxes[0]) // Without the key, the job is refused.
			if left := slices.DeleteFunc(s.waiting, func(body string) bool {
				return !strings.HasPrefix(body, mailboxes[0])
			}); saved && len(left) > 0 || !saved && !slices.Equal(left, []string{job}) {
				t.Errorf("with the key saved=%v, these have not opened: %q", saved, left)
			}
		})
	}
}

// A rekey that continues a switch must not prolong the overlap of the first key, or shorten that of the prepared one.
func TestRekeyKeepsTheDatesOfItsSteps(t *testing.T) {
	runHalfSwitched(t, func(s *site) {
		switched := time.Now()
		time.Sleep(3 * time.Minute)
		begun := time.Now()
		s.runCommand(rekeyNow, 1+2*changesPerMailbox) // No mailbox has the prepared key any more.
		time.Sleep(3 * time.Minute)
		s.complete(rekeyNow)
		id := s.readState().Present
		l, err := lineage.Verify(id.Lineage(), id.PublicKey())
		s.ok(err)
		if len(l.Steps) != 2 || int64(l.Steps[0].Minute) != switched.Unix()/60 ||
			int64(l.Steps[1].Minute) != begun.Unix()/60 {
			s.Errorf("the lineage has %d steps, with wrong dates", len(l.Steps))
		}
	})
}
