package rest

import (
	"net/http"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/sidecar/route"
)

func (s *server) ack(w http.ResponseWriter, r *route.Request) error {
	handles := handlesOf(r)
	return answerSettled(w, handles, s.backend.Ack(r.Context(), handles...))
}

func (s *server) extend(w http.ResponseWriter, r *route.Request) error {
	handles := handlesOf(r)
	return answerSettled(w, handles, s.backend.Extend(r.Context(), r.JSON.Get("lease").Duration(), handles...))
}

func (s *server) nack(w http.ResponseWriter, r *route.Request) error {
	delay, reason := r.JSON.Get("delay").Duration(), r.JSON.Get("reason").Text()
	fail, final, release := r.JSON.Get("fail").Bool(), r.JSON.Get("final").Bool(), r.JSON.Get("release").Bool()
	var opts []client.NackOption
	switch {
	case release && (delay > 0 || fail || final || reason != ""):
		return route.BadRequest("A released message is returned as if it had not been delivered. Omit release, or "+
			"the other fields.", "release cannot be combined with delay, fail, final or reason")
	case final && delay > 0:
		return route.BadRequest("A dead letter is not delivered again. Omit one of the fields.",
			"final cannot be combined with delay")
	case release:
		opts = append(opts, client.Release())
	case final:
		opts = append(opts, client.Final())
	case fail:
		opts = append(opts, client.Fail(0))
	}
	if delay > 0 || fail && r.JSON.Get("delay") != nil {
		opts = append(opts, client.Delay(delay))
	}
	handles := handlesOf(r)
	return answerSettled(w, handles, s.backend.Nack(r.Context(), handles, reason, opts...))
}

func handlesOf(r *route.Request) []string {
	items := r.JSON.Get("handles").Items()
	handles := make([]string, len(items))
	for i := range items {
		handles[i] = items[i].Text()
	}
	return handles
}

// ackList is [api.AckList] with the problem of each failed item.
type ackList struct {
	Kind   string    `json:"kind"`
	Failed int       `json:"failed"`
	Items  []ackItem `json:"items"`
}

type ackItem struct {
	api.AckItem
	Error *route.Problem `json:"error,omitempty"`
}

func answerSettled(w http.ResponseWriter, handles []string, errs []error) error {
	d := ackList{Kind: "AckList", Items: make([]ackItem, len(handles))}
	var t tally
	for i, err := range errs {
		item := &d.Items[i]
		if item.Handle, item.OK = handles[i], err == nil; err != nil {
			item.Error = t.add(explain(err))
			item.Code = item.Error.Code
		}
	}
	d.Failed = t.failed
	return t.answer(w, len(handles), &d)
}
