package message

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"regexp"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/textfile"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
)

const receiptVerifyHelp = `Verifies that a recipient has signed the receipt in FILE. The command works offline, and
needs no context and no identity.

--fingerprint identifies the recipient, who can print it with "sealmq id show". Get it from
the recipient or from your own records. Never take it from the receipt or from whoever
presents the receipt, because anyone can sign a receipt under any name.

With --document, the command also verifies that this is, byte for byte, the body that the
recipient acknowledged. Without it, the receipt proves only that some message arrived.

The exit code is 0 if the receipt is valid, 2 if an argument is invalid, and 3 if a file
does not exist. It is 7 if the receipt does not prove the claim. The error code, which
-o json prints, gives the reason:

  wrong_signer    another identity has signed the receipt
  key_replaced    it is dated more than a day after its signing key was replaced
  wrong_document  the recipient acknowledged a different document
  no_salt         the receipt's salt was removed, so it cannot be compared with a document
  not_signed      the file contains only the cluster's word
  bad_receipt     the file is damaged, is not a receipt, or needs a newer version of sealmq

If the recipient was rekeyed before it signed, the fingerprints of its former keys work
too. If it was rekeyed afterwards, its new fingerprint works once the sender has run
"sealmq receipt update" on the file.`

func newReceiptVerify(a *cli.App) *cobra.Command {
	var fingerprint, document string
	c := &cobra.Command{
		Use: "verify FILE --fingerprint FINGERPRINT", Short: "Verify a signed receipt, offline",
		Long: receiptVerifyHelp, Args: cobra.ExactArgs(1),
		Example: `  sealmq receipt verify 7c1e.receipt --fingerprint "$THEIRS" --document results.pdf`,
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case fingerprint == "":
				return fail.WithHint(fail.Usage("missing --fingerprint: anyone can sign a receipt under any name"),
					"ask the recipient for the output of: sealmq id show")
			case cmd.Flags().Changed("document") && document == "":
				return fail.Usage("--document is empty, so the content would not be verified")
			case document == "-" && args[0] == "-":
				return fail.Usage("the receipt and the document cannot both be read from standard input")
			}
			receipt, err := readReceipt(a, args[0])
			if err == nil {
				err = verifySigner(receipt, fingerprint)
			}
			if err == nil && document != "" {
				err = verifyDocument(a, receipt, document)
			}
			if err != nil {
				return err
			}
			return a.Out.Document(api.VerifiedReceiptOf(receipt, document != ""))
		},
	}
	c.Flags().StringVar(&fingerprint, "fingerprint", "", "the recipient's `FINGERPRINT`")
	c.Flags().StringVar(&document, "document", "",
		"also verify that `FILE` is the acknowledged body; - is standard input")
	return c
}

// notProven returns the error for a receipt that does not prove what it is meant to.
func notProven(code, hint, format string, args ...any) error {
	return &fail.Error{Exit: fail.ExitIntegrity, Code: code, Message: fmt.Sprintf(format, args...), Hint: hint}
}

// readFrom calls read with the content of a file, or with standard input if path is "-".
func readFrom(a *cli.App, path string, read func(io.Reader) error) error {
	if path == "-" {
		return read(a.Stdin)
	}
	f, err := os.Open(path)
	if err == nil {
		defer f.Close()
		err = read(f)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return fail.NotFound("", "%s: %s", path, fail.FileReason(err))
	} else if errors.As(err, new(*fs.PathError)) {
		return fail.Usage("%s: %s", path, fail.FileReason(err))
	}
	return err
}

// These match the output of "receipt recv", which is easily mistaken for the receipt itself.
var (
	printedSigned = regexp.MustCompile(`"signed":\s*true|, saved as .*\.receipt`)
	printedWord   = regexp.MustCompile(`"signed":\s*false|` + regexp.QuoteMeta(api.ClustersWord))
)

