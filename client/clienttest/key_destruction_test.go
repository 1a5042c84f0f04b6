package clienttest_test

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
)

// looksAfter lets days pass while the owner is away. It then finds no message, on a host that starts empty.
func (s *service) looksAfter(days time.Duration) {
	s.Close()
	s.cluster.Advance(days * oneDay)
	s.remove("keyring")
	s.restart()
	s.gets()
}

func TestShorterTTLKeepsTheKeysOfEarlierMessages(t *testing.T) {
	for name, shorter := range map[string][]client.Setting{
		"60 days": {client.TTLSetting(60 * oneDay)},
		"default": {client.TTLSetting(14 * oneDay), client.KeysLastSetting(false)},
	} {
		t.Run(name, func(t *testing.T) {
			ann, sam := annAndSam(t, client.TTLSetting(200*oneDay), client.KeysLastSetting(true))
			ann.restart()
			ann.cluster.Advance(150 * oneDay)
			sam.send("reminder", client.After(150*oneDay))
			sure(ann.SetMailbox(t.Context(), "box", shorter...))
			ann.looksAfter(0)
			ann.looksAfter(80)
			ann.looksAfter(1)
			ann.cluster.Advance(70 * oneDay)
			ann.gets("reminder")
		})
	}
}

func TestTTLThatIsShortenedTwiceKeepsKeys(t *testing.T) {
	ann, sam := annAndSam(t, client.TTLSetting(200*oneDay))
	sure(ann.SetMailbox(t.Context(), "box", client.TTLSetting(100*oneDay)))
	ann.looksAfter(210)
	sam.send("reminder", client.After(90*oneDay))
	sure(ann.SetMailbox(t.Context(), "box", client.TTLSetting(14*oneDay)))
	ann.looksAfter(10)
	ann.looksAfter(40)
	ann.cluster.Advance(41 * oneDay)
	ann.gets("reminder")
}

func TestExtensionOfALostIdentityIsReported(t *testing.T) {
	ann, _ := annAndSam(t, client.TTLSetting(200*oneDay), client.KeysLastSetting(true))
	ann.replace()
	if !sure(ann.PublishedKeys(t.Context(), "box")).ExtensionUnsigned {
		t.Error("the lost identity's extension counts as signed")
	}
	sure(ann.SetMailbox(t.Context(), "box", client.KeysLastSetting(true)))
	if sure(ann.PublishedKeys(t.Context(), "box")).ExtensionUnsigned {
		t.Error("the new extension counts as unsigned")
	}
	ann.wantKeysFor(200 * oneDay)
}
