package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
)

func TestDescribeRestore(t *testing.T) {
	at := time.Date(2027, 1, 4, 12, 0, 0, 0, time.UTC)
	for want, r := range map[string]client.Restore{
		"at 2027-01-04T12:00:00Z: messages sent after that backup may":  {At: at},
		"messages sent after its recovery point, 2027-01-04T11:00:00Z,": {At: at, RecoveryPoint: at.Add(-time.Hour)},
	} {
		if got := describeRestore(r); !strings.Contains(got, want) {
			t.Errorf("%q does not say %q", got, want)
		}
	}
}
