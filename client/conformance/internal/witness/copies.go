package witness

import "slices"

// Publication is what the subject has reported about a publish.
type Publication struct {
	Body       []byte
	Code       string   // of the error, if the call has failed
	Recipients []string // if it has not
}

// nothingSent has the codes with which a publish without recipients promises that it has left no copy.
var nothingSent = []string{"too_large", "not_found", "key_changed"}

// JudgeCopies judges the number of copies that a publish has left in a subscriber's mailbox. No other mailbox of the
// topic may be able to fail the call with one of those codes. isListed says that no listing has hidden the subscriber.
func (w *Witness) JudgeCopies(p Publication, mailbox string, copies int, isListed bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.require(Copies, copies <= 1, "one publish has stored %d copies in %s", copies, mailbox)
	if p.Code != "" {
		w.require(Copies, copies == 0 || !slices.Contains(nothingSent, p.Code),
			"a publish has failed with %s, but %s has the message", p.Code, mailbox)
		return
	}
	isRecipient := slices.Contains(p.Recipients, mailbox)
	w.require(Copies, copies > 0 || !isRecipient && !isListed, "a publish has succeeded, but %s has no copy", mailbox)
	w.require(Copies, copies == 0 || isRecipient, "a publish has not reported its copy in %s", mailbox)
}
