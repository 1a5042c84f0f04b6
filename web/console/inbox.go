package console

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/web/page"
	"github.com/sealmq/sealmq/wire"
)

func (c *Console) inboxRoutes() []page.Route {
	seq := page.Match("seq", 19, `[1-9][0-9]*`, "the number of a message")
	digest := page.Match("digest", 16, `[A-Za-z0-9_-]+`, "the digest of a message")
	draft := []page.Field{
		page.Secret("body", page.MaxForm), page.Match("key", 26, `[A-Z2-7]+`, "an idempotency key").Required(),
	}
	return []page.Route{
		c.get("/inbox", useInbox, showInbox, searchField("mailbox"), stateField, page.Number("after")),
		c.get("/inbox/new", useInbox, func(v *visit) error { return showDraft(v, http.StatusOK) }, searchField("to")),
		page.Post("/inbox/new", c.handler(useInbox, readWithin, send), append(draft, searchField("to").Required(),
			page.Secret("headers", 4096), page.Secret("type", 255))...),
		c.get("/inbox/{mailbox}/{seq}", useInbox, showMessage, mailboxField, seq),
		page.Post("/inbox/{mailbox}/{seq}", c.handler(useInbox, readWithin, answer),
			append(slices.Clip(draft), mailboxField, seq, digest)...),
		page.Get("/inbox/{mailbox}/{seq}/body", c.handler(useInbox, readWithin, download), mailboxField, seq, digest),
	}
}

// A letter is a stored message with as much of its body as a page shows.
type letter struct {
	*client.StoredMessage
	Text   string
	IsText bool
	Cut    bool // the body goes on
}

// The bytes of a body that the list and the page of a message show.
const (
	previewBytes = 160
	textBytes    = 128 << 10
)

func letterOf(m *client.StoredMessage, limit int) letter {
	l := letter{StoredMessage: m}
	if m.Err == nil && m.Message != nil && !m.Message.IsLarge() {
		l.Text, l.IsText = beginning(m.Message.Body, limit)
		l.Cut = len(m.Message.Body) > limit
	}
	return l
}

func showInbox(v *visit) error {
	d := struct {
		*visit
		Own     []string
		Box     client.Mailbox
		Letters []letter
		Next    uint64
	}{visit: v}
	// The names are only suggestions, so one page of them is enough.
	boxes, _, err := ops.Page(v.Client.Mailboxes(v.ctx, client.MailboxFilter{Prefix: v.Name}), pageSize)
	if err != nil {
		return err
	}
	for _, box := range boxes {
		if box.Owner == v.Name {
			d.Own = append(d.Own, box.Name)
		}
	}
	if len(d.Own) == 0 {
		if d.Own, err = v.Client.OwnMailboxes(v.ctx); err != nil {
			return err
		}
		d.Own, _ = cut(d.Own, 0, pageSize)
	}
	name := strings.TrimSpace(v.Get("mailbox"))
	if name == "" && len(d.Own) == 0 {
		return v.show("inbox", "Inbox", d)
	} else if name == "" {
		name = d.Own[0]
	}
	if d.Box, err = v.Client.ShowMailbox(v.ctx, name); err != nil {
		return err
	}
	filter := client.PeekFilter{Mailbox: name, After: v.Number("after"), Limit: messageRows + 1}
	if state := v.Get("state"); state != "" {
		filter.States = []client.MessageState{client.MessageState(state)}
	}
	// A refresh only updates the counts. Reading the messages again would fill the access records.
	if !IsRefresh(v.Request) {
		stored, more, err := ops.Page(v.Client.Peek(v.ctx, filter), messageRows)
		if err != nil {
			return err
		} else if more {
			d.Next = stored[messageRows-1].Seq
		}
		for _, m := range stored {
			d.Letters = append(d.Letters, letterOf(m, previewBytes))
		}
	}
	return v.show("inbox", "Inbox", d)
}

func (v *visit) peek() (*client.StoredMessage, error) {
	return ops.PeekOne(v.ctx, v.Client, client.PeekFilter{Mailbox: v.Get("mailbox")}, v.Number("seq"))
}

// open returns the message that an earlier page has shown, or why it cannot be opened.
func (v *visit) open() (*client.Message, error) {
	if v.Get("digest") == "" {
		return nil, invalid("the request does not say which message was shown: open the message in the inbox again")
	}
	stored, err := v.peek()
	if err != nil {
		return nil, err
	}
	if err := ops.CheckDigest(stored, v.Get("digest")); err != nil {
		return nil, err
	}
	return stored.Message, nil
}