func readReceipt(a *cli.App, path string) (*envelope.Receipt, error) {
	var file []byte
	if err := readFrom(a, path, func(r io.Reader) (err error) {
		file, err = io.ReadAll(io.LimitReader(r, envelope.MaxReceiptBytes+1))
		return err
	}); err != nil {
		return nil, err
	}
	receipt, err := envelope.ParseReceipt(file)
	switch text, _ := textfile.Decode(path, file); {
	case err == nil:
		return receipt, nil
	case errors.Is(err, envelope.ErrUnsupported):
		return nil, notProven("bad_receipt", "verify it with a newer version of sealmq", "%s: %v", path, err)
	case printedSigned.Match(text):
		return nil, notProven("bad_receipt", "verify the .receipt file that it names",
			"%s is the output of sealmq receipt recv, not a receipt", path)
	case printedWord.Match(text):
		return nil, notProven("not_signed", "only a recipient whose mailbox has receipts=signed gives a proof",
			"%s contains only the cluster's word, which nobody has signed and which proves nothing", path)
	}
	return nil, notProven("bad_receipt", "get an unmodified copy of the file that sealmq receipt recv saved",
		"%s is not an intact receipt (%v)", path, err)
}

func verifySigner(receipt *envelope.Receipt, fingerprint string) error {
	switch err := receipt.VerifySigner(fingerprint); {
	case err == nil:
		return nil
	case errors.Is(err, envelope.ErrMalformed):
		return fail.Usage("--fingerprint %q: a fingerprint has 8 groups of 4 characters from a to z and 2 to 7",
			fingerprint)
	case errors.Is(err, envelope.ErrExpired):
		return notProven("key_replaced", "somebody may have used a stolen key: ask the recipient",
			"the receipt is dated %s, but its signing key was replaced on %s", api.Time(receipt.At),
			api.Time(receipt.KeyReplaced()))
	}
	// The error omits the signer's fingerprint: a user who tried again with that would accept any forgery.
	return notProven("wrong_signer", "check the fingerprint. If the recipient has been rekeyed since, use the "+
		"fingerprint that it had then, or have the sender run: sealmq receipt update FILE",
		"the identity with this fingerprint has not signed the receipt")
}

func verifyDocument(a *cli.App, receipt *envelope.Receipt, path string) error {
	switch err := readFrom(a, path, receipt.VerifyBody); {
	case errors.Is(err, envelope.ErrNoSalt):
		return notProven("no_salt", "ask the sender for the complete file, or omit --document",
			"the receipt has no block SEALMQ RECEIPT SALT, so it cannot be compared with a document")
	case errors.Is(err, envelope.ErrWrongBody):
		return notProven("wrong_document", "use the exact file that was sent. Even a different line ending, or a "+
			"newline at the end, makes it another document",
			"%s is not the document that %s acknowledged, which has %d bytes", path, receipt.Recipient,
			receipt.BodyBytes)
	default:
		return err
	}
}

const receiptUpdateHelp = `Adds the recipient's later keys to a signed receipt. Use it if the recipient has been
rekeyed since it signed, so that "sealmq receipt verify" accepts its current fingerprint.
The signed statement does not change, and the old fingerprint keeps working.

The keys come from the mailbox that the message was sent to. That mailbox must still exist,
and you need the permission to send to it.`

func newReceiptUpdate(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "update FILE", Short: "Add the recipient's later keys to a signed receipt", Long: receiptUpdateHelp,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if args[0] == "-" {
				return fail.Usage("standard input cannot be updated: name a file")
			}
			receipt, err := readReceipt(a, args[0])
			if err != nil {
				return err
			}
			return a.With(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				updated, err := c.UpdateReceipt(ctx, receipt)
				if err != nil {
					return err
				}
				if bytes.Equal(updated.Marshal(), receipt.Marshal()) {
					return a.Out.Document(api.DoneOf("unchanged", args[0]))
				}
				if err := durable.Renew(args[0], updated.Marshal()); err != nil {
					return err
				}
				return a.Out.Document(api.DoneOf("updated", args[0]))
			})
		},
	}
}
