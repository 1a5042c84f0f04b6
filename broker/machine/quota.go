package machine

import (
	"cmp"
	"fmt"
	"maps"

	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// EveryOwner is the owner of the default quota, which applies to each owner that has none of its own.
const EveryOwner = ">"

// QuotaPut sets the storage quota of an owner. If Bytes is 0, it removes the quota.
type QuotaPut struct {
	Principal string // who changes the quota
	storage.Quota
}

// Append appends the command to an entry.
func (c *QuotaPut) Append(dst []byte) []byte {
	start := len(dst)
	dst = appendPrincipal(appendPrincipal(begin(dst, KindQuotaPut), c.Principal), c.Owner)
	return frame(codec.AppendUvarint(dst, c.Bytes), start)
}

func (c *QuotaPut) decode(r *codec.Reader, n *names) {
	*c = (QuotaPut{n.read(r), storage.Quota{Owner: string(r.Bytes8()), Bytes: r.Uvarint()}})
	if c.Owner == "" {
		r.Fail(errRange)
	}
}

func (c *Control) putQuota(cmd *QuotaPut, o *Outcome) {
	act := audit.Act{Principal: cmd.Principal, Kind: audit.QuotaRemove, Subject: cmd.Owner}
	if cmd.Bytes > 0 {
		act.Kind = audit.QuotaSet
		act.Detail = fmt.Sprintf("bytes=%d", cmd.Bytes)
	}
	switch former := c.quotas[cmd.Owner]; {
	case former == 0 && cmd.Bytes == 0:
		o.Code = CodeNotFound
	case former == 0 && len(c.quotas) >= MaxQuotas:
		o.Code = CodeFull
	case former != cmd.Bytes && c.audit.admitAct(act, o):
		c.quotas = maps.Clone(c.quotas)
		c.changed = true
		c.quotas[cmd.Owner] = cmd.Bytes
		if cmd.Bytes == 0 {
			delete(c.quotas, cmd.Owner)
		}
		c.batch.PutQuota(&cmd.Quota)
	}
}

// Quotas has the storage quotas in bytes, by owner. It must not be modified.
type Quotas map[string]uint64

// Of returns the quota that applies to an owner, or 0 if none does.
func (q Quotas) Of(owner string) uint64 { return cmp.Or(q[owner], q[EveryOwner]) }
