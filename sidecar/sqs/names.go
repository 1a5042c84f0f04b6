package sqs

import (
	"fmt"
	"math/big"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/internal/sqsgroup"
	"github.com/sealmq/sealmq/wire"
)

const (
	// account stands in URLs and ARNs where Amazon has the ID of an AWS account.
	account = "000000000000"

	fifoSuffix   = sqsgroup.FIFOSuffix
	maxQueueName = 80
	maxPrefix    = 128 // which leaves room for the longest queue name and its capitals token

	// capitalsToken begins the token that marks the capitals of a queue name. A hexadecimal number follows it, in which
	// bit n is set if character n is a capital.
	capitalsToken = ".caps-"
)

// names translates between the names of queues and the names of mailboxes.
//
// A short name is one that Amazon accepts. Its mailbox is the prefix, the name in lower case, the capitals token if it
// is needed, and ".fifo" for a FIFO queue. A mailbox name cannot begin with '-' or '_', so such a name gets a leading
// '0', which is marked like a capital. Any other name with a dot is a full name: it is the name of the mailbox itself,
// or else a prefix and a short name.
type names struct {
	prefix string
	mapped []mapping // the first one that matches replaces prefix
}

// mapping gives a prefix to one short name, or to all that begin alike if the pattern ends in '*'.
type mapping struct{ pattern, prefix string }

func (m mapping) matches(queue string) bool {
	start, wildcard := strings.CutSuffix(m.pattern, "*")
	return queue == m.pattern || wildcard && strings.HasPrefix(queue, start)
}

// parseNames parses the values of --sqs-prefix and --sqs-map.
func parseNames(prefix string, mapped []string) (names, error) {
	n := names{prefix: prefix}
	for _, text := range mapped {
		pattern, prefix, found := strings.Cut(text, "=")
		_, valid := mailboxUnder("", strings.TrimSuffix(pattern, "*"))
		if !found || !valid || checkPrefix(prefix) != nil {
			return n, fmt.Errorf("--sqs-map must be a queue name, which may end in *, and the beginning of a mailbox "+
				"name, such as 'Order*=billing.', but it is %q", text)
		}
		if slices.ContainsFunc(n.mapped, func(earlier mapping) bool { return earlier.matches(pattern) }) {
			return n, fmt.Errorf("--sqs-map %q would never apply. Put narrower patterns first", text)
		}
		n.mapped = append(n.mapped, mapping{pattern, prefix})
	}
	return n, checkPrefix(prefix)
}

// prefixOf returns the prefix of a short name.
func (n names) prefixOf(queue string) string {
	for _, m := range n.mapped {
		if m.matches(queue) {
			return m.prefix
		}
	}
	return n.prefix
}

// checkPrefix returns an error unless prefix can begin the mailbox names of all queues.
func checkPrefix(prefix string) error {
	if len(prefix) > maxPrefix || wire.CheckName(prefix+"q") != nil {
		return fmt.Errorf("--sqs-prefix must be the beginning of a mailbox name, such as \"shop.\", "+
			"with at most %d characters", maxPrefix)
	}
	return nil
}

// address identifies a queue, which may not exist.
type address struct {
	name    string // as the request has it
	mailbox string
	fifo    bool
}

// address returns the address of a queue. ok is false if the name is not valid.
func (n names) address(queue string) (a address, ok bool) {
	mailbox, ok := n.mailbox(queue)
	return address{queue, mailbox, strings.HasSuffix(queue, fifoSuffix)}, ok
}

// addressOf returns the address of the queue that a mailbox is.
func (n names) addressOf(mailbox string) address {
	name := n.queue(mailbox)
	return address{name, mailbox, strings.HasSuffix(name, fifoSuffix)}
}

// mailbox returns the mailbox of a queue. ok is false if the name is not valid.
func (n names) mailbox(queue string) (mailbox string, ok bool) {
	dot := strings.LastIndexByte(strings.TrimSuffix(queue, fifoSuffix), '.')
	switch {
	case dot < 0:
		return mailboxUnder(n.prefixOf(queue), queue)
	case wire.CheckName(queue) == nil:
		return queue, true
	}
	mailbox, ok = mailboxUnder(queue[:dot+1], queue[dot+1:])
	return mailbox, ok && wire.CheckName(mailbox) == nil
}

// mailboxUnder returns the mailbox of a short name under a prefix. ok is false if the name is not valid.
func mailboxUnder(prefix, queue string) (mailbox string, ok bool) {
	stem := strings.TrimSuffix(queue, fifoSuffix)
	if stem == "" || len(queue) > maxQueueName || strings.ContainsFunc(stem, notInShortName) {
		return "", false
	}
	lower := lowered(stem)
	if lower == stem {
		return prefix + queue, true
	}
	var marks big.Int
	added := len(lower) - len(stem)
	for i := range len(lower) {
		if i < added || lower[i] != stem[i-added] {
			marks.SetBit(&marks, i, 1)
		}
	}
	return prefix + lower + capitalsToken + marks.Text(16) + queue[len(stem):], true
}

func notInShortName(c rune) bool {
	return !('a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || c == '-' || c == '_')
}

// lowered returns the beginning of a short name as it appears in a mailbox name.
func lowered(stem string) string {
	if strings.HasPrefix(stem, "-") || strings.HasPrefix(stem, "_") {
		stem = "0" + stem
	}
	return strings.ToLower(stem)
}

// short returns the short name of a mailbox, if it has one.
func (n names) short(mailbox string) (queue string, ok bool) {
	for _, m := range n.mapped {
		if queue, ok := n.shortUnder(m.prefix, mailbox); ok {
			return queue, true
		}
	}
	return n.shortUnder(n.prefix, mailbox)
}

func (n names) shortUnder(prefix, mailbox string) (queue string, ok bool) {
	rest := strings.TrimPrefix(mailbox, prefix)
	marked := strings.TrimSuffix(rest, fifoSuffix)
	lower, number, _ := strings.Cut(marked, capitalsToken)
	var stem strings.Builder
	marks, _ := new(big.Int).SetString("0"+number, 16)
	for i := range len(lower) {
		switch c := lower[i]; {
		case marks == nil || marks.Bit(i) == 0:
			stem.WriteByte(c)
		case 'a' <= c && c <= 'z':
			stem.WriteByte(c - 'a' + 'A')
		}
	}
	queue = stem.String() + rest[len(marked):]
	back, ok := n.mailbox(queue)
	return queue, ok && back == mailbox && !isFullName(queue)
}

func isFullName(queue string) bool {
	return strings.Contains(strings.TrimSuffix(queue, fifoSuffix), ".")
}

// queue returns the short name of a mailbox, or else its own name.
func (n names) queue(mailbox string) string {
	if queue, ok := n.short(mailbox); ok {
		return queue
	}
	return mailbox
}

// nameInURL returns the last segment of the path of a queue URL. Its host and account do not matter, because an
// application may reach one sidecar under several names, or still have the URL that the queue had at Amazon.
func nameInURL(queueURL string) string {
	queueURL = strings.TrimSuffix(queueURL, "/")
	return queueURL[strings.LastIndexByte(queueURL, '/')+1:]
}

func queueARN(region, queue string) string {
	return "arn:aws:sqs:" + region + ":" + account + ":" + queue
}

// addressInARN returns the address in the ARN of a queue. As in a URL, the region and the account do not matter.
func (n names) addressInARN(arn string) (a address, ok bool) {
	parts := strings.SplitN(arn, ":", 6)
	if len(parts) != 6 || parts[0] != "arn" || parts[2] != "sqs" {
		return a, false
	}
	return n.address(strings.Clone(parts[5]))
}
