package wire

import (
	"encoding/hex"
	"errors"
	"strings"
	"testing"
)

func TestLinkInAHeader(t *testing.T) {
	zeros, both := strings.Repeat("00", 15), ClearHeader{Type: BodySealed}
	for tag, piece := range map[string]bool{"85": true, "06": false} {
		h, link := ClearHeader{Type: BodySealed}, Link{piece, [16]byte{0xa1}, 7, [16]byte{0xb2}}
		h.SetLink(link)
		both.SetLink(link)
		b := AppendClearHeader(nil, &h)
		if got := hex.EncodeToString(b[ClearHeaderBytes:]); got != "01"+tag+"24a1"+zeros+"00000007b2"+zeros {
			t.Errorf("%+v is %s", link, got)
		}
		h, err := ParseClearHeader(b)
		if got, ok := h.Link(); err != nil || !ok || got != link {
			t.Errorf("%+v came back as %+v, %v", link, got, err)
		}
	}
	if _, err := ParseClearHeader(AppendClearHeader(nil, &both)); !errors.Is(err, ErrForm) {
		t.Errorf("a piece that is a message too: %v", err)
	}
}
