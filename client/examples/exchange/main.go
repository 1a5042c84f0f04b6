// Exchange transfers documents of up to 1 MiB between organisations. Each organisation runs "serve", which saves the
// documents from its partners and replies with a receipt. Each organisation signs its own name with its own key, and
// trusts each partner's key for that partner's names alone. The cluster's operator therefore cannot read a document,
// and neither it nor a partner can speak for another partner.
package main

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/sealmq/sealmq/client"
)

const usage = `usage: exchange [flags] serve DIRECTORY
       exchange [flags] send PARTNER FILE`

// The partners agree on two headers and on the mailbox names. The body of a receipt is the digest of its document.
const (
	nameHeader = "name" // the document's file name
	kindHeader = "kind"

	document = "document"
	receipt  = "receipt"
)

func inboxOf(organisation string) string { return organisation + ".inbox" }

// partners are the scopes of names for which other organisations are the authorities.
type partners []client.Organisation

// add takes NAME=KEY, and trusts the key for that name and for the mailboxes under it.
func (p *partners) add(text string) error {
	name, digits, _ := strings.Cut(text, "=")
	key, err := hex.DecodeString(digits)
	if err != nil || len(key) != 32 {
		return errors.New("must be NAME=KEY, with the key that sealmq org show --key prints")
	}
	for _, scope := range []string{name, name + ".>"} {
		*p = append(*p, client.Organisation{Names: scope, Key: [32]byte(key)})
	}
	return nil
}

// check refuses a name unless a partner's organisation is the authority for it, and for the mailboxes under it. The
// client leaves all other names to the organisation of the cluster's operator.
func (p partners) check(name string) error {
	for _, scope := range []string{name, name + ".>"} {
		if !slices.ContainsFunc(p, func(o client.Organisation) bool { return o.Names == scope }) {
			return fmt.Errorf("%q is %w: add its organisation with -partner NAME=KEY", name, errNoPartner)
		}
	}
	return nil
}

var errNoPartner = errors.New("not a partner")

func digest(body []byte) string { return fmt.Sprintf("%x", sha256.Sum256(body)) }

func main() {
	var trusted partners
	flag.Func("partner", "trust the organisation key in `NAME=KEY` for that name (repeatable)", trusted.add)
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, usage)
		flag.PrintDefaults()
	}
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal kills
	o := client.FromEnvironment()
	o.Organisations = trusted
	if err := run(ctx, o, flag.Args()...); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, o client.Options, args ...string) error {
	sends := len(args) == 3 && args[0] == "send"
	if !sends && (len(args) != 2 || args[0] != "serve") {
		return errors.New(usage)
	}
	o.OnEvent = func(e client.Event) { log.Print(e) }
	c, err := client.Connect(ctx, o)
	if err != nil {
		return err
	}
	defer c.Close()
	if sends {
		return send(ctx, c, o.Organisations, args[1], args[2])
	}
	return serve(ctx, c, o.Organisations, args[1])
}

// send returns when the cluster has stored the document. The idempotency key makes it safe to retry.
func send(ctx context.Context, c *client.Client, trusted partners, partner, path string) error {
	name := filepath.Base(path)
	if err := errors.Join(trusted.check(partner), checkName(name)); err != nil {
		return err
	}
	body, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	sent, err := c.Send(ctx, inboxOf(partner), body,
		client.Owner(partner), // refuses any other owner, even one with a title from the partner
		client.Key(name+" "+digest(body)),
		client.WithHeaders(client.Headers{kindHeader: document, nameHeader: name}),
		client.ReplyTo(inboxOf(c.Principal())))
	if err == nil {
		log.Printf("stored as %v", sent.ID)
	}
	return err
}
