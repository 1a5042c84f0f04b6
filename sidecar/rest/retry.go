package rest

import (
	"net/http"

	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/sidecar/route"
)

var retryBody = &route.Body{
	Type: &route.Type{Kind: route.Object, Name: "RetryRequest", Fields: fields(
		optional("seqs", &route.Type{Kind: route.List, Elem: seqText, Min: 1, Max: maxSeqs},
			`The sequence numbers of 1 to 1,000 messages, as strings, such as ["17"].`),
		optional("all", route.Bool, "With true, all messages that wait for a retry are selected."),
	)},
	MaxBytes: 32 << 10,
	Doc:      `Either some sequence numbers, such as {"seqs":["17"]}, or {"all":true}.`,
}

var retriedType = object("Retried", "The result of ending the delays of retries.",
	kind("Retried"), mailboxField,
	required("messages", anyInteger, "The number of messages that are ready now."),
	required("missing", anyInteger, "The number of sequence numbers whose messages do not wait for a retry."),
)

func (s *server) retryNow(w http.ResponseWriter, r *route.Request) error {
	seqs := seqsOf(r)
	if r.JSON.Get("all").Bool() == (len(seqs) > 0) {
		return route.BadRequest(`For example, send {"all":true}.`, "the request needs either seqs or all")
	}
	ctx, cancel := s.backend.Request(r.Context())
	defer cancel()
	d, err := ops.RetryNow(ctx, s.backend.Client(), r.Params.Get("name").Text(), seqs)
	if err != nil {
		return err
	}
	return answer(w, http.StatusOK, d)
}
