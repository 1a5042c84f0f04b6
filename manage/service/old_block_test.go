package service

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/renewal"
)

func TestRekeyKeepsItsOverlapLongAfterAStolenCertificate(t *testing.T) {
	for days, keepsOverlap := range map[time.Duration]bool{29: false, 130: true} {
		simulate(t, func(s site) {
			operator := s.world.Admin()
			time.Sleep(time.Minute)
			block, _, err := admin.New(operator).Block(s.ctx, "shop")
			s.ok(errors.Join(err, ca.OpenRegister(s.ca).NoteBlock("shop", block)))
			time.Sleep(time.Minute)
			s.ok(s.replaceTLSKey("shop", operator, true))
			s.ok(s.world.Hop(s.ctx, days*24*time.Hour))
			operator = s.world.Admin()
			s.ok(admin.New(operator).ConfirmClock(s.ctx))
			s.renew() // After 130 days, this gives the TLS key a certificate of today.
			s.create(s.connect("billing"), "billing.in")

			s.deploy("shop", "deployed")
			s.ok(s.rekey(s.ctx, "shop", client.FromContext(s.path("shop"))))
			var said string
			say := func(format string, args ...any) { said += fmt.Sprintf(format, args...) }
			s.ok(s.change("shop", func(f *File) error {
				return Update{File: f, Say: say}.FromCA(s.ctx, s.ca, operator, false)
			}))
			if strings.Contains(said, "nothing was revoked") != keepsOverlap ||
				strings.Contains(said, "--stolen") != keepsOverlap {
				s.Errorf("after %d days, the update said: %s", days, said)
			}

			s.renew()
			// The register of a recovery kit has no notes. An unblock makes the same call.
			s.ok(files.RemoveAll(filepath.Join(s.ca, "signed", "routine")))
			_, err = renewal.RevokeReplaced(s.ctx, operator, s.ca, "shop")
			s.ok(err)
			_, err = s.connect("deployed").Send(s.ctx, "billing.in", nil)
			if (err == nil) != keepsOverlap {
				s.Errorf("after %d days, a send with the deployed file got: %v", days, err)
			}
		})
	}
}
