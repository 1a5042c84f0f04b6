package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/sealmq/sealmq/client"
)

const (
	// A letter expires after ttl, read or not, and disappears earlier if it was read more than keep ago.
	ttl  = 90 * 24 * time.Hour
	keep = 30 * 24 * time.Hour

	maxLetterBytes = 1 << 20
)

// inbox is the mailbox of one patient. A letter is new until it is acknowledged, and is retained afterwards.
type inbox struct {
	c       *client.Client
	mailbox string
	out     io.Writer
}

func (in inbox) open(ctx context.Context) error {
	_, err := in.c.EnsureMailboxes(ctx, client.MailboxSpec{
		Name: in.mailbox, Settings: []client.Setting{client.TTLSetting(ttl), client.KeepSetting(keep)},
	})
	return err
}

func (in inbox) send(ctx context.Context, subject string, letter io.Reader) error {
	body, err := io.ReadAll(io.LimitReader(letter, maxLetterBytes+1)) // Send refuses a longer one
	if err == nil {
		_, err = in.c.Send(ctx, in.mailbox, body, client.Header("subject", subject))
	}
	return err
}

// list takes no lease, so any number of browser tabs can show the inbox at once.
func (in inbox) list(ctx context.Context) error {
	for letter, err := range in.c.Peek(ctx, client.PeekFilter{Mailbox: in.mailbox}) {
		if err != nil {
			return err
		}
		status := "new"
		if letter.State == client.StateRetained {
			status = "read"
		}
		fmt.Fprintf(in.out, "%d %s %s\n", letter.Seq, status, describe(letter))
	}
	return nil
}

// describe quotes the subject, because it is text from another organization.
func describe(letter *client.StoredMessage) string {
	if letter.Err != nil {
		return "cannot be opened: " + letter.Err.Error()
	}
	return fmt.Sprintf("from %s: %q", letter.Message.Sender, letter.Message.Headers["subject"])
}

func (in inbox) show(ctx context.Context, number uint64) error {
	for letter, err := range in.c.Peek(ctx, client.PeekFilter{Mailbox: in.mailbox, After: number - 1, Limit: 1}) {
		switch {
		case err != nil:
			return err
		case letter.Seq != number: // this is the next letter that the inbox still has
		case letter.Err != nil:
			return letter.Err
		default:
			return in.print(letter.Message)
		}
	}
	return fmt.Errorf("the inbox has no letter %d", number)
}

func (in inbox) print(m *client.Message) error {
	_, err := fmt.Fprintf(in.out, "%d from %s: %q\n%q\n", m.Seq, m.Sender, m.Headers["subject"], m.Body)
	return err
}

func (in inbox) read(ctx context.Context) error {
	for {
		letters, err := in.c.Receive(ctx, in.mailbox)
		if err != nil || len(letters) == 0 {
			return err
		}
		if err := in.print(letters[0]); err != nil {
			return err
		}
		if err := letters[0].Ack(ctx); err != nil {
			return err
		}
	}
}

// notify announces every letter until ctx is done, whether or not it has been read meanwhile. The position is saved
// after each letter, so a crash can repeat an announcement but never loses one.
func (in inbox) notify(ctx context.Context, positionFile string) error {
	from, err := loadPosition(positionFile)
	for err == nil && ctx.Err() == nil {
		err = in.follow(ctx, from, positionFile)
		if gone, ok := errors.AsType[*client.PositionGoneError](err); ok {
			log.Printf("letters before number %d were removed without an announcement", gone.Oldest)
			from, err = gone.Oldest, nil
		}
	}
	return err
}

func (in inbox) follow(ctx context.Context, from uint64, positionFile string) error {
	for letter, err := range in.c.Replay(ctx, in.mailbox, client.ReplayOptions{From: from, Follow: true}) {
		if err != nil {
			return err
		}
		fmt.Fprintf(in.out, "letter %d %s\n", letter.Seq, describe(letter))
		if err := savePosition(positionFile, letter.Seq+1); err != nil {
			return err
		}
	}
	return nil
}

// loadPosition returns 0, which means the oldest letter, if no position was saved yet.
func loadPosition(file string) (uint64, error) {
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	return strconv.ParseUint(string(text), 10, 64)
}

// savePosition replaces the file, so that a crash of this program leaves the old position or the new one.
func savePosition(file string, position uint64) error {
	if err := os.WriteFile(file+".new", strconv.AppendUint(nil, position, 10), 0o600); err != nil {
		return err
	}
	return os.Rename(file+".new", file)
}
