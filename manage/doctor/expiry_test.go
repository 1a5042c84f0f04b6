package doctor

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/wire"
)

func TestExpiryIsAProblemInItsLastDays(t *testing.T) {
	const day = 24 * time.Hour
	var f *Facts
	var until time.Time
	life := func(lifetime time.Duration, isAuthority bool) pki.Life {
		return pki.Life{
			Kind: "client", Authority: isAuthority, FromMillis: until.Add(-lifetime).UnixMilli(),
			RenewMillis: f.Now.UnixMilli(), UntilMillis: until.UnixMilli(),
		}
	}
	inFile := func(lifetime time.Duration, isAuthority bool) func() {
		return func() { f.Certificates = map[string][]pki.Life{"file": {life(lifetime, isAuthority)}} }
	}
	ofClient := func(isTemporary bool) func() {
		return func() {
			for _, n := range f.Status.Nodes {
				n.Info.SetExpiring(isTemporary, wire.ExpiringCertificate{
					Principal: "shop", RenewMillis: f.Now.UnixMilli(), UntilMillis: until.UnixMilli(),
				})
			}
		}
	}
	for name, test := range map[string]struct {
		change func()
		fails  bool
	}{
		"file":             {inFile(365*day, false), true},
		"CA":               {inFile(3650*day, true), true},
		"temporary file":   {inFile(100*day, false), false},
		"client":           {ofClient(false), true},
		"temporary client": {ofClient(true), false},
		"name":             {func() { f.Overdue = []*org.Statement{{Subject: "shop", Until: until}} }, true},
		"own name":         {func() { f.OwnName.Ends = until }, true},
		"temporary name":   {func() { f.OwnName.Ends = until; inFile(100*day, false)() }, false},
	} {
		for left, fails := range map[time.Duration]bool{29 * day: test.fails, 31 * day: false} {
			f = healthy()
			until = f.Now.Add(left)
			test.change()
			if found := Diagnose(f); (len(found) > 0 && found[0].Severity == Problem) != fails {
				t.Errorf("%s with %v left: %+v", name, left, found)
			}
		}
	}
}
