package machine

import (
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// GrantLimited is a [GrantAdd] that also sets the rate limits of the new or existing grant. The state machine only
// stores the limits. The leaders enforce them.
type GrantLimited struct {
	GrantAdd
	Limits storage.GrantLimits
}

// Append appends the command to an entry.
func (c *GrantLimited) Append(dst []byte) []byte {
	return frame(c.Limits.Append(c.appendFields(begin(dst, KindGrantLimited))), len(dst))
}

func (c *GrantLimited) decode(r *codec.Reader, n *names) {
	c.GrantAdd.decode(r, n)
	c.Limits.Read(r)
	if c.Actions&ActionSend == 0 {
		r.Fail(errRange)
	}
}

func (c *Control) addLimitedGrant(cmd *GrantLimited, o *Outcome) {
	c.ensureGrant(&cmd.GrantAdd, cmd.Limits, o)
	if o.Code != CodeOK {
		return
	}
	old := *c.grants.ByID(o.Grant)
	row := old
	row.Limits = cmd.Limits
	if row != old && c.audit.admitAct(grantAct(cmd.Principal, audit.GrantAdd, &row), o) {
		c.grants.remove(old)
		c.putGrant(row)
	}
}
