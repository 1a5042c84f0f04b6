package doctor

import (
	"strings"
	"testing"
)

func TestOnlyAnUnreachableStorePointsToTheSandbox(t *testing.T) {
	for reason, unreachable := range map[string]bool{
		"context deadline exceeded":                                       true,
		"dial tcp: lookup s3.example.com: write: operation not permitted": true,
		"403 InvalidAccessKeyId":                                          false,
		"open /mnt/backups: permission denied":                            false,
	} {
		advice := DestinationAdvice(reason)
		if strings.Contains(advice, "--allow-address") != unreachable || strings.Contains(advice, "backup init") {
			t.Errorf("%s: %s", reason, advice)
		}
	}
}
