package console

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/web/page"
	"github.com/sealmq/sealmq/wire"
)

func (c *Console) inboxRoutes() []page.Route {
	seq := page.Match("seq", 19, `[1-9][0-9]*`, "the number of a message")
	digest := page.Match("digest", 16, `[A-Za-z0-9_-]+`, "the digest of a message")
	post := func(path string, serve func(*visit) error, fields ...page.Field) page.Route {
		key := page.Match("key", 26, `[A-Z2-7]+`, "an idempotency key").Required()
		fields = append(fields, page.Secret("body", page.MaxForm), key, backField)
		return c.route(page.Post(path, nil, fields...), useInbox, readWithin, serve)
	}
	return []page.Route{
		c.get("/inbox", useInbox, showInbox, searchField("mailbox"), stateField, page.Number("after")),
		c.get("/inbox/new", useInbox, showNewDraft, searchField("to"), backField),
		post("/inbox/new", send, searchField("to").Required(), page.Secret("headers", 4096).Typed(),
			page.Secret("type", 255).Typed()),
		c.get("/inbox/{mailbox}/{seq}", useInbox, showMessage, mailboxField, seq, backField),
		post("/inbox/{mailbox}/{seq}", answer, mailboxField, seq, digest),
		c.get("/inbox/{mailbox}/{seq}/body", useInbox, download, mailboxField, seq, digest, backField),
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
	if name == "" && len(d.Own) > 0 {
		name = d.Own[0]
	}
	if name == "" || v.mistake != nil {
		return v.show("inbox", "Inbox", d)
	}
	if d.Box, err = v.findOwnMailbox(name); errors.As(err, &v.mistake) {
		return v.show("inbox", "Inbox", d)
	} else if err != nil {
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

// findOwnMailbox returns a mailbox of the session, or a mistake. It asks for a list, because the nodes would refuse to
// show a mistyped name, and record that in the audit log.
func (v *visit) findOwnMailbox(name string) (client.Mailbox, error) {
	if wire.CheckName(name) == nil {
		boxes, _, err := v.Client.ListMailboxes(v.ctx, name, "", 1)
		if err != nil {
			return client.Mailbox{}, err
		} else if len(boxes) > 0 && boxes[0].Name == name && boxes[0].Owner == v.Name {
			return boxes[0], nil
		}
	}
	return client.Mailbox{}, mistake("mailbox", "%s has no mailbox of this name.", v.Name)
}

// MessageList returns the path and query of the list that has the message of the request.
func (v *visit) MessageList() string { return "/inbox?mailbox=" + v.Get("mailbox") }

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

// shownLife is how long a message can be answered after its page was opened, even if a receiver has taken it.
const shownLife = time.Hour

func showMessage(v *visit) error {
	box, err := v.findOwnMailbox(v.Get("mailbox"))
	if err != nil {
		return err
	}
	stored, err := v.peek()
	if isNotFound(err) && v.Notice != nil { // The action or a receiver has removed the message.
		return v.redirectWith(v.Notice, v.OriginURL(v.MessageList()))
	} else if err != nil {
		return err
	}
	d := struct {
		*visit
		Box      client.Mailbox
		Letter   letter
		AnswerTo string
	}{visit: v, Box: box, Letter: letterOf(stored, textBytes)}
	if m := stored.Message; m != nil && stored.Err == nil {
		d.AnswerTo = ops.AnswerMailbox(m)
		// Indenting multiplies the size by the depth, so it is only for short bodies.
		var indented bytes.Buffer
		if strings.Contains(m.ContentType, "json") && len(m.Body) <= 2048 && d.Letter.IsText &&
			json.Indent(&indented, m.Body, "", "  ") == nil {
			d.Letter.Text = indented.String()
		}
		v.rememberShown(m)
	}
	return v.show("message", fmt.Sprintf("Message %d of %s", stored.Seq, stored.Mailbox), d)
}

// rememberShown keeps only what an answer needs of a message. The correlation is copied, because it is a part of the
// plaintext, and would keep the body in memory.
func (v *visit) rememberShown(m *client.Message) {
	v.console.shown.Put(v.owner(), m.Digest(), &client.Message{
		ID: m.ID, Sender: m.Sender, SenderKey: m.ReplyKey(), ReplyTo: m.ReplyTo,
		Correlation: bytes.Clone(m.Correlation),
	}, shownLife)
}

func isNotFound(err error) bool { return err != nil && fail.Explain(err).Exit == fail.ExitNotFound }

// download answers with a body as a file, which the browser never interprets.
func download(v *visit) error {
	m, err := v.open()
	if isNotFound(err) {
		n := &notice{tone: warning, Text: "Nothing was downloaded.", Hint: "Message " + v.Get("seq") + " is gone."}
		return v.redirectWith(n, v.OriginURL(v.MessageList()))
	} else if err != nil {
		return err
	}
	opened := m.Open(v.Context()) // A large body may take longer than a page.
	defer opened.Close()
	body := bufio.NewReader(opened)
	if _, err := body.Peek(1); err != nil && !errors.Is(err, io.EOF) { // So far, a page can still say why.
		return err
	}
	h := v.Writer.Header()
	h.Set("Content-Type", "application/octet-stream")
	h.Set("Content-Disposition",
		fmt.Sprintf(`attachment; filename="%s-%d.%s"`, v.Get("mailbox"), m.Seq, chooseExtension(m)))
	h.Set("Content-Length", strconv.FormatInt(m.Size(), 10))
	if _, err := io.Copy(v.Writer, body); err != nil {
		panic(http.ErrAbortHandler) // The browser must not keep a part of the body as if it were all.
	}
	return nil
}

// extensions has no type that runs as a page or a program when the file is opened, because the sender chooses the type.
var extensions = map[string]string{
	"application/json": "json", "application/pdf": "pdf", "application/zip": "zip", "application/gzip": "gz",
	"image/png": "png", "image/jpeg": "jpg", "image/gif": "gif", "text/csv": "csv",
}

func chooseExtension(m *client.Message) string {
	kind, _, _ := mime.ParseMediaType(m.ContentType)
	_, isText := beginning(m.Body, 0)
	switch {
	case extensions[kind] != "":
		return extensions[kind]
	case strings.HasSuffix(kind, "+json"):
		return "json"
	case strings.HasPrefix(kind, "text/"), isText && !m.IsLarge():
		return "txt"
	}
	return "bin"
}
