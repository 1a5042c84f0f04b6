package doctor

import (
	"strings"
	"testing"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/wire"
)

func TestExplainNamesTheSickInstance(t *testing.T) {
	for want, state := range map[string]wire.ReceiverState{
		"receiver_failing": {Failures: 40}, "receiver_silent": {Silent: true}, "suspects": {Isolating: true},
	} {
		m := Mailbox{Connections: []admin.ConnectionInfo{
			{Instance: "well", Receiver: wire.ReceiverState{Failures: 1}}, {Instance: "sick", Receiver: state},
		}}
		m.Shown.RecordVersion = 1
		if found := Explain(&m); ids(found) != want || !strings.HasSuffix(found[0].Evidence, `on "sick"`) {
			t.Errorf("found %+v, not %s", found, want)
		}
	}
}
