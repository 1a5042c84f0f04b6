package outbox

import "time"

// keepForever stands in for a time that an earlier release has not stored.
const keepForever = 100 * 365 * 24 * time.Hour

// flags are the settings of the last separate relay that had the lease, which embedded relays obey.
type flags struct {
	Keep       time.Duration `json:"keep_ns"`
	Lease      time.Duration `json:"lease_ns"`
	Poll       time.Duration `json:"poll_ns,omitzero"`
	Owners     []string      `json:"owners,omitempty"`
	RequireAll bool          `json:"require_all,omitzero"`
}

// settleConfig notes in the history which kind of relay takes the lease, and returns the settings for its term.
// former is the target before this term.
//
// An embedded relay stores its own settings only in an outbox that no relay has used. In any other, a relay of an
// earlier release may have kept the rows for longer.
func (h *history) settleConfig(c Config, former Target) Config {
	h.IsEmbedded = c.IsEmbedded
	if !c.IsEmbedded || h.Flags == nil && former == (Target{}) {
		h.Flags = &flags{c.Keep, c.Lease, c.Poll, c.Owners, c.RequireAll}
	}
	if f := h.Flags; f != nil {
		c.Keep, c.Lease, c.Poll, c.Owners, c.RequireAll = f.Keep, f.Lease, f.Poll, f.Owners, f.RequireAll
	} else {
		c.Keep = keepForever
	}
	return c
}

// listFlagHazards returns a warning if the relay that has the lease does not know how long to keep rows.
func (h *history) listFlagHazards() []Notice {
	if !h.IsEmbedded || h.Flags != nil {
		return nil
	}
	return []Notice{{"keep_unknown", "No sent row is deleted, because an earlier release has not stored its --keep. " +
		"Run a separate relay with your flags until it has the lease: sealmq outbox relay --keep 7d"}}
}
