package machine

import (
	"testing"

	"github.com/sealmq/sealmq/storage"
)

func TestRenewalIsHeldFromItsLevelOn(t *testing.T) {
	const early, late = 2 * testNow, 3 * testNow
	old, renewed := &CertificateSeen{id16(1), early, []byte("old")}, &CertificateSeen{id16(1), late, []byte("new")}
	put := &CertificatePut{"operator/root", id16(1), late, []byte("new")}
	for _, level := range []uint8{levelHeldRenewals - 1, levelHeldRenewals} {
		h := newControlHistory(t)
		h.apply(&Raise{level})
		h.apply(old)
		for i, step := range []struct {
			command command
			held    bool
			shown   int64
		}{{put, false, early}, {old, false, early}, {renewed, true, 0}, {put, true, 0}, {old, false, early}} {
			if level < levelHeldRenewals {
				step.held, step.shown = false, 0
			}
			h.apply(step.command)
			row := h.c.Renewals()[id16(1)]
			if (row.State == storage.CertificateHeld) != step.held || row.ShownUntilMillis != step.shown ||
				!row.IsRenewal() || string(row.DER) != "new" {
				t.Errorf("level %d, step %d: %+v", level, i, row)
			}
		}
	}
}
