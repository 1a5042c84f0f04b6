package server

import (
	"errors"
	"strings"
	"unicode"

	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/wire"
)

// Keys are the node's keys at rest: see [node.Keys].
type Keys interface {
	Status() node.KeyStatus
	Rotate() error
	RotateRoot() error
}

func (c *conn) handleKeyStatus(request uint32, payload []byte) error {
	if err := new(wire.KeyStatus).Decode(payload); err != nil {
		return err
	}
	if err := c.mayAll(wire.ActionAdmin, ">"); err != nil {
		return c.failControl(request, err)
	}
	c.answer(request, c.server.keyStatus())
	return nil
}

// handleKeyRotate rotates keys of this node alone. No client says what the new root key is: it could have the node run
// any program.
func (c *conn) handleKeyRotate(request uint32, payload []byte) error {
	var m wire.KeyRotate
	if err := m.Decode(payload); err != nil {
		return err
	}
	if err := c.mayAll(wire.ActionAdmin, ">"); err != nil {
		return c.failControl(request, err)
	}
	rotate, which := c.server.o.Keys.Rotate, "data"
	if m.Root {
		rotate, which = c.server.o.Keys.RotateRoot, "root"
	}
	go func() { // a key service may take longer than the client waits for a pong
		err := c.audited(c.act(audit.KeyRotate, "node/"+c.server.o.Node, "keys=%s", which), func() error {
			err := rotate()
			if err == nil || errors.Is(err, node.ErrStopping) {
				return err
			}
			c.server.repeated.Warn("a key was not rotated", "err", err)
			return refusal(wire.CodePreconditionFailed, "%s", printable(err.Error()))
		})
		if err != nil {
			c.failControl(request, err)
			return
		}
		c.answer(request, c.server.keyStatus())
	}()
	return nil
}

func (s *Server) keyStatus() *wire.KeyStatusReply {
	k := s.o.Keys.Status()
	return &wire.KeyStatusReply{
		Root: k.Root, OldRoot: k.OldRoot, RotatedMillis: k.Rotated.UnixMilli(), OldKeys: uint64(k.OldKeys),
		OldFiles: uint64(k.OldFiles), OldBytes: uint64(k.OldBytes), Obstacle: printable(k.Obstacle),
	}
}

// printable makes any text one that the protocol can carry.
func printable(text string) string {
	return clip(strings.Join(strings.FieldsFunc(strings.ToValidUTF8(text, "?"), func(r rune) bool {
		return !unicode.IsPrint(r)
	}), " "))
}
