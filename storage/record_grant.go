package storage

import "github.com/sealmq/sealmq/internal/codec"

// Grant is a stored access control rule. Package broker/machine interprets its patterns and action bits.
type Grant struct {
	ID                         [8]byte // the key
	Subject, Resource, Grantor string
	Actions                    uint32
	CreatedMillis              int64
	Limits                     GrantLimits
}

// GrantLimits contains the rate limits for sends under a grant.
type GrantLimits struct{ Messages, Bytes Rate }

// Rate is a limit of Count units per PerSeconds seconds. The zero Rate means no limit.
type Rate struct {
	Count      uint64
	PerSeconds uint32
}

// Append appends the limits in the encoding that rows and commands share.
func (l *GrantLimits) Append(dst []byte) []byte {
	for _, rate := range []Rate{l.Messages, l.Bytes} {
		dst = codec.AppendU32(codec.AppendU64(dst, rate.Count), rate.PerSeconds)
	}
	return dst
}

// Read reads what Append wrote.
func (l *GrantLimits) Read(r *codec.Reader) {
	for _, rate := range []*Rate{&l.Messages, &l.Bytes} {
		*rate = (Rate{r.U64(), r.U32()})
		if (rate.Count == 0) != (rate.PerSeconds == 0) {
			r.Fail(errValue)
		}
	}
}

// limitedVersion is the version of the row of a grant that has limits.
const limitedVersion = 2

func (g *Grant) append(dst []byte) []byte {
	if g.Limits != (GrantLimits{}) {
		return g.Limits.Append(g.appendFields(append(dst, limitedVersion)))
	}
	return g.appendFields(append(dst, rowVersion))
}

func (g *Grant) appendFields(dst []byte) []byte {
	dst = codec.AppendBytes8(dst, []byte(g.Subject))
	dst = codec.AppendU32(dst, g.Actions)
	dst = codec.AppendBytes8(dst, []byte(g.Resource))
	dst = codec.AppendBytes8(dst, []byte(g.Grantor))
	return codec.AppendUvarint(dst, uint64(g.CreatedMillis))
}

func (g *Grant) decode(row []byte) error {
	r := codec.NewReader(row)
	v := versionIn(&r, rowVersion, limitedVersion)
	*g = Grant{ID: g.ID, Subject: string(r.Bytes8()), Actions: r.U32(), Resource: string(r.Bytes8()),
		Grantor: string(r.Bytes8()), CreatedMillis: int64(r.Uvarint())}
	if v == limitedVersion {
		g.Limits.Read(&r)
		if g.Limits == (GrantLimits{}) {
			r.Fail(errValue)
		}
	}
	return damaged("grant", r.Done())
}
