package sidecar_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/sidecar"
	"github.com/sealmq/sealmq/sidecar/push"
	"github.com/sealmq/sealmq/sidecar/sidecartest"
	"github.com/sealmq/sealmq/wire"
)

func TestShortHandlesInHTTPAndWebhooks(t *testing.T) {
	t.Parallel()
	cluster := clienttest.Start(t)
	for _, short := range []bool{false, true} {
		t.Run(fmt.Sprint(short), func(t *testing.T) {
			name := fmt.Sprint("pushed-", short)
			specs := []client.MailboxSpec{{Name: box}, {Name: name}}
			if _, err := cluster.Client("shop").EnsureMailboxes(t.Context(), specs...); err != nil {
				t.Fatal(err)
			}
			pushed := make(chan string, 1)
			webhook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				var m struct{ Handle string }
				json.NewDecoder(r.Body).Decode(&m)
				select {
				case pushed <- m.Handle:
				default:
				}
			}))
			t.Cleanup(webhook.Close)
			b := bench{t, sidecartest.Start(t, cluster, "shop", func(c *sidecar.Config) {
				c.ShortHandles = short
				c.Push = push.Config{
					Destinations: []string{name + "=" + webhook.URL}, SecretFile: filepath.Join(t.TempDir(), "secret"),
					Concurrency: 1, Timeout: patience, MaxBody: 1 << 20,
				}
			})}
			checkForm := func(handle string) {
				t.Helper()
				_, err := wire.ParseHandle(handle)
				if _, digest := wire.CutHandle(handle); err != nil || (digest == "") != short {
					t.Errorf("the handle is %q", handle)
				}
			}

			b.want(200, "POST", messages, "pulled")
			handle := b.handleIn(b.want(200, "POST", receive+"?wait=20s", ""))
			checkForm(handle)
			if body := b.want(200, "GET", "/v1/messages/"+handle+"/body", ""); body != "pulled" {
				t.Errorf("the body is %q", body)
			}
			b.want(200, "POST", "/v1/ack", `{"handles":["`+handle+`"]}`, "Content-Type", "application/json")

			b.want(200, "POST", "/v1/mailboxes/"+name+"/messages", "pushed")
			select {
			case handle := <-pushed:
				checkForm(handle)
			case <-time.After(patience):
				t.Error("nothing was pushed")
			}
		})
	}
}
