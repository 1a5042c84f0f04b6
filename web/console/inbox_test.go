package console

import (
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"weak"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/local"
)

// hiddenFields returns what the forms of a page submit by themselves, except for the ids of the form.
func hiddenFields(text string) (form string) {
	hidden := regexp.MustCompile(`type="hidden" name="(\w+)" value="(.*?)"`)
	for _, field := range hidden.FindAllStringSubmatch(text, -1) {
		if field[1] != "key" && field[1] != "once" {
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
	asked, err := c.shop.Send(ctx, "shop", []byte("my balance?"))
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
	s.shows(s.get(link).location, "Nothing was downloaded")

	// A console that has not shown the message cannot tell whom the answer is for.
	for _, fields := range []string{hiddenFields(shown), ""} {
		r := newSite(t, s.as).post("/inbox/shop/1", "key=A&body=17+EUR"+fields)
		if r.status < 400 || !strings.Contains(r.text, "17 EUR") {
			t.Errorf("the answer with %q has the status %d, or its draft is not kept", fields, r.status)
		}
	}
	s.post("/inbox/shop/1", "key=A&body=17+EUR"+hiddenFields(shown))
	stored, err := client.Collect(c.shop.Peek(ctx, client.PeekFilter{Mailbox: "shop"}))
	check(t, err)
	if len(stored) != 2 || !slices.Equal(stored[1].Message.Correlation, asked.ID[:]) {
		t.Errorf("the mailbox has %d messages, of which the last is %+v", len(stored), stored[len(stored)-1].Message)
	}
}

func TestDraftThatIsEditedAfterSendingIsANewMessage(t *testing.T) {
	t.Parallel()
	c := startCluster(t, local.Options{Nodes: 1}, "")
	s := newSite(t, sessionOf(c.shop, service))
	for _, step := range []struct {
		form      string
		duplicate bool
	}{{"body=first", false}, {"body=second", false}, {"body=second&headers=a=1", false}, {"body=second", true}} {
		r := s.post("/inbox/new", "key=K&to=shop&"+step.form)
		if r.location == "" {
			t.Fatalf("%s is refused: %s", step.form, content(r.text))
		}
		if text := s.shows(r.location, "stored in shop"); strings.Contains(text, "a second time") != step.duplicate {
			t.Errorf("%s gets %s", step.form, content(text))
		}
	}
	box, err := c.shop.ShowMailbox(t.Context(), "shop")
	if check(t, err); box.Ready != 3 {
		t.Errorf("the mailbox has %d messages", box.Ready)
	}
}

func TestShownMessageIsRememberedWithoutItsPlaintext(t *testing.T) {
	v, plaintext := &visit{Session: &Session{}, console: New(nil)}, make([]byte, 1024)
	kept := weak.Make(&plaintext[0])
	v.rememberShown(&client.Message{Correlation: plaintext[:8], TraceContext: plaintext[8:16], Body: plaintext[16:]})
	runtime.GC()
	if m, _ := v.console.shown.Get(v.owner(), ""); kept.Value() != nil || len(m.Correlation) != 8 {
		t.Error("the plaintext is still in memory, or the correlation is lost")
	}
}
