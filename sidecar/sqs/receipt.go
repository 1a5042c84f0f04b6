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

// A receipt handle is a short SealMQ handle with a prefix. The prefix has the message's digest, and a checksum that
// binds the receipt handle to its queue. Version 0.3.0 has the message's ID in the place of the digest, and accepts
// both forms. docs/reference/formats.md specifies them.
const (
	receiptMagic  = "s1."
	maxReceiptLen = 160
	digestMagic   = "\xffdg\x01" // tells a digest from an ID
)

var receiptSums = crc32.MakeTable(crc32.Castagnoli)

// receipt is a parsed receipt handle.
type receipt struct {
	message messageKey
	handle  string
}

// messageKey identifies a message in all its deliveries. No part is enough alone: senders choose their IDs, an
// idempotency key can give one ID to several messages, and a new mailbox of the same name uses the numbers again.
type messageKey struct {
	mailbox string
	seq     uint64
	id      client.MessageID // see splitHandle
}

// splitHandle returns the two parts of a receipt handle. The first is the handle's digest, or id if it has none.
func splitHandle(id client.MessageID, handle string) (_ client.MessageID, short string) {
	short, digest := wire.CutHandle(handle)
	if digest != "" {
		copy(id[:], digestMagic)
		_, _ = base64.RawURLEncoding.Decode(id[len(digestMagic):], []byte(digest)) // CutHandle has checked it.
	}
	return id, short
}

// joinHandle is the reverse of splitHandle.
func joinHandle(id client.MessageID, short string) string {
	if string(id[:len(digestMagic)]) != digestMagic {
		return short
	}
	return wire.JoinHandle(short, base64.RawURLEncoding.EncodeToString(id[len(digestMagic):]))
}

// appendReceipt appends the receipt handle of a delivery.
func appendReceipt(dst []byte, mailbox string, id client.MessageID, handle string) []byte {
	id, handle = splitHandle(id, handle)
	b := append(append(append(append(make([]byte, 0, 256), mailbox...), 0), handle...), id[:]...)
	b = codec.AppendU32(b, crc32.Checksum(b, receiptSums))
	dst = base64.RawURLEncoding.AppendEncode(append(dst, receiptMagic...), b[len(mailbox)+1+len(handle):])
	return append(append(dst, '.'), handle...)
}

// parseReceipt parses a receipt handle of the given mailbox.
func parseReceipt(mailbox, given string) (receipt, error) {
	if given == "" {
		return receipt{}, missing("ReceiptHandle")
	}
	if len(given) <= maxReceiptLen {
		prefix, handle, _ := strings.Cut(strings.TrimPrefix(given, receiptMagic), ".")
		raw, _ := base64.RawURLEncoding.DecodeString(prefix)
		var id client.MessageID
		copy(id[:], raw)
		h, err := client.ParseHandle(handle)
		if err == nil && string(appendReceipt(make([]byte, 0, maxReceiptLen), mailbox, id, handle)) == given {
			return receipt{messageKey{mailbox, h.Seq, id}, joinHandle(id, handle)}, nil
		}
	}
	return receipt{}, errReceiptHandleIsInvalid.errorf("the ReceiptHandle is incomplete, or is not from this queue. " +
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
