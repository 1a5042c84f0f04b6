package topics

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/test/sim/world"
)

// The rules. The documentation of [client.Client.Publish] promises them.
const (
	ruleReaches  = "a subscriber gets every message that is published after it has subscribed"
	ruleOnce     = "a publish stores at most one copy in a mailbox"
	ruleReported = "a stored copy is reported as stored or unknown"
	ruleNothing  = "too_large, not_found and key_changed without recipients mean that nothing was stored"
	ruleOwner    = "no copy goes to an owner that the topic refuses"
	ruleEnds     = "a publish ends soon after the faults"
)

var (
	copyRequired = declare("copy found that a subscriber had to get")
	copyPassedOn = declare("copy found with the next owner of a name")
	copyEarly    = declare("copy stored before any listing could arrive")
	copyOrphaned = declare("copy stored by a publish that ended without recipients")
	copyShared   = declare("copy stored with a shared body")
	strangerLeft = declare("stranger skipped")
	nothingSent  = declare("publish refused with the promise that nothing was sent")
)

// history is all that has happened in a schedule.
type history struct {
	mailboxes    []*mailbox
	publications []*publication
	silences     []period // in which no node's answer reached the publisher
}

type period struct{ from, until time.Time }

// A mailbox lasts from its creation to its deletion. Several have the same name, one after another.
type mailbox struct {
	name, owner         string
	created             time.Time
	readFrom, readUntil time.Time
	copies              map[string]int // by body
	isWithdrawn         bool           // its title was withdrawn at some time
	isCrowded           bool           // its topic had too many mailboxes at some time
}

func (b *mailbox) String() string { return b.name + " of " + b.owner }

// A publication is one call of Publish.
type publication struct {
	topic, body  string
	isRefused    bool // no mailbox had room for it before its owner had lost the title
	began, ended time.Time
	result       client.Published
	err          error
}

func (p *publication) String() string {
	text := fmt.Sprintf("%s to %s, which took %v:", p.body, p.topic, p.ended.Sub(p.began))
	for i, r := range slices.Concat(p.result.Recipients, p.result.Skipped) {
		if text += " " + r.Mailbox; i >= len(p.result.Recipients) {
			text += " skipped"
		}
		text += " (" + describe(r.Err) + ")"
	}
	return text + " " + describe(p.err)
}

func describe(err error) string {
	if e, ok := errors.AsType[*client.Error](err); ok {
		return fmt.Sprint(e.Code, ", ", e.Outcome)
	} else if err != nil {
		return err.Error()
	}
	return "ok"
}

func isUnknown(err error) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && e.Outcome == client.Unknown
}

// promisesNothingSent reports whether the call has failed in one of the ways that leave no copy.
func (p *publication) promisesNothingSent() bool {
	return len(p.result.Recipients) == 0 && (errors.Is(p.err, client.CodeTooLarge) ||
		errors.Is(p.err, client.CodeNotFound) || errors.Is(p.err, client.CodeKeyChanged))
}

func findResult(results []client.FanoutResult, b *mailbox) (client.FanoutResult, bool) {
	if i := slices.IndexFunc(results, func(r client.FanoutResult) bool { return r.Mailbox == b.name }); i >= 0 {
		return results[i], true
	}
	return client.FanoutResult{}, false
}

// A verdict collects the first violation of each rule.
type verdict struct {
	violations map[string]error
	count      func(world.Event)
}

func (v *verdict) require(rule string, holds bool, p *publication, b *mailbox) {
	if holds || v.violations[rule] != nil {
		return
	}
	v.violations[rule] = fmt.Errorf("%s, but: %v", rule, p)
	if b != nil {
		v.violations[rule] = fmt.Errorf("%w; %v has %d copies", v.violations[rule], b, b.copies[p.body])
	}
}

func (v *verdict) countIf(happened bool, e world.Event) {
	if happened {
		v.count(e)
	}
}

// judge returns the first violation of each rule, and counts the situations in which the rules had something to decide.
func (h *history) judge(count func(world.Event)) (all error) {
	v := &verdict{map[string]error{}, count}
	for _, p := range h.publications {
		v.require(ruleEnds, p.ended.Sub(p.began) < callWithin, p, nil)
		v.countIf(p.promisesNothingSent(), nothingSent)
		for _, b := range h.mailboxes {
			if !strings.HasPrefix(b.name, strings.TrimSuffix(p.topic, "*")) {
				continue
			}
			if b.created.Before(p.began) && p.ended.Before(b.readFrom) {
				v.judgeSubscriber(p, b)
			}
			if b.copies[p.body] > 0 {
				v.judgeCopy(p, b)
				v.countIf(slices.ContainsFunc(h.silences, func(s period) bool {
					return s.from.Before(p.began) && b.readUntil.Before(s.until)
				}), copyEarly)
			}
		}
	}
	for _, rule := range slices.Sorted(maps.Keys(v.violations)) {
		all = errors.Join(all, v.violations[rule])
	}
	return all
}

// judgeSubscriber judges the result for a mailbox that has existed during the whole call.
func (v *verdict) judgeSubscriber(p *publication, b *mailbox) {
	r, isRecipient := findResult(p.result.Recipients, b)
	if b.owner == stranger {
		_, isSkipped := findResult(p.result.Skipped, b)
		v.countIf(isSkipped, strangerLeft)
	} else {
		v.require(ruleReaches, isRecipient || p.err != nil && (b.isWithdrawn || b.isCrowded), p, b)
	}
	if isRecipient && (r.Err == nil || p.err == nil) {
		v.require(ruleReaches, b.copies[p.body] > 0, p, b)
		v.count(copyRequired)
		v.countIf(b.owner == owners[1], copyPassedOn)
		v.countIf(r.Shared, copyShared)
	}
}

// judgeCopy judges a message that a mailbox has stored.
func (v *verdict) judgeCopy(p *publication, b *mailbox) {
	v.require(ruleOnce, b.copies[p.body] == 1, p, b)
	v.require(ruleOwner, !p.isRefused && b.owner != stranger, p, b)
	v.require(ruleNothing, !p.promisesNothingSent(), p, b)
	if len(p.result.Recipients) == 0 {
		v.require(ruleReported, isUnknown(p.err), p, b)
		v.count(copyOrphaned)
		return
	}
	r, found := findResult(slices.Concat(p.result.Recipients, p.result.Skipped), b)
	v.require(ruleReported, found && (r.Err == nil || isUnknown(r.Err)), p, b)
}
