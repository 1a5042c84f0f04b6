package push

import (
	"context"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

func TestLookupOutlastsASilentNameServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := dialer{lookUp: func(ctx context.Context, _, _ string) ([]netip.Addr, error) {
			time.Sleep(11 * time.Second)
			return []netip.Addr{netip.IPv6Loopback()}, ctx.Err()
		}}
		if _, err := d.resolve(t.Context(), "hook.test"); err != nil {
			t.Error(err)
		}
	})
}
