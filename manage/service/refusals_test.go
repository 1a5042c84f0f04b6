package service

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/test/harness"
)

func (s site) refuses(err error, says string) {
	s.Helper()
	if err == nil || !strings.Contains(err.Error(), says) {
		s.Errorf("want an error with %q, got: %v", says, err)
	}
}

func (s site) replaceTLSKey(name string, operator *client.Client, confirmed bool) error {
	return s.change(name, func(f *File) error {
		return Update{File: f, Confirmed: confirmed}.FromCA(s.ctx, s.ca, operator, true)
	})
}

func TestNewKeyRevivesNoRemovedService(t *testing.T) {
	simulate(t, func(s site) {
		time.Sleep(2 * time.Second)
		before := s.read("shop")
		_, _, err := admin.New(s.world.Admin()).Block(s.ctx, "shop")
		s.ok(err)
		s.ok(s.operator().RemoveRights(s.ctx, "shop"))
		s.refuses(s.replaceTLSKey("shop", s.world.Admin(), false), "removed")
		s.ok(ca.OpenRegister(s.ca).NoteBlock("shop", time.Now()))
		s.refuses(s.replaceTLSKey("shop", nil, false), "removed")
		if !bytes.Equal(before, s.read("shop")) {
			s.Error("the file has changed")
		}
		s.ok(s.replaceTLSKey("shop", s.world.Admin(), true))
		time.Sleep(5 * time.Second)
		s.connect("shop")
	})
}

func TestCopyFromBeforeARekeyIsRefused(t *testing.T) {
	simulate(t, func(s site) {
		s.create(s.connect("billing"), "billing.in")
		for range 2 { // The second copy has a lineage.
			s.deploy("billing", "old")
			s.ok(s.rekey(s.ctx, "billing", client.FromContext(s.path("billing"))))
			spec := s.spec("billing", "shop.>")
			if err := s.operator().Add(s.ctx, spec); !fail.IsUnfinished(err) {
				s.Fatalf("with an unsigned key: %v", err)
			}
			s.update("billing", false)
			s.ok(s.operator().Add(s.ctx, spec))

			spec.Out.Path = s.path("old")
			s.refuses(s.operator().Add(s.ctx, spec), "another identity key")
			s.refuses(s.replaceTLSKey("old", s.world.Admin(), false), "another identity key")
			s.update("billing", false) // Its certificate is not retired.
		}
	})
}

func TestViewerIssuesNothing(t *testing.T) {
	simulate(t, func(s site) {
		dir, viewer := tree.IdentityDir(s.world.Dir, "eve"), s.operator()
		s.ok(files.MkdirAll(dir, 0o700))
		keys, err := client.Enrol("eve")
		s.ok(err)
		s.ok(client.WriteIdentity(dir+"/identity.key", keys.Identity))
		s.ok(ca.Issue(s.ca, dir, "eve", pki.Viewer, 0))
		viewer.Client = harness.Connect(s, client.FromContext(tree.ContextFile(s.world.Dir)).As("eve"))
		s.refuses(viewer.Add(s.ctx, s.spec("app", "shop.>")), "viewer")
		if _, err := files.Stat(s.path("app")); err == nil || len(ca.OpenRegister(s.ca).Of("app")) > 0 {
			s.Error("the service has keys or a certificate")
		}
	})
}
