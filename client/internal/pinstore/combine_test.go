package pinstore

import (
	"encoding/json"
	"os"
	"reflect"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/lineage"
)

// vectorPin has a letter for each key, with "-" for noKey, and times in minutes.
type vectorPin struct {
	Key, Principal, Former, Offers string
	Blocked, Conflict              bool
	Marks                          marks
	Seen, Accepted                 uint32
	Distrusted                     map[string]uint32
}

func (v vectorPin) decode() (k knownName) {
	k.Pin = Pin{Name: "shop", Key: [32]byte{v.Key[0]}, Principal: v.Principal, Blocked: v.Blocked}
	if v.Key == "-" {
		k.Key = noKey
	}
	k.FirstSeen, k.marks, k.accepted = timeOfMinute(v.Seen), v.Marks, v.Accepted
	for _, letter := range []byte(v.Former) {
		k.former = append(k.former, formerKey{key: [32]byte{letter}})
	}
	for letter, minute := range v.Distrusted {
		k.distrusted = append(k.distrusted, formerKey{[32]byte{letter[0]}, minute})
	}
	return k
}

func vectorOf(k knownName) vectorPin {
	v := vectorPin{
		Key: string(k.Key[:1]), Principal: k.Principal, Blocked: k.Blocked, Conflict: k.conflict, Marks: k.marks,
		Seen: uint32(k.FirstSeen.Unix() / 60), Accepted: k.accepted,
	}
	for _, f := range k.former {
		v.Former += string(f.key[:1])
	}
	for _, key := range k.offers {
		v.Offers += string(key[:1])
	}
	if len(k.distrusted) > 0 {
		v.Distrusted = map[string]uint32{}
	}
	for _, d := range k.distrusted {
		v.Distrusted[string(d.key[:1])] = d.minute
	}
	return v
}

func TestCombineVectors(t *testing.T) {
	var vectors map[string]struct{ File, Host, Want vectorPin }
	text, err := os.ReadFile("testdata/combine.json")
	if err != nil || json.Unmarshal(text, &vectors) != nil || len(vectors) == 0 {
		t.Fatalf("no vectors: %v", err)
	}
	for name, v := range vectors {
		if got := vectorOf(combinePins(v.File.decode(), v.Host.decode())); !reflect.DeepEqual(got, v.Want) {
			t.Errorf("%s: got %+v, want %+v", name, got, v.Want)
		}
	}
}

// carry returns the pins of a client whose credentials have one pin, and the owner of the mailbox "box".
func carry(t *testing.T, host *Store, v vectorPin, owner string) *Store {
	t.Helper()
	all, p := newPinned(), new(Store)
	all.putName(v.decode())
	all.setOwner("box", owner)
	parts := credentials.Files{credentials.Pins: marshalPins(all), credentials.PinNotes: marshalSeen(&all)}
	if err := p.OpenCarried(parts, host); err != nil {
		t.Fatal(err)
	}
	return p
}

func TestHostLearnsNoDecisionFromTheFile(t *testing.T) {
	host, added := &Store{all: newPinned()}, markRecorded|markAdded
	rekeyed := &SenderClaim{Claim: Claim{Name: "shop", Key: [32]byte{'b'}}}
	rekeyed.Lineage.Steps = []lineage.Step{{From: [32]byte{'a'}, To: rekeyed.Key}}
	signed := &SenderClaim{Claim: Claim{Name: "shop", Key: [32]byte{'c'}, Signed: time.Now().Add(time.Hour)}}
	first := &SenderClaim{Claim: Claim{Name: "shop", Key: [32]byte{'a'}}}
	for i, step := range []struct {
		file   vectorPin
		sender *SenderClaim
		trust  string
	}{
		{vectorPin{Key: "-", Blocked: true}, first, ""},
		{vectorPin{Key: "a", Marks: added, Blocked: true}, rekeyed, ""},
		{vectorPin{Key: "a", Marks: added}, rekeyed, TrustPinned},
		{vectorPin{Key: "a", Marks: added}, first, TrustFormer},
		{vectorPin{Key: "a", Marks: added}, signed, ""},
		{vectorPin{Key: "c", Marks: added}, signed, TrustPinned},
		{vectorPin{Key: "c", Marks: added}, rekeyed, ""},
	} {
		if a, err := carry(t, host, step.file, "").JudgeSender(t.Context(), step.sender); a.Trust != step.trust {
			t.Errorf("step %d: got %q, want %q: %v", i, a.Trust, step.trust, err)
		}
	}
}

func TestDifferentOwnersNeedAPerson(t *testing.T) {
	host := &Store{all: newPinned()}
	p := carry(t, host, vectorPin{Key: "a"}, "ann")
	if p.CheckOwner("box", "ann") != nil || p.CheckOwner("box", "bob") == nil {
		t.Fatal("the owner in the file does not count")
	}
	p = carry(t, host, vectorPin{Key: "a"}, "bob")
	if p.CheckOwner("box", "ann") == nil || p.CheckOwner("box", "bob") == nil {
		t.Fatal("one of two owners counts")
	}
	if _, err := p.AcceptKey("box", ""); err != nil || p.CheckOwner("box", "bob") != nil {
		t.Fatalf("the accepted owner is refused: %v", err)
	}
}

func TestCopyFromBeforeAnAcceptanceNeedsConsent(t *testing.T) {
	for _, tt := range []struct {
		copied, consent uint32
		opens           bool
	}{{8000, 0, false}, {9000, 0, true}, {8000, 8000, true}, {8000, 1000, false}} {
		p := carry(t, nil, vectorPin{Key: "b", Accepted: 9000, Distrusted: map[string]uint32{"a": tt.consent}}, "")
		if err := p.JudgeCopy("shop", timeOfMinute(tt.copied)); (err == nil) != tt.opens {
			t.Errorf("%+v: %v", tt, err)
		}
	}
}
