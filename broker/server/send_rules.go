package server

import (
	"errors"

	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// headerFeatures are the capabilities that the header of a message may need.
const headerFeatures = wire.CapDelay | wire.CapPriority | wire.CapOrderingKey | wire.CapReceipts

// rulesOf returns the rules that a clear header asks for, or nil for an ordinary message or a piece. Sends, fan-outs
// and imports all use it. The error is a refusal of this message alone. The caller adds the request for a receipt,
// because that depends on who stores the message.
func (g *mailGroup) rulesOf(h *wire.ClearHeader) (*storage.Rules, error) {
	var rules storage.Rules
	rules.Key, rules.Ordered = h.OrderingKey()
	if rules.Ordered && h.Needs()&wire.CapPriority != 0 {
		return nil, refusal(wire.CodeBadRequest, "a message cannot have both an ordering key and a priority")
	}
	switch h.EffectivePriority() {
	case wire.PriorityNormal:
	case wire.PriorityLow:
		rules.Priority = storage.PriorityLow
	case wire.PriorityHigh:
		rules.Priority = storage.PriorityHigh
	case wire.PriorityUrgent:
		rules.Priority = storage.PriorityUrgent
	default:
		return nil, refusal(wire.CodeBadRequest, "a message has an unknown priority")
	}
	if rules == (storage.Rules{}) && h.Needs()&(wire.CapPriority|wire.CapReceipts) == 0 {
		return nil, nil
	}
	if l, ok := h.Link(); ok && l.Piece || rules == (storage.Rules{}) {
		return nil, nil
	}
	return new(rules), nil
}

// itemCode returns the code of a refusal, for the reply to a send, which has no text for each item.
func itemCode(err error) wire.Code {
	if err == nil {
		return wire.CodeOK
	}
	if refused, ok := errors.AsType[*requestError](err); ok {
		return refused.code
	}
	return wire.CodeBadRequest
}
