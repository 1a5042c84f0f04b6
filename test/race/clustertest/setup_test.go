package clustertest

import (
	"testing"

	"github.com/sealmq/sealmq/broker"
	. "github.com/sealmq/sealmq/test/fixture"
)

func TestBackupHasNoSetupBelowLevel4(t *testing.T) { Simulate(t, testBackupHasNoSetupBelowLevel4) }

func testBackupHasNoSetupBelowLevel4(t *testing.T) {
	s := NewSite(t, 1, 1, func(o *broker.Options) { o.Testing.Level = 3 })
	s.BackUp()
	if summary := s.Newest().Backup.Summary; summary.Level != 3 || summary.Setup != nil {
		t.Errorf("%+v", summary)
	}
}
