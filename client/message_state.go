package client

import (
	"slices"

	"github.com/sealmq/sealmq/client/internal/errs"
)

// MessageState is the state of a message in its mailbox. Later versions may add states.
type MessageState string

// The states of a message.
const (
	StateReady    MessageState = "ready"    // it can be delivered
	StateLeased   MessageState = "leased"   // a receiver has it
	StateDelayed  MessageState = "delayed"  // it is not due yet, or waits for a retry
	StateDead     MessageState = "dead"     // it is in the dead-letter queue
	StateWaiting  MessageState = "waiting"  // it waits behind an earlier message with the same ordering key
	StateRetained MessageState = "retained" // it was acknowledged, and the mailbox keeps it
)

// messageStates has the states in the order of their numbers in the protocol, which start at 1.
var messageStates = []MessageState{StateReady, StateLeased, StateDelayed, StateDead, StateWaiting, StateRetained}

// stateSet returns states as the protocol encodes them: bit 1<<n stands for the state with the number n.
func stateSet(states []MessageState) (set uint32, err error) {
	for _, state := range states {
		i := slices.Index(messageStates, state)
		if i < 0 {
			return 0, errs.New(CodeBadRequest, nil, "%.32q is not a message state; the states are %v", state,
				messageStates)
		}
		set |= 1 << (i + 1)
	}
	return set, nil
}
