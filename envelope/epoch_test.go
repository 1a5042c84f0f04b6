package envelope

import (
	"runtime"
	"testing"
)

func TestEpochKeyWorksAfterItsPairWasCollected(t *testing.T) {
	p := newParties(t, testNow, PolicySealed)
	init, public := p.open(t).Init(), p.key.Public()
	if runtime.GC(); p.key.pair.Value() != nil {
		t.Fatal("an idle key keeps its pair")
	}
	_, err := AcceptSession(init, p.mailbox, testMailboxName, p.owner.PublicKey(),
		func([8]byte, uint32) *EpochKey { return p.key })
	if runtime.GC(); err != nil || p.key.Public().ID() != public.ID() {
		t.Errorf("the key has changed: %v", err)
	}
}
