package machine

import "github.com/sealmq/sealmq/internal/codec"

// EraseNamed is an [Erase] that also stores a hash of the mailbox's name. A node can then confirm the erasure to a
// caller who supplies the name, long after the mailbox was deleted.
type EraseNamed struct {
	Erase
	NameHash [32]byte
	Audited  [16]byte // the pseudonym of the name in the audit log
}

// Append appends the command to an entry.
func (c *EraseNamed) Append(dst []byte) []byte {
	start := len(dst)
	dst = codec.AppendU16(appendPrincipal(begin(dst, KindEraseNamed), c.Principal), c.Group)
	dst = append(append(dst, c.Mailbox[:]...), c.NameHash[:]...)
	return frame(append(dst, c.Audited[:]...), start)
}

func (c *EraseNamed) decode(r *codec.Reader, n *names) {
	c.Erase.decode(r, n)
	c.NameHash = r.Array32()
	c.Audited = r.Array16()
}

func (c *Control) eraseNamedMailbox(cmd *EraseNamed, o *Outcome) {
	act := cmd.act()
	act.Mailbox = cmd.Audited
	if !c.audit.admitAct(act, o) {
		return
	}
	c.recordErasure(&cmd.Erase)
	c.batch.PutErasedName(cmd.Group, cmd.Mailbox, cmd.NameHash)
}
