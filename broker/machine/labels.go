package machine

import (
	"crypto/sha256"

	"github.com/sealmq/sealmq/internal/codec"
)

// LabelsPut replaces the labels that a mailbox's owner has signed. The machine does not interpret them. Previous must
// be the SHA-256 of the stored labels, which are empty at first, so if two clients change the labels concurrently, one
// fails and must read them again. Identity must be the identity key in the mailbox's key record, so a client that has
// missed a rekey cannot store labels that nobody would accept. Resubmitting the stored labels returns CodeOK.
type LabelsPut struct {
	Principal string
	Mailbox   [16]byte
	Identity  [32]byte
	Previous  [32]byte
	Labels    []byte
}

// Append appends the command to an entry.
func (c *LabelsPut) Append(dst []byte) []byte {
	start := len(dst)
	dst = appendPrincipal(begin(dst, KindLabelsPut), c.Principal)
	dst = append(dst, c.Mailbox[:]...)
	dst = append(dst, c.Identity[:]...)
	dst = append(dst, c.Previous[:]...)
	return frame(codec.AppendBytes(dst, c.Labels), start)
}

func (c *LabelsPut) decode(r *codec.Reader, n *names) {
	c.Principal = n.read(r)
	c.Mailbox = r.Array16()
	c.Identity = r.Array32()
	c.Previous = r.Array32()
	c.Labels = r.Bytes(MaxLabelsBytes)
	if len(c.Labels) == 0 {
		r.Fail(errRange)
	}
}

// replaceLabels stores a mailbox's labels. It refuses anyone but the owner, an identity key other than the mailbox's,
// and a c.Previous that is not the hash of the stored labels. A retry succeeds without a change.
func (m *Mail) replaceLabels(c *LabelsPut, o *Outcome) {
	mb, _ := m.findMailbox(c.Mailbox, o)
	switch {
	case mb == nil:
		return
	case mb.row.Owner != c.Principal:
		o.Code = CodeNotOwner
		return
	case mb.row.KeyVersion == 0 || mb.row.Identity != c.Identity:
		o.Code = CodePrecondition
		return
	}
	have, ok := m.labels[mb.number]
	if !ok {
		stored, err := m.reader.Labels(mb.number)
		if err != nil {
			m.recordError(err)
			return
		}
		have = sha256.Sum256(stored)
	}
	switch next := sha256.Sum256(c.Labels); have {
	case next: // This is a retry.
	case c.Previous:
		m.labels[mb.number] = next
		m.batch.PutLabels(mb.number, c.Labels)
	default:
		o.Code = CodePrecondition
	}
}
