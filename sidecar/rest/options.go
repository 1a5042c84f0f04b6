package rest

import (
	"encoding/hex"
	"errors"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/sidecar/route"
)

// An option of a message is a JSON field in a batch, and a request header in the other routes. Options are not query
// parameters, because keys and headers can be confidential, and URLs end up in logs.
type option struct {
	header, field string
	typ           *route.Type
	inReply       bool
	doc           string
	apply         func(*route.Value) client.SendOption
}

const (
	keyHeader, keyField         = "Idempotency-Key", "idempotency_key"
	stepHeader, stepField       = "Sealmq-Step", "step"
	headersHeader, headersField = "Sealmq-Header", "headers"
	ownerHeader                 = "Sealmq-Owner"
	replyToHeader               = "Sealmq-Reply-To"
	correlationHeader           = "Sealmq-Correlation"
	requireAllHeader            = "Sealmq-Require-All"

	maxKeyBytes  = 255
	maxStepBytes = 128 + envelope.MaxStepNameBytes // with room for the origin
	maxHeaders   = 128
)

var options = []option{{
	header: "Content-Type", field: "content_type", inReply: true,
	typ:   &route.Type{Kind: route.String, Max: envelope.MaxContentTypeBytes, Parse: parseContentType},
	doc:   "The media type of the body, such as application/json. It is encrypted.",
	apply: func(v *route.Value) client.SendOption { return client.ContentType(v.Text()) },
}, {
	header: keyHeader, field: keyField, typ: text(maxKeyBytes, nil), inReply: true,
	doc: "A key such as order-17, which makes it safe to repeat the send. Sends with the same key within the " +
		"mailbox's deduplication window are stored once.",
	apply: func(v *route.Value) client.SendOption { return client.Key(v.Text()) },
}, {
	header: stepHeader, field: stepField, typ: text(maxStepBytes, checkStep), inReply: true,
	doc: "Sends the message as a step of handling a received one: its step_origin, a space, and a name of up to 255 " +
		"bytes, such as `s1.AAAA bill`. It replaces the idempotency key, and the first stored body wins. Send it on " +
		"every delivery, and before the ack. After a restore, a step of an earlier delivery fails with lease_lost.",
	apply: func(v *route.Value) client.SendOption {
		origin, name, _ := strings.Cut(v.Text(), " ")
		return client.StepFrom(origin, name)
	},
}, {
	header: "Sealmq-Delay", field: "delay", typ: duration(0, envelope.MaxLife),
	doc:   "Deliver the message only after this time, such as 90s or 2d. It must be shorter than the TTL.",
	apply: func(v *route.Value) client.SendOption { return client.After(v.Duration()) },
}, {
	header: "Sealmq-Deliver-At", field: "deliver_at", typ: instant,
	doc:   "Deliver the message only from this time on, such as 2026-03-01T12:00:00Z.",
	apply: func(v *route.Value) client.SendOption { return client.At(time.UnixMilli(v.Int())) },
}, {
	header: "Sealmq-TTL", field: "ttl", typ: duration(time.Minute, envelope.MaxLife), inReply: true,
	doc:   "The message expires after this time, such as 10m or 7d. The mailbox's TTL applies if it is shorter.",
	apply: func(v *route.Value) client.SendOption { return client.TTL(v.Duration()) },
}, {
	header: "Sealmq-Order-Key", field: "order_key", typ: text(maxKeyBytes, nil),
	doc:   "An ordering key such as customer-4. Messages with the same key are handled one after another.",
	apply: func(v *route.Value) client.SendOption { return client.OrderKey(v.Text()) },
}, {
	header: "Sealmq-Priority", field: "priority", typ: route.Enum("low", "normal", "high", "urgent"), inReply: true,
	doc: "Ready messages with a higher priority are delivered first. A message with an ordering key can only have " +
		"the priority normal.",
	apply: func(v *route.Value) client.SendOption {
		return client.WithPriority(client.PriorityLow + client.Priority(v.Int()))
	},
}, {
	header: replyToHeader, field: "reply_to", typ: nameType,
	doc:   "The mailbox in which you expect a reply, such as shop.replies. This service must own it.",
	apply: func(v *route.Value) client.SendOption { return client.ReplyTo(v.Text()) },
}, {
	header: correlationHeader, field: "correlation", typ: text(2*envelope.MaxCorrelationBytes, checkHex),
	doc: "A correlation ID in hexadecimal, such as 7f3a. A reply repeats it.",
	apply: func(v *route.Value) client.SendOption {
		id, _ := hex.DecodeString(v.Text()) // The type has checked it.
		return client.Correlation(id)
	},
}, {
	header: "Sealmq-Receipt-To", field: "receipt_to", typ: nameType,
	doc:   "The mailbox for a receipt, such as shop.receipts. This service must own it.",
	apply: func(v *route.Value) client.SendOption { return client.ReceiptTo(v.Text()) },
}, {
	header: "Sealmq-Compress", field: "compress", typ: route.Bool, inReply: true,
	doc: "With true, the body is compressed if the mailbox has opens=compressed. Its length then shows how well it " +
		"compresses, so do not use this where the text of others stands next to a secret.",
	apply: func(v *route.Value) client.SendOption {
		if v.Bool() {
			return client.Compress()
		}
		return nil
	},
}}

func parseContentType(s string) (int64, error) {
	if strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r > '~' }) {
		return 0, errors.New("must consist of printable ASCII characters")
	}
	return 0, nil
}

func checkStep(s string) error {
	if !strings.Contains(s, " ") {
		return errors.New("must be the step_origin of a received message, a space, and the name of the step")
	}
	return nil
}

