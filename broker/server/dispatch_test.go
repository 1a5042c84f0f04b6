package server

import (
	"testing"

	"github.com/sealmq/sealmq/wire"
)

func TestEveryRequestHasAHandler(t *testing.T) {
	renewalOnly := map[wire.Type]bool{wire.TypeCertificateGet: true, wire.TypeCertificatePut: true}
	for _, typ := range wire.Types() {
		// The protocol lists what is not a request: the hello, and the messages that only nodes send.
		isRequest := wire.CheckFromClient(wire.PhaseOpen, typ, 1) == nil
		h := handlers.find(typ)
		if want := isRequest && !renewalOnly[typ]; (h != nil) != want {
			t.Errorf("%s has a handler: %v, want %v", typ, h != nil, want)
		}
		want := renewalOnly[typ] || typ == wire.TypePrincipalList || typ == wire.TypeSlotMap ||
			typ == wire.TypeStatementPut || typ == wire.TypeStatementList || typ == wire.TypeKeyRevoke
		if h := renewalHandlers.find(typ); (h != nil) != want || want && h.serve == nil {
			t.Errorf("%s has the handler %+v on a connection for renewals", typ, h)
		}
	}
	if past := wire.Type(len(handlers)); handlers.find(past) != nil {
		t.Errorf("%s has a handler", past)
	}
}
