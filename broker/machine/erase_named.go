package machine

import "github.com/sealmq/sealmq/internal/codec"

// EraseNamed is an [Erase] that also keeps a hash of the mailbox's name. With it, a node can confirm the name to
// somebody who knows it, long after the mailbox is gone.
type EraseNamed struct {
	Erase
	NameHash [32]byte
}

// Append appends the command to an entry.
func (c *EraseNamed) Append(dst []byte) []byte {
	start := len(dst)
	dst = codec.AppendU16(appendPrincipal(begin(dst, KindEraseNamed), c.Principal), c.Group)
	return frame(append(append(dst, c.Mailbox[:]...), c.NameHash[:]...), start)
}

func (c *EraseNamed) decode(r *codec.Reader, n names) {
	c.Erase.decode(r, n)
	c.NameHash = r.Array32()
}

func (c *Control) eraseNamed(cmd *EraseNamed) {
	c.erase(&cmd.Erase)
	c.batch.PutErasedName(cmd.Group, cmd.Mailbox, cmd.NameHash)
}
