package main

import (
	"io"
	"testing"
	"time"
)

func TestOnlyExplainedFailuresCount(t *testing.T) {
	failing := func(failures map[int]string) runner {
		return func(seed int) (result, error) { return result{failures[seed], time.Second}, nil }
	}
	f := fault{symptom: "lost"}
	planted := failing(map[int]string{1: "no progress", 2: "lost 2", 3: "lost 3\nand its history"})
	control := failing(map[int]string{2: "lost anyway"})

	o, err := search(f, planted, control, time.Minute, io.Discard)
	if err != nil || o.finding != "lost 3" || o.seeds != 4 || o.cpu != 4*time.Second {
		t.Errorf("the search ended with %+v, %v; want seed 3", o, err)
	}
	o, err = search(f, planted, control, 3*time.Second, io.Discard)
	if err != nil || o.finding != "" || o.seeds != 3 {
		t.Errorf("the search ended with %+v, %v; want a miss after 3 seeds", o, err)
	}
}
