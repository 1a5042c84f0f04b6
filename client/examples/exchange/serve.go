package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"runtime"

	"github.com/sealmq/sealmq/client"
)

func setUp(ctx context.Context, c *client.Client) error {
	_, err := c.EnsureMailboxes(ctx, client.MailboxSpec{Name: inboxOf(c.Principal())})
	return err
}

// serve saves documents and receipts until ctx is done.
func serve(ctx context.Context, c *client.Client, trusted partners, dir string) error {
	if err := errors.Join(os.MkdirAll(dir, 0o700), setUp(ctx, c)); err != nil {
		return err
	}
	log.Print("ready")
	return c.Work(ctx, inboxOf(c.Principal()), fileIn(dir, trusted), client.Concurrency(4))
}

// fileIn returns a handler that saves each message as SENDER+KIND+DIGEST+NAME. A redelivered message therefore produces
// the same file, and a new version of a document does not overwrite the old one.
func fileIn(dir string, trusted partners) client.Handler {
	return func(ctx context.Context, m *client.Message) error {
		if err := trusted.check(m.Sender); err != nil {
			return client.NeverAgain(err)
		}
		if !m.Signed { // A pin alone can open a message that a node claims to be old.
			return client.NeverAgain(errors.New("the partner's organisation does not vouch for the sender's key"))
		}
		// The seal authenticates the headers, but their values still need validation.
		kind, name, sum := m.Headers[kindHeader], m.Headers[nameHeader], digest(m.Body)
		if err := errors.Join(checkName(name), checkName(m.Sender)); err != nil {
			return client.NeverAgain(err)
		}
		if kind != receipt && (kind != document || m.ReplyTo == "") {
			return client.NeverAgain(errors.New("the message is neither a receipt nor a document with a " +
				"reply-to mailbox"))
		}
		if err := save(dir, m.Sender+"+"+kind+"+"+sum[:32]+"+"+name, m.Body); err != nil {
			return err
		}
		log.Printf("%s %q from %s", kind, name, m.Sender)
		if kind == receipt {
			return nil
		}
		// If the reply fails, the document is redelivered, so it is never acknowledged without a receipt.
		_, err := m.Reply(ctx, []byte(sum), client.Key(m.ID.String()),
			client.WithHeaders(client.Headers{kindHeader: receipt, nameHeader: name}))
		return err
	}
}

func checkName(name string) error {
	if !filepath.IsLocal(name) || name != filepath.Base(name) || len(name) > 128 {
		return fmt.Errorf("%q is not a plain file name of up to 128 bytes", name)
	}
	return nil
}

// save writes a file durably, because the file is the only copy after the message is acknowledged.
func save(dir, name string, content []byte) error {
	f, err := os.CreateTemp(dir, ".partial")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.Write(content)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), filepath.Join(dir, name)); err != nil || runtime.GOOS == "windows" {
		return err // Windows cannot sync a directory
	}
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