func checkHex(s string) error {
	if _, err := hex.DecodeString(s); err != nil {
		return errors.New("must consist of pairs of hexadecimal digits")
	}
	return nil
}

const (
	headersDoc = "Headers are encrypted with the body, and have up to 1 KiB together. A name is case-sensitive, " +
		"and consists of printable ASCII characters other than space and =. A value is UTF-8 without " +
		"control characters."
	headerListDoc = "A header of the message as name=value, such as tenant=acme. Repeat it for several headers, or " +
		"separate them with commas. Percent-encode % as %25 and a comma as %2C. " + headersDoc
)

var (
	optionHeaders = headerFields(func(option) bool { return true })
	replyHeaders  = headerFields(func(o option) bool { return o.inReply })
	optionFields  = jsonFields()

	ownerField = route.Optional(ownerHeader, ownerType, "The name of the service that must own the mailbox, such as "+
		"billing. If another one owns it, nothing is sent, and the code is key_changed.")
	sendHeaders = append(slices.Clip(optionHeaders), ownerField)

	requestHeaders = append(headerFields(func(o option) bool {
		return !slices.Contains([]string{keyHeader, stepHeader, correlationHeader, replyToHeader}, o.header)
	}), ownerField, route.Required(replyToHeader, nameType, "The mailbox for the reply, such as shop.replies. This "+
		"service must own it, and use it only for this route."))

	publishHeaders = append(slices.Clip(optionHeaders), route.Optional(ownerHeader, ownersType,
		"The name of a service that must not be skipped, such as billing. If it lacks a signed name or a title, its "+
			"copy fails. Repeat the header for several owners, or separate them with commas."),
		route.Optional(requireAllHeader, route.Bool,
			"With true, a mailbox that would be skipped counts as a recipient that has failed."))
)

func headerFields(wanted func(option) bool) (all []route.Field) {
	for _, o := range options {
		if wanted(o) {
			all = append(all, route.Optional(o.header, o.typ, o.doc))
		}
	}
	const encodedBytes = 3 * envelope.MaxHeadersBytes
	list := &route.Type{Kind: route.List, Elem: text(encodedBytes, nil), Max: maxHeaders}
	return append(all, route.Optional(headersHeader, list, headerListDoc))
}

func jsonFields() (all []route.Field) {
	for _, o := range options {
		all = append(all, route.Optional(o.field, o.typ, o.doc))
	}
	value := &route.Type{Kind: route.String, Max: envelope.MaxHeadersBytes}
	entries := &route.Type{Kind: route.Map, Elem: value, Max: maxHeaders}
	return append(all, route.Optional(headersField, entries, `Such as {"tenant":"acme"}. `+headersDoc))
}

// sendOptions returns the options among the parameters of a request, or among the fields of a message in a batch.
func sendOptions(from *route.Value) (all []client.SendOption, _ *route.Problem) {
	if (from.Get("delay") != nil || from.Get("Sealmq-Delay") != nil) &&
		(from.Get("deliver_at") != nil || from.Get("Sealmq-Deliver-At") != nil) {
		return nil, route.BadRequest("Omit one of them.", "a delay cannot be combined with a time of delivery")
	}
	given := from.Items()
	for i := range given {
		v, name := &given[i], given[i].Name()
		if j := slices.IndexFunc(options, func(o option) bool { return o.header == name || o.field == name }); j >= 0 {
			all = append(all, options[j].apply(v))
		} else if name == headersHeader || name == headersField {
			h, p := messageHeaders(v)
			if p != nil {
				return nil, p
			}
			all = append(all, client.WithHeaders(h))
		}
	}
	return all, nil
}

// isKeyed reports whether the parameters of a request, or the fields of a message in a batch, make a repeat safe.
func isKeyed(from *route.Value) bool {
	return slices.ContainsFunc([]string{keyHeader, keyField, stepHeader, stepField}, func(name string) bool {
		return from.Get(name) != nil
	})
}

// requireOwner adds the owner that a request to one mailbox names, if it names one.
func requireOwner(opts []client.SendOption, r *route.Request) []client.SendOption {
	if owner := r.Params.Get(ownerHeader); owner != nil {
		return append(opts, client.Owner(owner.Text()))
	}
	return opts
}

// messageHeaders reads the headers of a message, from a list of name=value or from a JSON object.
func messageHeaders(v *route.Value) (client.Headers, *route.Problem) {
	h, hint := client.Headers{}, headersDoc
	for i, item := range v.Items() {
		name, value, ok := item.Name(), item.Text(), true
		if v.Name() == headersHeader {
			name, value, ok = splitHeader(value)
			hint = headerListDoc
		}
		switch _, repeated := h[name]; {
		case !ok:
			return nil, route.BadRequest(hint, "message header %d is not a percent-encoded name=value", i+1)
		case repeated:
			return nil, route.BadRequest("Give each name once.", "message header %d repeats an earlier name", i+1)
		case strings.ContainsFunc(value, unicode.IsControl):
			// A receiver that copies the value into a log or another request could be deceived by a line break.
			return nil, route.BadRequest("Remove it, or put the text into the body.",
				"message header %d has a line break or another control character", i+1)
		}
		h[name] = value
	}
	if err := envelope.CheckHeaders(h); err != nil {
		detail, _, _ := strings.Cut(err.Error(), ": ")
		return nil, route.BadRequest(hint, "the message headers are invalid: %s", detail)
	}
	return h, nil
}

// splitHeader reads name=value. Unlike in a query, a plus sign stands for itself.
func splitHeader(encoded string) (name, value string, ok bool) {
	name, value, ok = strings.Cut(encoded, "=")
	name, nameErr := url.PathUnescape(name)
	value, valueErr := url.PathUnescape(value)
	return name, value, ok && nameErr == nil && valueErr == nil
}
