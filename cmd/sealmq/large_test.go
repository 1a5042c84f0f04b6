package main

import (
	"bytes"
	"context"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/wire"
)

// A large answer is too much for --reply, which says so. It stays ready for recv.
func TestLargeAnswer(t *testing.T) {
	t.Parallel()
	cluster := clienttest.Start(t)
	asker, service := cluster.Client("test"), cluster.Client("service")
	_, err := asker.CreateMailbox(t.Context(), "test", client.With(client.OpensSetting(client.OpensLarge)))
	if err == nil {
		_, err = service.CreateMailbox(t.Context(), "service")
	}
	if err != nil {
		t.Fatal(err)
	}
	go service.Subscribe(t.Context(), "service", func(ctx context.Context, m *client.Message) error {
		body := bytes.NewReader(make([]byte, wire.BodyBytes+1))
		_, err := service.SendReader(ctx, m.ReplyTo, body, client.Correlation(m.Correlation), client.Key("answer"))
		return err
	})
	var stdout, stderr strings.Builder
	args := []string{"--context", cluster.Context, "send", "service", "?", "--reply"}
	exit := run(t.Context(), args, nil, &stdout, &stderr)
	box, err := asker.ShowMailbox(t.Context(), "test")
	if exit != fail.ExitPartial || !strings.Contains(stderr.String(), "its reply is 1.0 MB") || box.Ready != 1 {
		t.Errorf("exit code %d, %d ready, %v: %s", exit, box.Ready, err, &stderr)
	}
}
