package console

import (
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/manage/local"
)

// hiddenFields returns what the forms of a page submit by themselves, except for the idempotency key.
func hiddenFields(text string) (form string) {
	hidden := regexp.MustCompile(`type="hidden" name="(\w+)" value="(.*?)"`)
	for _, field := range hidden.FindAllStringSubmatch(text, -1) {
		if field[1] != "key" {
			form += "&" + field[1] + "=" + field[2]
		}
	}
	return form
}

func downloadLink(text string) string {
	return regexp.MustCompile(`/inbox/shop/\d+/body[^"]*`).FindString(text)
}

func TestAnswerAndDownloadAreForTheMessageShown(t *testing.T) {
	t.Parallel()
	c, ctx := startCluster(t, local.Options{Nodes: 1}, ""), t.Context()
	s := newSite(t, sessionOf(c.shop, service))
	_, err := c.shop.Send(ctx, "shop", []byte("my balance?"))
	check(t, err)
	shown := s.shows("/inbox/shop/1", "my balance?")
	link := downloadLink(shown)
	if r := s.get(link); r.text != "my balance?" {
		t.Errorf("the download is %.200s", r.text)
	}

	check(t, c.shop.DeleteMailbox(ctx, "shop"))
	_, err = c.shop.CreateMailbox(ctx, "shop")
	check(t, err)
	_, err = c.shop.Send(ctx, "shop", []byte("hello"))
	check(t, err)
	if r := s.get(link); r.status != http.StatusNotFound {
		t.Errorf("the download of another message has the status %d", r.status)
	}
	for _, fields := range []string{hiddenFields(shown), ""} {
		r := s.post("/inbox/shop/1", "key=A&body=17+EUR"+fields)
		if r.status < 400 || !strings.Contains(r.text, "17 EUR") || hiddenFields(r.text) != fields {
			t.Errorf("the answer with %q has the status %d, or its draft is not kept", fields, r.status)
		}
	}
	if box, err := c.shop.ShowMailbox(ctx, "shop"); err != nil || box.Ready != 1 {
		t.Errorf("the mailbox has %d messages: %v", box.Ready, err)
	}
}
