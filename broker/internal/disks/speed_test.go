package disks

import (
	"fmt"
	"testing"
	"time"
)

func TestOnlyADiskThatStaysFarSlowerIsSlow(t *testing.T) {
	for name, test := range map[string]struct {
		own    []uint32 // the milliseconds of a write, in one second after the other
		others []time.Duration
		wait   time.Duration
		slow   bool
	}{
		"far slower":            {own: []uint32{400}, others: []time.Duration{15, 15}, slow: true},
		"in most seconds":       {own: []uint32{400, 400, 400, 2}, others: []time.Duration{2, 2}, slow: true},
		"two of five":           {own: []uint32{400}, others: []time.Duration{400, 2, 2, 2}, slow: true},
		"one earlier version":   {own: []uint32{400}, others: []time.Duration{0, 2}, slow: true},
		"only earlier versions": {own: []uint32{400}, others: []time.Duration{0, 0}},
		"now and then":          {own: []uint32{4000, 4000, 2, 2}, others: []time.Duration{2, 2}},
		"fast enough":           {own: []uint32{30}, others: []time.Duration{1, 1}},
		"all slow":              {own: []uint32{400}, others: []time.Duration{100, 300}},
		"a slow majority":       {own: []uint32{400}, others: []time.Duration{400, 2}},
		"alone":                 {own: []uint32{400}},
		"short of processors":   {own: []uint32{400}, others: []time.Duration{2, 2}, wait: 150},
	} {
		reports := map[string]Report{}
		for i, millis := range test.others {
			reports[fmt.Sprint(i)] = Report{WriteTime: millis * time.Millisecond}
		}
		var s Speed
		for second := range 120 {
			s.writeMillis.Store(test.own[second%len(test.own)])
			s.updateScore(reports, func() time.Duration { return test.wait * time.Millisecond })
			if slow := s.slow.Load(); slow != test.slow && (slow || second > 45) {
				t.Fatalf("%s: after %d seconds, slow is %v", name, second, slow)
			}
		}
	}
}
