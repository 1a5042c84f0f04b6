package service

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/organisation"
	"github.com/sealmq/sealmq/manage/renewal"
)

// outliveStolenCertificate blocks shop for good, gives it a new TLS key, and lets some days pass.
func (s site) outliveStolenCertificate(days time.Duration) {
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
}

func TestRekeyKeepsItsOverlapLongAfterAStolenCertificate(t *testing.T) {
	for days, keepsOverlap := range map[time.Duration]bool{29: false, 130: true} {
		simulate(t, func(s site) {
			s.outliveStolenCertificate(days)
			operator := s.world.Admin()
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
			_, err := renewal.RevokeReplaced(s.ctx, operator, s.ca, "shop")
			s.ok(err)
			_, err = s.connect("deployed").Send(s.ctx, "billing.in", nil)
			if (err == nil) != keepsOverlap {
				s.Errorf("after %d days, a send with the deployed file got: %v", days, err)
			}
		})
	}
}

func TestRekeyKeepsItsOverlapIfSignedWithoutTheCAs(t *testing.T) {
	simulate(t, func(s site) {
		s.outliveStolenCertificate(100)
		s.deploy("shop", "deployed")
		s.ok(s.rekey(s.ctx, "shop", client.FromContext(s.path("shop"))))
		time.Sleep(time.Minute) // The cluster records the certificate.

		elsewhere := organisation.Operator{Dir: s.path("org"), Say: s.Logf}
		elsewhere.WithClient = func(ctx context.Context, do func(context.Context, *client.Client) error) error {
			return do(ctx, s.world.Admin())
		}
		copied, err := ca.ReadFiles(s.ca)
		s.ok(err)
		maps.DeleteFunc(copied, func(name string, _ []byte) bool {
			return !strings.HasPrefix(name, "org.") && !strings.HasPrefix(name, "signed/")
		})
		s.ok(copied.WriteDir(elsewhere.Dir))
		signer, err := elsewhere.Open()
		s.ok(err)
		_, err = elsewhere.SignName(s.ctx, signer, "shop", s.keyOf("shop"), 0, false)
		s.ok(err)
		s.send(s.connect("deployed"), "billing.in")
	})
}
