package mailboxkeys

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// vector is a case of testdata/decisions.json, which the Node.js client runs too. Times and durations are in days. Key
// N is for the week that ends on day 7N, and -N is another key for that week.
type vector struct {
	Clocks []days // local, cluster and confirmed; a missing one equals the one before it
	Record *struct {
		Version       uint64
		Signed, Lasts days
		Epochs        []int
	}
	Ring, ClusterRing [][3]int // the key, the version that published it, and the day of its replacement
	Noted             map[string]uint64
	TTL, Life         days // as signed, and as the keyring notes it
	Extends, Consent  bool
	Drained           []uint32
	Settings          [][2]uint64
	Want              string
}

type days float64

func (d days) duration() time.Duration { return time.Duration(float64(d) * float64(day)) }
func (d days) date() time.Time         { return time.Unix(0, 0).Add(20_000*day + d.duration()).UTC() }
func dayOf(t time.Time) float64        { return t.Sub(days(0).date()).Hours() / 24 }

var vectorKeys sync.Map

func vectorKey(n int) *envelope.EpochKey {
	week := max(n, -n)
	made := surely(envelope.GenerateEpochKey(uint32(week), days(7*week-7).date(), days(7*week).date()))
	key, _ := vectorKeys.LoadOrStore(n, made)
	return key.(*envelope.EpochKey)
}

func (v *vector) buildRing(keys [][3]int) *keystore.Ring {
	const minutesPerDay = 24 * 60
	choice := func(name string, unit uint64) keystore.Choice {
		if value, ok := v.Noted[name]; ok {
			return keystore.Choice{Value: value * unit, At: 1}
		}
		return keystore.Choice{}
	}
	ring := &keystore.Ring{Life: v.Life.duration(), Seen: days(0).date(), Choices: keystore.Choices{
		Place: uint8(v.Noted["place"]), Extension: choice("keysLast", 1), Receipts: choice("receipts", 1),
		TTL: choice("ttl", minutesPerDay), LongestTTL: v.Noted["longestTtl"] * minutesPerDay,
	}}
	for _, k := range keys {
		key := keystore.Key{EpochKey: vectorKey(k[0]), Published: uint64(k[1])}
		if k[2] != 0 {
			key.Replaced = days(k[2]).date()
		}
		ring.Keys = append(ring.Keys, key)
	}
	return ring
}

func (v *vector) buildView(t *testing.T) *View {
	known := &View{TTL: max(v.TTL.duration(), envelope.UsualLife), SignedTTL: v.TTL.duration(), Extends: v.Extends}
	if v.Consent {
		known.Consent = ConsentCurrent
	}
	if last := len(v.Clocks) - 1; last >= 0 {
		known.Clocks = Clocks{v.Clocks[0].date(), v.Clocks[min(1, last)].date(), v.Clocks[last].date()}
	}
	if v.Record == nil {
		return known
	}
	record := &envelope.KeyRecord{
		MailboxID: [16]byte{1}, Name: "box", Version: v.Record.Version, Policy: envelope.PolicySealed,
		NotAfter: v.Record.Signed.date().Add(RecordLength), Previous: [32]byte{byte(v.Record.Version - 1)},
	}
	for _, n := range v.Record.Epochs {
		record.Epochs = append(record.Epochs, vectorKey(n).Public())
	}
	owner := surely(envelope.NewIdentity("ann"))
	surely(record.Sign(owner))
	succeeds(t, record.Verify(record.NotAfter, "box"))
	if v.Record.Lasts > 0 {
		succeeds(t, record.Extend(surely(owner.ExtendRecord(record, v.Record.Lasts.duration()))))
	}
	known.Record, known.Version = record, record.Version
	return known
}

var decisions = map[string]func(*vector, *View, *keystore.Ring) string{
	"rotation": func(_ *vector, known *View, ring *keystore.Ring) string {
		plan := known.planKeys(ring)
		if plan.waits {
			return "waits"
		} else if !plan.due {
			return "not due"
		}
		var keys []string
		for _, e := range plan.epochs {
			keys = append(keys, fmt.Sprint("key ", e.Number))
		}
		for _, span := range plan.missing {
			keys = append(keys, fmt.Sprint("new ", dayOf(span.from)))
		}
		return fmt.Sprintf("dated %v: %s", dayOf(plan.date), strings.Join(keys, ", "))
	},
	"visit": func(_ *vector, known *View, _ *keystore.Ring) string { return fmt.Sprint(known.isDue()) },
	"destruction": func(v *vector, known *View, ring *keystore.Ring) string {
		if next := planTidyRing(ring, known, v.Drained); next != nil {
			ring = next
		}
		left := make([]string, len(ring.Keys))
		for i, key := range ring.Keys {
			left[i] = fmt.Sprint(key.Number())
			if !key.Replaced.IsZero() {
				left[i] += fmt.Sprint(" since ", dayOf(key.Replaced))
			}
		}
		return strings.Join(left, ", ")
	},
	"signing": func(_ *vector, known *View, ring *keystore.Ring) string {
		var signed []string
		may := allowedBy(ring.Choices, known)
		if may.ttl > 0 {
			signed = append(signed, fmt.Sprintf("ttl %d", may.ttl/day))
		}
		if may.extension {
			signed = append(signed, fmt.Sprint("keys-last ", may.keysLast.Value))
		}
		if may.receipts {
			signed = append(signed, "receipts")
		}
		return strings.Join(signed, ", ")
	},
	"upload": func(v *vector, known *View, ring *keystore.Ring) string {
		if follows, withheld := placeKeys(known, ring, v.buildRing(v.ClusterRing)); follows {
			return fmt.Sprint("above ", withheld)
		}
		return "nothing"
	},
	"defaultYear": func(v *vector, _ *View, _ *keystore.Ring) string {
		var settings []setting
		for _, s := range v.Settings {
			settings = append(settings, setting{Setting: wire.Setting(s[0]), Value: s[1]})
		}
		return fmt.Sprint(wantsYearByDefault(settings))
	},
}

func TestDecisionsFollowTheSharedVectors(t *testing.T) {
	var all map[string]map[string]*vector
	file := json.NewDecoder(bytes.NewReader(surely(os.ReadFile("testdata/decisions.json"))))
	file.DisallowUnknownFields()
	succeeds(t, file.Decode(&all))
	for decision, cases := range all {
		for name, v := range cases {
			if got := decisions[decision](v, v.buildView(t), v.buildRing(v.Ring)); got != v.Want {
				t.Errorf("%s, %s: got %q, want %q", decision, name, got, v.Want)
			}
		}
	}
}
