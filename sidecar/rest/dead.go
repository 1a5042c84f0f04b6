package rest

import (
	"net/http"
	"slices"

	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/sidecar/route"
)

// maxSeqs limits the sequence numbers of one request.
const maxSeqs = 1000

var deadLettersBody = &route.Body{
	Type: &route.Type{Kind: route.Object, Name: "DeadLettersRequest", Fields: fields(
		required("seqs", &route.Type{Kind: route.List, Elem: seqText, Min: 1, Max: maxSeqs},
			`The sequence numbers of 1 to 1,000 dead letters, as strings, such as ["17"].`),
	)},
	MaxBytes: 32 << 10,
	Doc:      `Up to 1,000 sequence numbers, such as {"seqs":["17"]}.`,
}

var deadMovedType = object("DeadMoved", "The result of requeuing or discarding dead letters.",
	kind("DeadMoved"), mailboxField,
	required("messages", anyInteger, "The number of dead letters that were requeued or deleted."),
	required("missing", anyInteger, "The number of sequence numbers that are not those of dead letters."),
	required("dry_run", route.Bool, "It is always false."),
	optional("expired", anyInteger, "The number of requeued messages that are so old that only receivers with "+
		"expired=true get them."),
)

func (s *server) requeueDead(w http.ResponseWriter, r *route.Request) error {
	ctx, cancel := s.backend.Request(r.Context())
	defer cancel()
	mailbox, seqs := r.Params.Get("name").Text(), seqsOf(r)
	requeued, err := s.backend.Client().Requeue(ctx, mailbox, seqs...)
	if err != nil {
		return err
	}
	return answer(w, http.StatusOK, api.DeadMoved{
		Kind: "DeadMoved", Mailbox: mailbox, Messages: requeued.Messages, Missing: len(seqs) - requeued.Messages,
		Expired: requeued.Expired,
	})
}

func (s *server) discardDead(w http.ResponseWriter, r *route.Request) error {
	ctx, cancel := s.backend.Request(r.Context())
	defer cancel()
	mailbox, seqs := r.Params.Get("name").Text(), seqsOf(r)
	discarded, err := s.backend.Client().DiscardDead(ctx, mailbox, seqs...)
	if err != nil {
		return err
	}
	return answer(w, http.StatusOK, api.DeadMoved{
		Kind: "DeadMoved", Mailbox: mailbox, Messages: discarded, Missing: len(seqs) - discarded,
	})
}

// seqsOf returns the distinct sequence numbers of a request.
func seqsOf(r *route.Request) (seqs []uint64) {
	for _, v := range r.JSON.Get("seqs").Items() {
		seqs = append(seqs, uint64(v.Int()))
	}
	slices.Sort(seqs)
	return slices.Compact(seqs)
}
