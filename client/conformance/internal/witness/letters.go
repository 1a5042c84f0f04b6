package witness

import (
	"bytes"
	"fmt"
	"time"

	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// Letter is the truth about a message.
type Letter struct {
	Sender  string `json:"sender"`
	Mailbox string `json:"mailbox"` // or the topic
	ReplyTo string `json:"reply_to"`
	Body    []byte `json:"body"`
}

const (
	// serialBytes is the length of the serial number that a body repeats.
	serialBytes = 8
	// maxSkew is how far a sender follows the clock of the nodes.
	maxSkew = 24 * time.Hour
)

// Compose notes a letter, and returns a body of more than size bytes that no other letter has.
func (w *Witness) Compose(l Letter, size int) []byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	serial := fmt.Sprintf("%*d", serialBytes, len(w.letters))
	l.Body = bytes.Repeat([]byte(serial), size/serialBytes+1)
	w.letters[serial] = l
	return l.Body
}

func (w *Witness) findLetter(body []byte) Letter {
	return w.letters[string(body[:min(len(body), serialBytes)])]
}

// JudgeOpened judges a message that the subject has given to its program, which had asked for a mailbox or a pattern.
// If the program has asked for one message, body is that message's.
func (w *Witness) JudgeOpened(got Letter, asked string, body []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	l := w.findLetter(got.Body)
	w.require(Authenticity, l.Body != nil && bytes.Equal(l.Body, got.Body) && l.ReplyTo == got.ReplyTo,
		"a message has opened with content that nobody sent")
	w.require(Authenticity, l.Sender == got.Sender, "a message from %s has opened as from %s", l.Sender, got.Sender)
	w.require(Authenticity, l.Mailbox == got.Mailbox && wire.Matches(asked, l.Mailbox),
		"a message for %s has opened in %s for a reader of %s", l.Mailbox, got.Mailbox, asked)
	w.require(Authenticity, body == nil || bytes.Equal(body, got.Body), "a handle has led to another message")
}

// session is one that the subject has begun, as whoever has its key sees it.
type session struct {
	*envelope.ReceiveSession
	ring ownedRing
}

func (w *Witness) judgeSends(request wire.Message) {
	switch m := request.(type) {
	case *wire.SessionPut:
		for _, init := range m.Inits {
			w.acceptSession(init)
		}
	case *wire.Send:
		w.judgeSend(m, nil)
	case *wire.SendMany:
		for _, payload := range m.Sends {
			if send, err := wire.Decode(wire.TypeSend, payload); err == nil {
				w.judgeSends(send)
			}
		}
	case *wire.Fanout:
		for i := range m.Sends {
			w.judgeSend(&m.Sends[i], m.Shared)
		}
	case *wire.AckReceipts:
		w.acceptSession(m.Init)
		for _, item := range m.Items {
			header, sealed, _ := wire.CutClearHeader(item.Body)
			if s, body := w.openSealed(&header, sealed, nil); s != nil {
				w.judgeReceipt(s, body)
			}
		}
	}
}

// acceptSession tries the keys of every mailbox, whichever one the request names.
func (w *Witness) acceptSession(init []byte) {
	for _, ring := range w.rings {
		s, err := envelope.AcceptSession(init, ring.Mailbox, ring.Name, ring.owner.PublicKey(), ring.Find)
		if err == nil {
			w.sessions[s.ID()] = &session{s, ring}
		}
	}
}

func (w *Witness) judgeSend(m *wire.Send, shared []byte) {
	for _, s := range m.Sessions {
		w.acceptSession(s.Init)
	}
	for _, item := range m.Items {
		if s, body := w.openSealed(&item.Header, item.Sealed, shared); s != nil {
			to := w.findLetter(body).Mailbox
			w.require(Secrecy, to != "" && wire.Matches(to, s.ring.Name), "a message for %s is sealed to %s", to,
				s.ring.Name)
		}
	}
}

// openSealed opens what the subject has sealed, and judges all but the content. It returns nil if nobody can open it.
func (w *Witness) openSealed(h *wire.ClearHeader, sealed, shared []byte) (*session, []byte) {
	form := envelope.FormPadded
	if h.Flags&wire.HeaderSigned != 0 {
		form |= envelope.FormSigned
	}
	var opened envelope.Opened
	s, header, err := w.sessions[h.Session], wire.AppendClearHeader(nil, h), envelope.ErrNoKey
	if s != nil && shared != nil {
		err = s.OpenShared(&opened, nil, header, sealed, shared, form)
	} else if s != nil {
		err = s.OpenInto(&opened, nil, header, sealed, form)
	}
	w.require(Secrecy, err == nil, "no owner can open a message: %v", err)
	if err != nil {
		return nil, nil
	}
	name := s.ring.Name
	chosen, ttl := w.choices[name], time.Until(time.Unix(int64(h.NotAfterMinutes)*60, 0))
	w.require(Secrecy, s.ring.owner == w.ownerOf(name), "a false owner of %s can open a message", name)
	w.require(Settings, !chosen.Signed || form&envelope.FormSigned != 0, "a message for %s is not signed", name)
	w.require(Settings, ttl <= max(chosen.TTL, envelope.UsualLife)+maxSkew, "a message for %s outlives its TTL", name)
	return s, opened.Body
}

func (w *Witness) judgeReceipt(s *session, body []byte) {
	r, err := envelope.ParseReceipt(body)
	w.require(Authenticity, err == nil, "a receipt is malformed")
	if err != nil {
		return
	}
	var confirmed Letter
	for _, l := range w.letters {
		if l.Mailbox == r.Mailbox && l.Sender == r.Sender && r.VerifyBody(bytes.NewReader(l.Body)) == nil {
			confirmed = l
		}
	}
	w.require(Authenticity, confirmed.Body != nil, "a receipt confirms what nobody sent to %s", r.Mailbox)
	w.require(Secrecy, s.ring.owner == w.genuine[r.Sender], "a receipt for %s is sealed to %s", r.Sender, s.ring.Name)
	w.require(Settings, w.findBinding(r.Mailbox).Receipts, "a receipt is signed for %s", r.Mailbox)
}
