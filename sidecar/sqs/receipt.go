package sqs

import (
	"encoding/base64"
	"errors"
	"hash/crc32"
	"strings"
	"sync"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/wire"
)

// A receipt handle is a SealMQ handle whose digest has moved into a prefix. The prefix also has a checksum that binds
// the receipt handle to its queue. docs/reference/formats.md specifies the form.
const (
	receiptMagic  = "s1."
	maxReceiptLen = 160
	digestMagic   = "\xffdg\x01"
)

var receiptSums = crc32.MakeTable(crc32.Castagnoli)

// appendReceipt appends the receipt handle of a delivery.
func appendReceipt(dst []byte, mailbox, handle string) []byte {
	short, digest := wire.CutHandle(handle)
	b := append(append(append(make([]byte, 0, 256), mailbox...), 0), short...)
	prefix := len(b)
	b, _ = base64.RawURLEncoding.AppendDecode(append(b, digestMagic...), []byte(digest)) // CutHandle has checked it.
	b = codec.AppendU32(b, crc32.Checksum(b, receiptSums))
	dst = base64.RawURLEncoding.AppendEncode(append(dst, receiptMagic...), b[prefix:])
	return append(append(dst, '.'), short...)
}

// parseReceipt returns the SealMQ handle in a receipt handle of the given mailbox.
func parseReceipt(mailbox, given string) (handle string, err error) {
	if given == "" {
		return "", missing("ReceiptHandle")
	}
	if len(given) <= maxReceiptLen {
		prefix, short, _ := strings.Cut(strings.TrimPrefix(given, receiptMagic), ".")
		raw, _ := base64.RawURLEncoding.DecodeString(prefix)
		var marked [len(digestMagic) + wire.HandleDigestBytes]byte
		copy(marked[:], raw)
		handle = wire.JoinHandle(short, base64.RawURLEncoding.EncodeToString(marked[len(digestMagic):]))
		_, err := client.ParseHandle(handle)
		if err == nil && string(appendReceipt(make([]byte, 0, maxReceiptLen), mailbox, handle)) == given {
			return handle, nil
		}
	}
	return "", errReceiptHandleIsInvalid.errorf("the ReceiptHandle is incomplete, or is not from this queue. " +
		"Use the one that ReceiveMessage returned")
}

// preferMissingQueue replaces the errors of invalid receipt handles if their queue does not exist, as Amazon does.
func (c *call) preferMissingQueue(a address, errs ...error) []error {
	findQueue := sync.OnceValue(func() error {
		_, err := c.queueAt(a)
		return err
	})
	for i, err := range errs {
		invalid := err != nil && asAPIError(err).kind == errReceiptHandleIsInvalid
		if invalid && errors.Is(findQueue(), client.CodeNotFound) {
			errs[i] = findQueue()
		}
	}
	return errs
}
