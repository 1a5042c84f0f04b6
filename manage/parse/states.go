package parse

import (
	"slices"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/fail"
)

// StateNames lists the values of --state, for help texts.
const StateNames = "ready, leased, delayed, waiting, dead, retained"

// States reads the values of --state.
func States(names []string) (states []client.MessageState, err error) {
	known := []client.MessageState{
		client.StateReady, client.StateLeased, client.StateDelayed, client.StateWaiting, client.StateDead,
		client.StateRetained,
	}
	for _, name := range names {
		if !slices.Contains(known, client.MessageState(name)) {
			return nil, fail.Usage("--state %q: the states are %s", name, StateNames)
		}
		states = append(states, client.MessageState(name))
	}
	return states, nil
}
