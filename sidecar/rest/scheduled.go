package rest

import (
	"bytes"
	"encoding/hex"
	"errors"
	"net/http"
	"slices"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/sidecar/route"
)

const idDigits = 2 * len(client.MessageID{})

var idType = text(int64(idDigits), func(s string) error {
	if len(s) != idDigits || checkHex(s) != nil {
		return errors.New("must be a message ID of 32 hexadecimal digits")
	}
	return nil
})

var cancelBody = &route.Body{
	Type: &route.Type{Kind: route.Object, Name: "CancelRequest", Fields: fields(
		optional("ids", &route.Type{Kind: route.List, Elem: idType, Min: 1, Max: maxSeqs},
			"The IDs of 1 to 1,000 messages that this service has sent. This needs only the permission to send."),
		optional("seqs", &route.Type{Kind: route.List, Elem: seqText, Min: 1, Max: maxSeqs},
			`The sequence numbers of 1 to 1,000 messages, as strings, such as ["17"]. This service must own or `+
				"manage the mailbox."),
	)},
	MaxBytes: 64 << 10,
	Doc:      `Either the IDs that sends have answered with, or sequence numbers, such as {"seqs":["17"]}.`,
}

var cancelledType = object("Cancelled", "The result of cancelling delayed messages.",
	kind("Cancelled"), mailboxField,
	required("messages", anyInteger, "The number of messages that were deleted."),
	required("missing", anyInteger, "The number of messages that are due, were cancelled before, do not exist, or "+
		"are named by an ID and were sent by another service."),
)

func (s *server) cancelScheduled(w http.ResponseWriter, r *route.Request) (err error) {
	ids, seqs := idsOf(r), seqsOf(r)
	if (len(ids) > 0) == (len(seqs) > 0) {
		return route.BadRequest(`For example, send {"seqs":["17"]}.`, "the request needs either ids or seqs")
	}
	ctx, cancel := s.backend.Request(r.Context())
	defer cancel()
	d := api.Cancelled{Kind: "Cancelled", Mailbox: r.Params.Get("name").Text()}
	if len(ids) > 0 {
		d.Messages, err = s.backend.Client().CancelSent(ctx, d.Mailbox, ids...)
	} else {
		d.Messages, err = s.backend.Client().CancelScheduled(ctx, d.Mailbox, seqs...)
	}
	if err != nil {
		return err
	}
	d.Missing = len(ids) + len(seqs) - d.Messages
	return answer(w, http.StatusOK, d)
}

// idsOf returns the distinct message IDs of a request.
func idsOf(r *route.Request) (ids []client.MessageID) {
	for _, v := range r.JSON.Get("ids").Items() {
		id, _ := hex.DecodeString(v.Text()) // The type has checked it.
		ids = append(ids, client.MessageID(id))
	}
	slices.SortFunc(ids, func(a, b client.MessageID) int { return bytes.Compare(a[:], b[:]) })
	return slices.Compact(ids)
}
