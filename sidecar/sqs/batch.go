package sqs

import (
	"cmp"
	"slices"
	"strings"
)

const (
	maxBatchEntries = 10
	maxEntryID      = 80
)

// batchEntry is embedded in the entries of batch requests and of their results.
type batchEntry struct {
	ID string `json:"Id"`
}

func (e batchEntry) entry() batchEntry { return e }

type hasEntry interface{ entry() batchEntry }

// batchInput is the input of every action on a batch.
type batchInput[E hasEntry] struct {
	QueueURL string `json:"QueueUrl"`
	Entries  []E
}

// check returns the errors that fail a batch as a whole, before any entry has an effect.
func (in *batchInput[E]) check() error {
	switch n := len(in.Entries); {
	case n == 0:
		return errEmptyBatchRequest.errorf("the batch must have at least one entry")
	case n > maxBatchEntries:
		return errTooManyEntriesInBatchRequest.errorf("the batch has %d entries, but the maximum is %d", n,
			maxBatchEntries)
	}
	for i, e := range in.Entries {
		id := e.entry().ID
		if id == "" || len(id) > maxEntryID || strings.ContainsFunc(id, notInShortName) {
			return errInvalidBatchEntryID.errorf("the Id of an entry must have 1 to %d letters, digits, '-' and '_'",
				maxEntryID)
		}
		if slices.ContainsFunc(in.Entries[:i], func(other E) bool { return other.entry().ID == id }) {
			return errBatchEntryIdsNotDistinct.errorf("several entries have the Id %s", shown(id))
		}
	}
	return nil
}

// batchOutput is the output of every action on a batch.
type batchOutput[R any] struct {
	Successful []R
	Failed     []failedEntry
}

// editFailures replaces the message of each failed entry.
func (out *batchOutput[R]) editFailures(edit func(string) string) {
	for i := range out.Failed {
		out.Failed[i].Message = edit(out.Failed[i].Message)
	}
}

type failedEntry struct {
	batchEntry
	Code        string
	Message     string
	SenderFault bool
}

// idempotence says whether an action can be repeated without harm after an unknown outcome.
type idempotence bool

const (
	idempotent    idempotence = true
	notIdempotent idempotence = false
)

// batchResults returns the output of a batch from the error of each entry. success returns the result of an entry that
// has none.
func batchResults[E hasEntry, R any](entries []E, errs []error, action idempotence, success func(i int) R,
) (*batchOutput[R], error) {
	out := &batchOutput[R]{Successful: make([]R, 0, len(entries)), Failed: []failedEntry{}}
	var failures []*apiError
	for i, err := range errs {
		if err == nil {
			out.Successful = append(out.Successful, success(i))
			continue
		}
		e := asAPIError(err)
		failures = append(failures, e)
		out.Failed = append(out.Failed, failedEntry{entries[i].entry(), e.kind.code, e.message, e.senderFault()})
	}
	if len(out.Successful) == 0 {
		if whole := chooseBatchError(failures, action); whole != nil {
			return nil, whole
		}
	}
	return out, nil
}

// chooseBatchError returns the error of a batch in which every entry has failed, or nil if the caller needs the error
// of each. A missing or forbidden queue fails the whole batch, as at Amazon. So do errors that may pass, because SDKs
// retry only a request that has failed as a whole.
func chooseBatchError(failures []*apiError, action idempotence) *apiError {
	var unknown, ofQueue, passing *apiError
	lasting := false
	for _, e := range failures {
		switch e.kind {
		case errInternalFailure:
			unknown = e
		case errQueueDoesNotExist, errAccessDenied:
			ofQueue = e
		case errRequestThrottled, errServiceUnavailable:
			passing = e
		case errPredecessorFailed: // Another entry has the cause.
		default:
			lasting = true
		}
	}
	switch {
	case unknown == nil && ofQueue != nil:
		return ofQueue
	case lasting, ofQueue != nil, unknown != nil && action == notIdempotent:
		return nil
	}
	return cmp.Or(unknown, passing) // The other errors would promise that the request had no effect.
}
