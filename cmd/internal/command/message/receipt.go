package message

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/wire"
)

const receiptHelp = `A message that was sent with "sealmq send --receipt-to MAILBOX" gets a receipt that says
how it ended: acknowledged, expired, dead or removed. There are two kinds of receipts:

  signed              The recipient has signed its acknowledgement. This is a proof that
                      a third party can verify, and that no node can fake. The recipient
                      must have agreed to it: sealmq mailbox set NAME receipts=signed
  the cluster's word  All other receipts. They prove nothing, and arrive only if you allow
                      them: sealmq mailbox set MAILBOX opens=receipts

A missing receipt means that the message is not confirmed. It may still have arrived.`

// NewReceiptCommand returns the command "sealmq receipt".
func NewReceiptCommand(a *cli.App) *cobra.Command {
	return cli.Group("receipt", "Receive and verify receipts for sent messages", receiptHelp,
		newReceiptRecv(a), newReceiptVerify(a), newReceiptUpdate(a))
}

const receiptRecvHelp = `Receives the receipts that wait in a mailbox that you own, and prints a line for each one:
the outcome, the mailbox and id of the message, the time, and who says so.

Each signed receipt is saved as a file named ID.receipt, where ID is the id of the message.
No file is overwritten. Keep the file together with the document that you sent. The
command has verified that the owner of the mailbox signed the receipt. To check that it
names the right document, use "sealmq receipt verify".

A receipt is deleted from the mailbox after it has been saved and printed. Other messages
stay in the mailbox. If there is no receipt, the exit code is 0, or 10 with --exit-empty.`

type receiptRecv struct {
	*cli.App
	max, taken        int
	wait              time.Duration
	outDir            string
	follow, exitEmpty bool
}

func newReceiptRecv(a *cli.App) *cobra.Command {
	r := &receiptRecv{App: a}
	c := &cobra.Command{
		Use: "recv MAILBOX", Short: "Receive receipts, and save the signed ones as files", Long: receiptRecvHelp,
		Args: cobra.ExactArgs(1),
		Example: `  sealmq receipt recv lab.receipts --out proofs/
  sealmq receipt recv lab.receipts --follow -o json`,
		RunE: func(cmd *cobra.Command, args []string) error { return r.run(cmd.Context(), args[0]) },
	}
	f := c.Flags()
	f.StringVar(&r.outDir, "out", ".", "save signed receipts in `DIR`")
	f.IntVar(&r.max, "max", 0, "stop after `N` receipts (default: no limit)")
	f.DurationVar(&r.wait, "wait", 0, "how long to wait for the first receipt")
	f.BoolVar(&r.follow, "follow", false, "keep receiving until interrupted or until --max is reached")
	f.BoolVar(&r.exitEmpty, "exit-empty", false, "exit with code 10 if there was no receipt")
	return c
}

func (r *receiptRecv) run(ctx context.Context, mailbox string) error {
	if r.max < 0 || r.wait < 0 {
		return fail.Usage("--max and --wait must not be negative")
	}
	if err := os.MkdirAll(r.outDir, 0o777); err != nil {
		return fail.Usage("--out %s: cannot create the directory: %s", r.outDir, fail.FileReason(err))
	}
	r.OnEvent = func(e client.Event) {
		if e.Kind == client.EventError || e.Kind == client.EventOutage {
			r.Out.Say("%v", e.Err)
		}
	}
	return r.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		receive := r.drain
		if r.follow {
			receive = r.work
		}
		err := receive(ctx, c, mailbox)
		if err == nil && r.taken == 0 && r.exitEmpty {
			return fail.ErrEmpty
		}
		return fail.Needs(wire.ActionReceive|wire.ActionAck, mailbox, c, fail.KeyChanged(err))
	})
}

func (r *receiptRecv) enough() bool { return r.max > 0 && r.taken >= r.max }

// passOverFor limits the search for a receipt among other messages, which come again after a minute.
const passOverFor = 30 * time.Second

// drain takes receipts until there are none. It leases one at a time, so a failure leaves no others leased.
func (r *receiptRecv) drain(ctx context.Context, c *client.Client, mailbox string) error {
	var passing time.Time // since when only other messages have come
	for wait := r.wait; !r.enough(); wait = 0 {
		request, cancel := context.WithTimeout(ctx, wait+r.Timeout)
		var why client.Empty
		receipts, err := c.ReceiveReceipts(request, mailbox, client.Wait(wait), client.WhyEmpty(&why))
		if cancel(); errors.Is(err, client.ErrNotAReceipt) {
			if passing.IsZero() {
				passing = time.Now()
				r.Out.Say("passing over messages that are not receipts: in a minute, you can consume them with "+
					"sealmq recv %s",
					mailbox)
			}
			if time.Since(passing) < passOverFor {
				continue
			}
		}
		if err != nil || len(receipts) == 0 {
			sayIfLimited(r.App, why)
			return err
		}
		passing, err = time.Time{}, r.take(receipts[0])
		settle, cancel := r.Request(context.WithoutCancel(ctx))
		if err == nil {
			err = receipts[0].Ack(settle)
		} else {
			_ = receipts[0].Nack(settle, client.Release()) // If that fails, the lease expires.
		}
		if cancel(); err != nil {
			return err
		}
	}
	return nil
}

// work takes receipts until ctx ends.
func (r *receiptRecv) work(ctx context.Context, c *client.Client, mailbox string) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	failed := make(chan error, 1)
	err := c.WorkReceipts(ctx, mailbox, func(_ context.Context, receipt *client.Receipt) error {
		if err := r.take(receipt); err != nil {
			stop()
			failed <- err
			return errRelease
		}
		if r.enough() {
			stop()
		}
		return nil
	})
	if len(failed) > 0 {
		return <-failed
	}
	return err
}

// take saves and prints a receipt.
func (r *receiptRecv) take(receipt *client.Receipt) (err error) {
	var path string
	if receipt.Proof != nil {
		if path, err = saveReceipt(filepath.Join(r.outDir, receipt.ID.String()), receipt.Proof.Marshal()); err != nil {
			return fail.WithHint(err, "the receipt stays in the mailbox. Name a writable directory with --out")
		}
	}
	if err := r.Out.Received(); err != nil {
		return err
	}
	if err := r.Out.Document(api.ReceiptOf(receipt, path)); err != nil {
		return err
	}
	r.taken++
	return nil
}

// saveReceipt writes a receipt to the first of base.receipt, base-2.receipt and so on that has no other content.
func saveReceipt(base string, file []byte) (path string, err error) {
	path = base + ".receipt"
	for n := 2; ; n++ {
		existing, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) || err == nil && bytes.Equal(existing, file) {
			return path, durable.Replace(path, file)
		} else if err != nil {
			return "", err
		}
		path = fmt.Sprintf("%s-%d.receipt", base, n)
	}
}
