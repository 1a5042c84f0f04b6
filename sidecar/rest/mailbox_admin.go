package rest

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/sidecar/route"
)

const maxMailboxes = 1000

var listParams = fields(
	optional("pattern", mailboxOrPattern.Type, "List only the names that match this pattern, such as team.%3E."),
	optional("after", nameType, "Start after this name. To get the next page, pass the value of `next`."),
	optional("max", integer(1, maxMailboxes), "The maximum number of mailboxes. The default is 100."),
)

var mailboxListType = object("MailboxList", "One page of the mailboxes that this service may see.",
	kind("MailboxList"),
	items(object("MailboxItem", "A mailbox with its message counts.", append(pickFields(mailboxType,
		"name", "id", "owner", "group", "settings", "ready", "leased", "delayed", "dead", "behind", "held_keys",
		"expired", "dropped", "oldest_at", "bytes"), optional("kind", anyString, "It is absent in a list."))...),
		"The mailboxes, sorted by name."),
	required("next", anyString, "The value of `after` for the next page, or empty on the last page."),
)

var purgeBody = &route.Body{
	Type: &route.Type{Kind: route.Object, Name: "PurgeRequest", Fields: fields(
		optional("states", statesType, `The states of the messages to delete, such as ["dead"]. The default is all.`),
	)},
	MaxBytes: 1 << 10,
	Doc:      `The states to delete, such as {"states":["dead"]}, or {} for all messages.`,
}

var purgedType = object("Purged", "The result of a purge.",
	kind("Purged"), mailboxField,
	required("states", &route.Type{Kind: route.Map, Elem: anyInteger},
		"The number of messages in each selected state when the purge began."),
	required("selected", anyInteger, "The sum of those numbers."),
	required("before", anyString, "Messages from this sequence number on were not affected."),
	required("removed", anyInteger, "The number of deleted messages."),
	required("dry_run", route.Bool, "It is always false."),
)

var doneType = object("Done", "A change that has taken effect.",
	kind("Done"), required("what", anyString, "What was done."), required("name", anyString, "To what it was done."),
)

func pickFields(t *route.Type, names ...string) []route.Field {
	isUnwanted := func(f route.Field) bool { return !slices.Contains(names, f.Name) }
	return slices.DeleteFunc(slices.Clone(t.Fields), isUnwanted)
}

func (s *server) listMailboxes(w http.ResponseWriter, r *route.Request) error {
	ctx, cancel := s.backend.Request(r.Context())
	defer cancel()
	limit := int(cmp.Or(r.Params.Get("max").Int(), 100))
	filter := client.MailboxFilter{Pattern: r.Params.Get("pattern").Text(), After: r.Params.Get("after").Text()}
	page := api.MailboxList{Kind: "MailboxList", Items: []api.Mailbox{}}
	for m, err := range s.backend.Client().Mailboxes(ctx, filter) {
		if err != nil {
			return err
		}
		if len(page.Items) == limit {
			page.Next = page.Items[limit-1].Name
			break
		}
		page.Items = append(page.Items, api.MailboxOf("", m))
	}
	return answer(w, http.StatusOK, page)
}

func (s *server) purgeMailbox(w http.ResponseWriter, r *route.Request) error {
	mailbox := r.Params.Get("name").Text()
	o := client.PurgeOptions{States: statesOf(r.JSON.Get("states")), Timeout: s.backend.Timeout()}
	purged, err := s.backend.Client().PurgeMailbox(r.Context(), mailbox, o)
	if err == nil {
		return answer(w, http.StatusOK, api.PurgedOf(mailbox, purged, false))
	}
	p := explain(err)
	if p.Unknown || purged.Removed > 0 {
		return unknownOutcome(p, false, "Some messages may have been deleted. A repeat also deletes the messages "+
			"that have arrived since.")
	}
	return p
}

func (s *server) deleteMailbox(w http.ResponseWriter, r *route.Request) error {
	ctx, cancel := s.backend.Request(r.Context())
	defer cancel()
	mailbox := r.Params.Get("name").Text()
	if err := s.backend.Client().DeleteMailbox(ctx, mailbox); err != nil {
		return err
	}
	return answer(w, http.StatusOK, api.DoneOf("deleted", mailbox))
}
