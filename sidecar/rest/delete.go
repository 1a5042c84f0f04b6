package rest

import (
	"net/http"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/sidecar/route"
)

var deleteMessagesBody = &route.Body{
	Type: &route.Type{Kind: route.Object, Name: "DeleteMessagesRequest", Fields: fields(
		required("seqs", &route.Type{Kind: route.List, Elem: seqText, Min: 1, Max: maxSeqs},
			`The sequence numbers of 1 to 1,000 messages, as strings, such as ["17"].`),
		optional("leased", route.Bool, "With true, messages that a receiver holds are deleted too. Their handlers "+
			"are not stopped."),
	)},
	MaxBytes: 32 << 10,
	Doc:      `Up to 1,000 sequence numbers, such as {"seqs":["17"]}.`,
}

var messagesDeletedType = object("MessagesDeleted", "The result of deleting chosen messages.",
	kind("MessagesDeleted"), mailboxField,
	required("messages", anyInteger, "The number of deleted messages. Those that were already gone do not count."),
	required("leased", &route.Type{Kind: route.List, Elem: anyString},
		"The sequence numbers of the messages that stay, because a receiver holds them."),
)

func (s *server) deleteMessages(w http.ResponseWriter, r *route.Request) error {
	ctx, cancel := s.backend.Request(r.Context())
	defer cancel()
	mailbox := r.Params.Get("name").Text()
	o := client.DeleteOptions{Leased: r.JSON.Get("leased").Bool()}
	deleted, err := s.backend.Client().DeleteMessages(ctx, mailbox, seqsOf(r), o)
	if err != nil {
		return err
	}
	return answer(w, http.StatusOK, api.MessagesDeletedOf(mailbox, deleted))
}
