package sidecar

import (
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/sidecar"
)

// parseConfig returns the configuration that a command line gives the sidecar.
func parseConfig(t *testing.T, line string) sidecar.Config {
	t.Helper()
	s := &command{App: &cli.App{}}
	flags := s.define().Flags()
	flags.Duration("timeout", 0, "") // The root command has this flag.
	if err := flags.Parse(strings.Fields(line)); err != nil {
		t.Fatal(err)
	}
	s.applyDefaults(flags)
	if flags.NArg() > 0 {
		s.configureForProgram(flags)
	}
	return s.config
}

func TestDefaultOutageTimeoutOfSeparateSidecarShortensNoGivenTimeout(t *testing.T) {
	for line, want := range map[string]struct {
		outage          time.Duration
		ownTimeoutsStay bool
	}{
		"":                                  {10 * time.Second, true},
		"--private dir":                     {10 * time.Second, true},
		"--timeout 1m":                      {0, true},
		"--outage-timeout 0":                {0, false},
		"--timeout 1m --outage-timeout 10s": {10 * time.Second, false},
		"-- app":                            {10 * time.Second, false},
		"--timeout 1m -- app":               {10 * time.Second, false},
	} {
		got := parseConfig(t, line)
		if got.OutageTimeout != want.outage || got.OwnTimeoutsStay != want.ownTimeoutsStay {
			t.Errorf("%q: got %v and %v, want %+v", line, got.OutageTimeout, got.OwnTimeoutsStay, want)
		}
	}
}

func TestEveryFormHasTheSameDefaultsForSQS(t *testing.T) {
	for line, want := range map[string]bool{
		"": false, "-- app": false, "--private dir": false,
		"--sqs-empty-on-outage --sqs-purge-dead --sqs-group-batches=false -- app": false,
		"--sqs-empty-on-outage=false --sqs-purge-dead=false --sqs-group-batches":  true,
	} {
		c := parseConfig(t, line)
		if c.SQSGroupBatches != want || c.SQSFailOnOutage != want || c.SQSPurgeSparesDead != want {
			t.Errorf("%q: batches %v, failing polls %v, spared dead letters %v", line,
				c.SQSGroupBatches, c.SQSFailOnOutage, c.SQSPurgeSparesDead)
		}
	}
}
