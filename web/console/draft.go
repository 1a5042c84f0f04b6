package console

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/web/page"
	"github.com/sealmq/sealmq/wire"
)

// Key returns the random key of a form. A form that is sent again keeps its key, so its message is stored once.
func (v *visit) Key() string { return cmp.Or(v.Get("key"), rand.Text()[:26]) }

func showNewDraft(v *visit) error { return v.show("draft", "New message", v) }

func send(v *visit) error {
	to := strings.TrimSpace(v.Get("to"))
	if v.mistake != nil {
		return v.keepDraft(v.mistake)
	} else if wire.CheckName(to) != nil {
		return v.keepDraft(mistake("to", "Enter one name: parts of a-z, 0-9, - and _, separated by dots."))
	}
	args, options := []string{"send", to}, []client.SendOption{}
	if kind := strings.TrimSpace(v.Get("type")); kind != "" {
		args, options = append(args, "--content-type", kind), append(options, client.ContentType(kind))
	}
	given := map[string]bool{}
	for line := range strings.Lines(v.Get("headers")) {
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		name, value, ok := strings.Cut(line, "=")
		if !ok || name == "" {
			return v.keepDraft(mistake("headers", "Each header must have the form NAME=VALUE."))
		} else if given[name] {
			return v.keepDraft(mistake("headers", "The header %s is given twice, but can have only one value.", name))
		}
		given[name] = true
		args, options = append(args, "-H", line), append(options, client.Header(name, value))
	}
	err := v.sendBody(to, v.OriginURL("/inbox"), args, options...)
	if isNotFound(err) || errors.Is(err, client.CodePermissionDenied) {
		return v.keepDraft(blame("to", err))
	}
	return v.keepDraft(err)
}

// answer answers the message that a page has shown, although a receiver may have taken it since.
func answer(v *visit) (err error) {
	m, remembered := v.console.shown.Get(v.owner(), v.Get("digest"))
	if !remembered {
		m, err = v.open()
	}
	if isNotFound(err) {
		v.Values.Del("seq") // The draft becomes that of a new message.
		v.Values.Del("digest")
		return v.keepDraft(&page.Error{Status: http.StatusNotFound, Title: "The answer was not sent",
			Text: "The message that it answers is gone.", Hint: "You can send your text as a new message."})
	} else if err != nil {
		return v.keepDraft(err)
	}
	to, correlation := ops.AnswerMailbox(m), m.Correlation
	if len(correlation) == 0 {
		correlation = m.ID[:]
	}
	return v.keepDraft(v.sendBody(to, v.Site.Link(v.Path(), backField.Name, v.Get(backField.Name)),
		[]string{"send", to, "--correlation", hex.EncodeToString(correlation)},
		client.Correlation(correlation), client.Answering(m)))
}

// sendBody sends the form's text, and goes on to the URL next.
func (v *visit) sendBody(to, next string, args []string, options ...client.SendOption) error {
	if err := v.needQuorum(); err != nil {
		return err
	}
	body := strings.ReplaceAll(v.Get("body"), "\r\n", "\n") // Browsers send every line break as CR LF.
	// A draft that was edited after the back button or after an unknown outcome is another message.
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q", v.Key(), args, body))
	options = append(options, client.Key(hex.EncodeToString(sum[:])), client.FailFast())
	sent, err := v.Client.Send(v.ctx, to, []byte(body), options...)
	if err != nil {
		return fail.Needs(wire.ActionSend, to, v.Client, err)
	}
	v.RememberAnswer()
	n := &notice{Text: "The message is sealed and stored in " + to + ".",
		Command: v.Command(append(args, "-f", "FILE")...)}
	if sent.Duplicate {
		n.Hint = "It had arrived already, and was not stored a second time."
	}
	return v.redirectWith(n, next)
}

// keepDraft shows an error together with what the user has written. err may be nil.
func (v *visit) keepDraft(err error) error {
	e, ok := errors.AsType[*page.Error](explain(err))
	if !ok {
		return err
	}
	if !errors.As(err, &v.mistake) {
		v.Notice = noticeOf(err)
	}
	v.Frame.Title = "New message"
	return v.Render(e.Status, "console-draft", v)
}
