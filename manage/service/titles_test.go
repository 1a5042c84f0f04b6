package service

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/manage/access"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/manage/renewal"
)

// applyTitles applies an access file in which billing has the titles from first to last.
func (s site) applyTitles(first, last int, mode access.Mode) error {
	text := "[service.billing]\ntitles = ['billing.>'"
	for i := first; i <= last; i++ {
		text += fmt.Sprintf(", 't%d'", i)
	}
	f, err := readAccess(s.T, text+"]\n")
	s.ok(err)
	o := s.operator()
	cluster := access.Cluster{
		Env: ops.Env{Timeout: time.Minute, Say: s.Logf}, Client: o.Client, Context: o.Context, CA: o.CA,
	}
	plan, err := cluster.Compare(s.ctx, f, mode)
	s.ok(err)
	return plan.Apply(s.ctx)
}

func (s site) openOrganisation() *ca.Organisation {
	signer, err := ca.OpenOrganisation(s.ca)
	s.ok(err)
	return signer
}

// refusesTitle requires that a call is refused as invalid without waiting, and that the register lacks a title.
func (s site) refusesTitle(resource string, call func() error) {
	s.Helper()
	began := time.Now()
	err := call()
	if err == nil || fail.Explain(err).Exit != fail.ExitUsage || time.Since(began) > 10*time.Second {
		s.Fatalf("after %v of virtual time: %v", time.Since(began), err)
	}
	like := &org.Statement{Kind: org.Title, Subject: "billing", Resource: resource}
	title, err := s.openOrganisation().Registered(like)
	if title != nil || err != nil {
		s.Fatalf("the register has the title for %s: %v", resource, err)
	}
}

func TestTitlesBeyondTheLimitAreRefusedAndLeaveAWayOut(t *testing.T) {
	simulate(t, func(s site) {
		const most = 1022 // The name and the title for billing.> are the other statements.
		s.refusesTitle("t1", func() error { return s.applyTitles(1, most+1, access.Add) })

		signer, operator := s.openOrganisation(), s.world.Admin()
		var titles []*org.Statement
		for i := range most {
			title, err := signer.SignTitle("billing", fmt.Sprint("t", i+1), 0)
			s.ok(err)
			titles = append(titles, title)
		}
		s.ok(admin.New(operator).PutStatements(s.ctx, ca.Encode(titles...)))
		s.refusesTitle("more", func() error {
			_, err := signer.SignTitle("billing", "more", 0)
			return err
		})

		// The cluster has a statement that the register lacks, so only the cluster can refuse.
		s.ok(signer.Remove(titles[0]))
		s.refusesTitle("more", func() error {
			title, err := signer.SignTitle("billing", "more", 0)
			s.ok(err)
			return renewal.GiveStatements(s.ctx, operator, signer, ca.Encode(title))
		})

		// Version 0.5.0 left the refused title in the register. It must not hold up the statements of others.
		_, err := signer.SignTitle("billing", "t1023", 0)
		s.ok(err)
		other, err := signer.SignTitle("shop", "other", 0)
		s.ok(err)
		report, err := (&renewal.Renewal{CA: s.ca, Timeout: time.Minute, Say: s.Logf}).Run(s.ctx, nil)
		if said := fmt.Sprint(err, report.Failed); !strings.Contains(said, "sealmq org withdraw 'billing' 't1023'") {
			s.Errorf("the renewal names no way out: %s", said)
		}
		stored, err := admin.New(operator).Statements(s.ctx)
		s.ok(err)
		if !slices.ContainsFunc(stored, func(b []byte) bool { return bytes.Equal(b, other.Marshal()) }) {
			s.Error("the title of another service was not uploaded")
		}

		s.ok(s.applyTitles(3, most+2, access.Prune))
		s.renew()
	})
}
