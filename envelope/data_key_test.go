package envelope

import (
	"errors"
	"testing"
)

func TestKeptMessageOpensOnlyInItsPlace(t *testing.T) {
	owner, _ := NewIdentity("shop")
	other, _ := NewIdentity("shop")
	key := NewDataKey()
	wrapped, _ := owner.WrapDataKey(key)
	sealed, _ := key.Seal(nil, [16]byte{1}, "box", []byte("content"))

	if _, err := other.UnwrapDataKey(wrapped); err == nil {
		t.Error("another identity key unwraps the data key")
	}
	for n := range wrapped {
		if _, err := owner.UnwrapDataKey(wrapped[:n]); err == nil {
			t.Errorf("%d bytes unwrap", n)
		}
	}
	key, err := owner.UnwrapDataKey(wrapped)
	if err != nil {
		t.Fatal(err)
	}
	if content, err := key.Open([16]byte{1}, "box", sealed); string(content) != "content" {
		t.Errorf("the content is %q, %v", content, err)
	}
	_, otherToken := key.Open([16]byte{2}, "box", sealed)
	_, otherPlace := key.Open([16]byte{1}, "other", sealed)
	_, otherKey := NewDataKey().Open([16]byte{1}, "box", sealed)
	_, short := key.Open([16]byte{1}, "box", sealed[:5])
	for i, err := range []error{otherToken, otherPlace, otherKey, short} {
		if !errors.Is(err, ErrBadSeal) {
			t.Errorf("case %d ends with %v", i, err)
		}
	}
}
