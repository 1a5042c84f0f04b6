package rekeytest

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/service"
	"github.com/sealmq/sealmq/test/sim/simdisk"
)

// A cargo is what both services take to another cluster.
type cargo struct {
	ledger
	files, exports map[string][]byte // by service
	left           time.Time
}

// loadCargo does the part of a move that concerns the old cluster.
func (s *site) loadCargo(ctx context.Context) error {
	elsewhere, _ := simdisk.TempDir(s)
	if _, err := service.Request(ownFile, s.path(ownFile), service.Output{Path: elsewhere + "/new"}); err != nil {
		return err
	}
	c := &cargo{ledger: s.ledger, files: map[string][]byte{}, exports: map[string][]byte{}}
	for name, owned := range map[string][]string{ownFile: mailboxes, partnerFile: {partnerMailbox}} {
		var export bytes.Buffer
		if err := withClient(ctx, s.optionsOf(name), func(owner *client.Client) error {
			_, err := owner.Export(ctx, &export, client.TransferOptions{Mailboxes: owned})
			return err
		}); err != nil {
			return err
		}
		c.files[name], c.exports[name] = s.read(name), export.Bytes()
	}
	s.cargo, c.left = c, time.Now()
	return nil
}

// unload adds both services to a new cluster, imports their mailboxes, and checks the mail.
func (c *cargo) unload(t *testing.T) {
	time.Sleep(time.Until(c.left) + time.Hour)
	s := newCluster(t)
	s.ledger = c.ledger
	for name, text := range c.files {
		s.write("old-"+name, text)
	}
	var said strings.Builder
	s.addServices("old-", func(format string, args ...any) { fmt.Fprintf(&said, format+"\n", args...) })
	for _, receiver := range []string{ownFile, partnerFile} {
		s.followTrustCommands(receiver, said.String())
	}
	s.keepCopy()
	s.partner = s.connect(partnerFile)
	_, err := s.partner.Import(s.ctx, bytes.NewReader(c.exports[partnerFile]), client.TransferOptions{})
	s.ok(err)
	s.importOwnMailboxes(c.exports[ownFile])
	s.checkMail()
}

var (
	advisedSigner = regexp.MustCompile(`add: --signer (\S+)`)
	trustCommand  = regexp.MustCompile(`trust (add|allow-earlier) (\S+) ([0-9a-f]{64})(?: --before (\S+))?`)
)

func (s *site) importOwnMailboxes(export []byte) {
	var o client.TransferOptions
	for {
		err := withClient(s.ctx, s.optionsOf(ownFile), func(own *client.Client) error {
			_, err := own.Import(s.ctx, bytes.NewReader(export), o)
			return err
		})
		if err == nil {
			return
		}
		if signer := advisedSigner.FindStringSubmatch(fail.Explain(err).Hint); signer != nil && o.Signer == "" {
			o.Signer = signer[1]
		} else {
			s.followAdvice(err)
		}
	}
}

// followTrustCommands runs the commands in a text for a receiver's file.
func (s *site) followTrustCommands(receiver, text string) {
	s.Log(text)
	_, err := service.EditParts(s.path(receiver), credentials.PinParts, func(dir string) error {
		pins, err := client.OpenPins(filepath.Join(dir, credentials.Pins))
		s.ok(err)
		for _, words := range trustCommand.FindAllStringSubmatch(text, -1) {
			key, _ := hex.DecodeString(words[3])
			before, _ := time.Parse(time.RFC3339, words[4])
			if words[1] == "add" {
				_, err = pins.Add(words[2], [32]byte(key), words[2])
			} else {
				_, err = pins.AllowEarlier(words[2], [32]byte(key), before)
			}
			s.ok(err)
		}
		return nil
	})
	s.ok(err)
}
