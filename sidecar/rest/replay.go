package rest

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/sidecar/route"
)

const maxReplayed = 1000

var replayParams = fields(
	optional("from", text(64, checkCursor), "Where to start: the `cursor` of an earlier answer, or a sequence number "+
		"such as 17. By default, the replay starts with the oldest message."),
	optional("since", instant, "Start with the first message that was stored at or after this time, such as "+
		"2026-03-01T12:00:00Z. It cannot be combined with from."),
	optional("max", integer(1, maxReplayed), "The maximum number of messages. The default is 100."),
	optional("wait", duration(0, maxWait), "How long to wait for a message if there is none, up to 1m."),
	optional("strict", route.Bool, "With true, the gap of a cancelled, purged or discarded message is an error too."),
)

var replayedType = object("Replayed", "One page of a replay.",
	kind("Replayed"), mailboxField,
	items(object("ReplayedMessage", "A message without a lease.", append(fields(
		required("cursor", anyString, "The value of `from` that continues after this message."),
	), storedItemType.Fields...)...), "The messages, in order of sequence number."),
	required("cursor", anyString, "The value of `from` that continues after this page."),
	required("more", route.Bool, "Whether the page has ended before the mailbox's last message."),
)

type replayed struct {
	Kind    string         `json:"kind"`
	Mailbox string         `json:"mailbox"`
	Items   []replayedItem `json:"items"`
	Cursor  string         `json:"cursor"`
	More    bool           `json:"more"`
}

type replayedItem struct {
	api.StoredItem
	Cursor string `json:"cursor"`
}

func checkCursor(text string) error {
	if _, err := client.ParseCursor(text); err != nil {
		return errors.New("must be a cursor or a sequence number")
	}
	return nil
}

func (s *server) replay(w http.ResponseWriter, r *route.Request) error {
	from, since := r.Params.Get("from"), r.Params.Get("since")
	if from != nil && since != nil {
		return route.BadRequest("After the first page, pass only its cursor.", "from cannot be combined with since")
	}
	cursor, _ := client.ParseCursor(cmp.Or(from.Text(), "0")) // The type has checked it.
	o := client.ReplayOptions{Cursor: &cursor, Strict: r.Params.Get("strict").Bool()}
	if since != nil {
		o.Since = time.UnixMilli(since.Int())
	}
	mailbox, limit := r.Params.Get("name").Text(), int(cmp.Or(r.Params.Get("max").Int(), maxMessages))
	for wait := r.Params.Get("wait").Duration(); ; wait = 0 {
		release, err := s.backend.Reserve(r.Context(), peekMemory)
		if err != nil {
			return err
		}
		page, err := s.replayPage(r.Context(), mailbox, o, limit)
		isFinal := err != nil || len(page.Items) > 0 || wait == 0
		if isFinal && err == nil {
			answer(w, http.StatusOK, page)
		}
		release()
		if isFinal {
			return err
		}
		s.awaitReplayable(r.Context(), mailbox, o, wait)
	}
}

// replayPage reads messages from o.Cursor on, and advances it. If an error follows some messages, the page ends before
// it, and the next request gets the error.
func (s *server) replayPage(ctx context.Context, mailbox string, o client.ReplayOptions, limit int) (replayed, error) {
	ctx, cancel := s.backend.Request(ctx)
	defer cancel()
	page, bytes := replayed{Kind: "Replayed", Mailbox: mailbox, Items: []replayedItem{}}, 0
	for m, err := range s.backend.Client().Replay(ctx, mailbox, o) {
		if err != nil && len(page.Items) == 0 {
			return page, err
		}
		// The loop ends at the message after the page, because the client pins a sender only when the loop goes on.
		if err != nil || len(page.Items) == limit || bytes >= peekPageBytes {
			page.More = true
			return page, nil
		}
		page.Cursor = o.Cursor.String()
		page.Items = append(page.Items, replayedItem{api.StoredItemOf(m), page.Cursor})
		if m.Message != nil {
			bytes += len(m.Message.Body)
		}
	}
	page.Cursor = o.Cursor.String()
	return page, nil
}

// awaitReplayable waits until a replay has a message or an error. It leaves o.Cursor as it is.
func (s *server) awaitReplayable(ctx context.Context, mailbox string, o client.ReplayOptions, wait time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	o.Follow, o.Cursor = true, new(*o.Cursor)
	for range s.backend.Client().Replay(ctx, mailbox, o) {
		return
	}
}
