package rest

import (
	"cmp"
	"context"
	"net/http"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/sidecar/route"
)

const (
	// peekPageBytes ends a page early when its bodies are big.
	peekPageBytes = 1 << 20
	// peekMemory also covers the last body of such a page, and the messages that the client has fetched beyond it.
	peekMemory = 4 << 20
)

func (s *server) peek(w http.ResponseWriter, r *route.Request) error {
	limit := int(cmp.Or(r.Params.Get("max").Int(), 10))
	filter := client.PeekFilter{
		Mailbox: r.Params.Get("name").Text(), After: uint64(r.Params.Get("after").Int()), Limit: limit + 1,
		Metadata: r.Params.Get("metadata").Bool(), States: statesOf(r.Params.Get("state")),
	}
	if !filter.Metadata {
		release, err := s.backend.Reserve(r.Context(), peekMemory)
		defer release()
		if err != nil {
			return err
		}
	}
	ctx, cancel := s.backend.Request(r.Context())
	defer cancel()
	d := api.StoredList{Kind: "StoredList", Mailbox: filter.Mailbox, Items: []api.StoredItem{}}
	bytes := 0
	for m, err := range s.backend.Client().Peek(ctx, filter) {
		if err != nil {
			return err
		}
		if len(d.Items) == limit || bytes >= peekPageBytes {
			d.Next = d.Items[len(d.Items)-1].Seq
			break
		}
		if d.Items = append(d.Items, api.StoredItemOf(m)); m.Message != nil {
			bytes += len(m.Message.Body)
		}
	}
	return answer(w, http.StatusOK, d)
}

func (s *server) peekBody(w http.ResponseWriter, r *route.Request) error {
	mailbox, seq := r.Params.Get("name").Text(), uint64(r.Params.Get("seq").Int())
	m, err := s.peekOne(r.Context(), mailbox, seq, r.Params.Get("digest").Text())
	if err != nil {
		return err
	}
	body, err := s.backend.Stream(r.Context(), m)
	if err != nil {
		return err
	}
	defer body.Close()
	return stream(w, body, body.Size)
}

func (s *server) peekOne(ctx context.Context, mailbox string, seq uint64, digest string) (*client.Message, error) {
	release, err := s.backend.Reserve(ctx, peekMemory)
	defer release()
	if err != nil {
		return nil, err
	}
	ctx, cancel := s.backend.Request(ctx)
	defer cancel()
	m, err := ops.PeekOne(ctx, s.backend.Client(), client.PeekFilter{Mailbox: mailbox}, seq)
	if err == nil && digest != "" {
		err = ops.CheckDigest(m, digest)
	}
	if err != nil {
		return nil, err
	}
	return m.Message, m.Err
}
