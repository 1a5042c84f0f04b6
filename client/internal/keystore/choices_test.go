package keystore

import (
	"math"
	"strings"
	"testing"
	"time"
)

func TestNoteFitsBesideEveryName(t *testing.T) {
	on := Choice{1, maxChoiceTime}
	longest := Choices{2, math.MaxUint32, NotedPolicies, on, on, Choice{576000, maxChoiceTime}, 576000}
	for _, length := range []int{1, maxNotedName, maxNotedName + 1, 255} {
		name := strings.Repeat("a", length)
		ring, err := ParseRing((&Ring{Name: name, Choices: longest}).Marshal())
		if err != nil || ring.Choices != longest || !ring.IsFor(name) || ring.IsFor(name[1:]+"b") {
			t.Errorf("a name of %d bytes: %+v, %v", length, ring, err)
		}
	}
}

func TestMalformedNotesAreRefused(t *testing.T) {
	for _, note := range []string{"1,0", "3,0,0,0,0,0,0,0,0,0", "1,0,0,0,-1,0,0,0,0,0", "1,0,0,0,0,0,0,0,0,576001"} {
		if _, _, err := parseNameField("box" + noteMark + note); err == nil {
			t.Errorf("%q is accepted", note)
		}
	}
}

func TestLaterChoiceWinsDespiteAWrongClock(t *testing.T) {
	first := Choices{Place: 2, Receipts: Choice{}.Next(1, time.Now().Add(time.Hour))}
	second := Choices{Place: 1, Receipts: first.Receipts.Next(0, time.Now())}
	if a, b := first.With(second), second.With(first); !a.Receipts.IsOff() || b != second || a.Place != first.Place {
		t.Errorf("%+v and %+v", a, b)
	}
}
