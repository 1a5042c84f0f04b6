package server

import (
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/internal/lineage"
	"github.com/sealmq/sealmq/wire"
)

const (
	// originMark begins a stored header that has its origin in front. A header itself begins with its version, from 1.
	originMark = 0
	// originRoom is the most that an origin takes in a delivery.
	originRoom = 16 + 255 + lineage.MaxBytes
)

var errLongLineage = refusal(wire.CodeBadRequest, "a lineage has at most %d bytes", lineage.MaxBytes)

// isUnknown reports whether an origin says nothing. That of an imported session has a lineage at most.
func isUnknown(o wire.Origin) bool { return o.Principal == "" && len(o.Lineage) == 0 }

// withOrigin returns what is stored of a session. Nodes of an older version would deliver the origin as a part of the
// header, so it is left out while they may come back.
func (g *mailGroup) withOrigin(o wire.Origin, header []byte) []byte {
	if isUnknown(o) || g.Level() < machine.LevelProvenNames {
		return header
	}
	b := codec.AppendBytes8([]byte{originMark}, []byte(o.Principal))
	return append(codec.AppendBytes(b, o.Lineage), header...)
}

// cutOrigin is the reverse of withOrigin.
func cutOrigin(stored []byte) (o wire.Origin, header []byte) {
	if len(stored) == 0 || stored[0] != originMark {
		return o, stored
	}
	r := codec.NewReader(stored[1:])
	o.Principal, o.Lineage = string(r.Bytes8()), r.Bytes(lineage.MaxBytes)
	return o, r.Rest()
}
