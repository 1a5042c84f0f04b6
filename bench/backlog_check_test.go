package bench

import (
	"errors"
	"testing"
)

func TestBacklogCheck(t *testing.T) {
	for name, tt := range map[string]struct {
		order    backlogOrder
		handlers int
		arrivals []uint64
		want     error // for the last arrival
	}{
		"in order":                {oldestFirst, 1, []uint64{1, 2, 3}, nil},
		"swapped":                 {oldestFirst, 1, []uint64{1, 3}, errOutOfOrder},
		"one slow handler":        {oldestFirst, 2, []uint64{2, 3, 4, 1}, nil},
		"more than handlers hold": {oldestFirst, 2, []uint64{2, 4}, errOutOfOrder},
		"repeated":                {anyOrder, 1, []uint64{5, 1, 5}, errDuplicate},
		"unknown":                 {anyOrder, 1, []uint64{10}, errNotSent},
		"keys interleave":         {byKey, 8, []uint64{5, 1, 6, 2}, nil},
		"within a key":            {byKey, 8, []uint64{1, 3, 2}, errOutOfOrder},
		"highest first":           {byPriority, 1, []uint64{3, 6, 9, 2, 5, 8, 1, 4, 7}, nil},
		"within a priority":       {byPriority, 1, []uint64{3, 9}, errOutOfOrder},
		"priorities ignored":      {byPriority, 1, []uint64{1, 2, 3, 4}, errOutOfOrder},
	} {
		check, body := newBacklogCheck(tt.order, adjacentKeys, 9, tt.handlers), make([]byte, stampedBytes)
		for i, sequence := range tt.arrivals {
			var want error
			if i == len(tt.arrivals)-1 {
				want = tt.want
			}
			(&stamp{sequence: sequence}).put(body)
			if err := check.noteMessage(body); !errors.Is(err, want) {
				t.Errorf("%s: message %d: got %v, want %v", name, sequence, err, want)
			}
		}
		body[0]++
		if err := check.noteMessage(body); !errors.Is(err, errTorn) {
			t.Errorf("%s: a changed body: %v", name, err)
		}
	}
}

func TestKeysAreSpreadAsTheirNamesSay(t *testing.T) {
	const messages = 40_000
	keys := countKeys(messages)
	for name, tt := range map[string]struct {
		keyOf                   keySpread
		minUsed, minGap, maxGap int // the gaps are the mean distance between two messages of a key
	}{
		"adjacent":  {adjacentKeys, keys, 1, 1},
		"scattered": {scatteredKeys, keys, keys, keys},
		"random":    {randomKeys, keys * 97 / 100, keys / 2, keys},
	} {
		last := map[int]int{}
		distance := 0
		for n := range messages {
			key := tt.keyOf(n, keys)
			if before, ok := last[key]; ok {
				distance += n - before
			}
			last[key] = n
		}
		if gap := distance / (messages - len(last)); len(last) < tt.minUsed || gap < tt.minGap || gap > tt.maxGap {
			t.Errorf("%s: %d keys, whose messages are %d apart", name, len(last), gap)
		}
	}
}