// Key returns the idempotency key of a form. A form that is sent again keeps its key, so its message is stored once.
func (v *visit) Key() string { return cmp.Or(v.Get("key"), rand.Text()[:26]) }

func showMessage(v *visit) error {
	stored, err := v.peek()
	if err != nil {
		return err
	}
	d := struct {
		*visit
		Letter   letter
		AnswerTo string
	}{visit: v, Letter: letterOf(stored, textBytes)}
	if m := stored.Message; m != nil && stored.Err == nil {
		d.AnswerTo = ops.AnswerMailbox(m)
		// Indenting multiplies the size by the depth, so it is only for short bodies.
		var indented bytes.Buffer
		if strings.Contains(m.ContentType, "json") && len(m.Body) <= 2048 && d.Letter.IsText &&
			json.Indent(&indented, m.Body, "", "  ") == nil {
			d.Letter.Text = indented.String()
		}
	}
	return v.show("message", fmt.Sprintf("Message %d of %s", stored.Seq, stored.Mailbox), d)
}

// download answers with a body as a file, which the browser never interprets.
func download(v *visit) error {
	m, err := v.open()
	if err != nil {
		return err
	}
	body := m.Open(v.Context()) // A large body may take longer than a page.
	defer body.Close()
	h := v.Writer.Header()
	h.Set("Content-Type", "application/octet-stream")
	h.Set("Content-Disposition", fmt.Sprintf(`attachment; filename="%s-%d.bin"`, v.Get("mailbox"), m.Seq))
	h.Set("Content-Length", strconv.FormatInt(m.Size(), 10))
	if _, err := io.Copy(v.Writer, body); err != nil {
		panic(http.ErrAbortHandler) // The browser must not keep a part of the body as if it were all.
	}
	return nil
}

func showDraft(v *visit, status int) error {
	v.Frame.Title = "New message"
	return v.Render(status, "console-draft", v)
}

func send(v *visit) error {
	to := strings.TrimSpace(v.Get("to"))
	args, options := []string{"send", to}, []client.SendOption{}
	if kind := strings.TrimSpace(v.Get("type")); kind != "" {
		args, options = append(args, "--content-type", kind), append(options, client.ContentType(kind))
	}
	for line := range strings.Lines(v.Get("headers")) {
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		name, value, ok := strings.Cut(line, "=")
		if !ok {
			return v.keepDraft(invalid("each header must have the form NAME=VALUE"))
		}
		args, options = append(args, "-H", line), append(options, client.Header(name, value))
	}
	return v.sendBody(to, "/inbox", args, options...)
}

func answer(v *visit) error {
	m, err := v.open()
	if err != nil {
		return v.keepDraft(err)
	}
	to, correlation := ops.AnswerMailbox(m), m.Correlation
	if len(correlation) == 0 {
		correlation = m.ID[:]
	}
	return v.sendBody(to, "/inbox/"+v.Get("mailbox")+"/"+v.Get("seq"),
		[]string{"send", to, "--correlation", hex.EncodeToString(correlation)},
		client.Correlation(correlation), client.Answering(m))
}

// sendBody sends the form's text, and goes on to the page at next.
func (v *visit) sendBody(to, next string, args []string, options ...client.SendOption) error {
	body := strings.ReplaceAll(v.Get("body"), "\r\n", "\n") // Browsers send every line break as CR LF.
	_, err := v.Client.Send(v.ctx, to, []byte(body), append(options, client.Key(v.Key()), client.FailFast())...)
	if err != nil {
		return v.keepDraft(fail.Needs(wire.ActionSend, to, v.Client, err))
	}
	n := &notice{Text: "The message is sealed and stored in " + to + ".",
		Command: v.Command(append(args, "-f", "FILE")...)}
	return v.Redirect(v.Site.Link(next, noticeField.Name, v.console.notices.put(n, v.Name)))
}

// keepDraft shows an error together with what the user has written.
func (v *visit) keepDraft(err error) error {
	e, ok := errors.AsType[*page.Error](explain(err))
	if !ok {
		return err
	}
	v.Notice = &notice{Failed: true, Text: e.Error(), Hint: e.Hint}
	return showDraft(v, e.Status)
}
