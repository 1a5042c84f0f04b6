package ca

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/org"
)

// The signed dates alone limit a key to its stored messages, whichever statements a node shows.
func TestEarlierKeysCoverOnlyStoredMessages(t *testing.T) {
	o := orPanic(CreateOrganisation(t.TempDir()))
	present, first, second := newIdentityKey(), newIdentityKey(), newIdentityKey()
	name := orPanic(o.SignName("shop", present, 0))
	all := []*org.Statement{name}
	for _, key := range [][32]byte{first, second, present} {
		all = append(all, orPanic(o.SignEarlier(EarlierKey{"shop", key, time.Now().Add(time.Hour)})))
	}
	now := time.Now()
	for i, key := range [][32]byte{first, second} {
		for _, shown := range [][]*org.Statement{all, all[1+i : 2+i]} {
			if v := org.Judge(shown, "shop", [][32]byte{key}, now); v.Signed != nil || !v.Until.Equal(all[1+i].Until) {
				t.Errorf("with %d statements, key %d has the verdict %+v", len(shown), i, v)
			}
		}
	}
	if v := org.Judge(all, "shop", [][32]byte{present}, now); v.Signed != name || !all[3].Issued.Before(name.Issued) {
		t.Errorf("the present key is displaced: %+v", v)
	}
	if valid, _, err := o.Renew(OpenRegister(o.dir)); len(valid) != 1 || valid[0].Key != present || err != nil {
		t.Errorf("the register has %v, %v", valid, err)
	}
	revoked := orPanic(OpenRegister(o.dir).FindReplacedUnder(now.Add(-time.Hour), "shop", o))
	if len(revoked.IdentityKeys) > 0 {
		t.Errorf("an earlier block revokes %d keys", len(revoked.IdentityKeys))
	}
	again := orPanic(o.SignEarlier(EarlierKey{"shop", first, all[1].Until}))
	if len(orPanic(o.ListConfirmedKeys())) != 2 || !again.Issued.Equal(all[1].Issued) {
		t.Error("the history does not have each confirmed key once")
	}
}
