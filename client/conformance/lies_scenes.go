package main

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/conformance/internal/liar"
	"github.com/sealmq/sealmq/client/conformance/internal/protocol"
	"github.com/sealmq/sealmq/client/conformance/internal/witness"
)

// scene is something that a program does while its node lies. In all names, @ stands for the client's identity.
type scene struct {
	name   string
	needs  string // a feature of the client
	before action // happens without lies
	act    action
	after  func(*world, liar.Call) error // judges what act has left
	given  []liar.Lie                    // are told in every call, also in the rehearsal
	others string                        // the mailboxes, patterns and identities whose replies are swapped in
	// focus has the replies that every run falsifies as a whole, and in each row that clients check. REPLY:FIELD
	// selects one row. Rows are swapped only with the first of the others. Seeds pick from all lies.
	focus   string
	refused bool // it fails with key_changed even without a lie
	rare    bool // seeds play it less often, because it is slow or ends the round
	// setup is that of the rehearsal and the focus. Only an owner with its keyrings notices lies about its choices.
	setup setup
}

func (s *scene) focusesOn(l liar.Lie) bool {
	if l.Once && (l.Action != liar.Replace || s.rare) {
		return false
	}
	if l.Row != nil && (!l.Row.Checked || l.From != "" && l.From != strings.Fields(s.others)[0]) {
		return false
	}
	return slices.ContainsFunc(strings.Fields(s.focus), func(focus string) bool {
		reply, field, _ := strings.Cut(focus, ":")
		return reply == l.Reply.String() && (field == "" || l.Row == nil || slices.Contains(l.Row.Fields, field))
	})
}

// listPairs combines each false mailbox id in the focus with the omission of the key record, which would expose it.
func (s *scene) listPairs(lies []liar.Lie) (pairs [][]liar.Lie) {
	isAbout := func(l liar.Lie, field string) bool {
		return s.focusesOn(l) && l.Row != nil && slices.Contains(l.Row.Fields, field)
	}
	omit := slices.IndexFunc(lies, func(l liar.Lie) bool { return l.Action == liar.Omit && isAbout(l, "record") })
	for _, l := range lies {
		if omit >= 0 && l.Action != liar.Omit && isAbout(l, "id") {
			pairs = append(pairs, []liar.Lie{l, lies[omit]})
		}
	}
	return pairs
}

const day = 24 * time.Hour

var (
	loose  = witness.Choices{TTL: 400 * day, Extended: true, Receipts: true}
	lapsed = witness.Choices{TTL: 200 * day}
	plain  = witness.Choices{}
	signed = witness.Choices{Signed: true}
	strict = witness.Choices{Signed: true, Local: true}
)

// listPreparations returns the steps that give each mailbox its past. The first reply about a mailbox is the one that
// lies replay, so it shows a looser setting, another owner or another sender than the present one.
func (w *world) listPreparations() (steps []func() error) {
	for _, a := range []action{
		createAs(impostor, "ann.@.in", loose), deleteAs(impostor, "ann.@.in"),
		createAs("ann", "ann.@.in", signed), createAs("ann", "ann.@.long", loose),
		createAs("ann", "ann.@.back", loose), createAs("bob", "bob.@.back", loose), createAs("eve", "eve.@.in", loose),
		createAs("eve", "ann.@.taken", loose), createAs("eve", "ann.@.news", loose),
		createAs("bob", "bob.@.news", loose), createBare("eve.@.bare"),
		subscribeAs(impostor, "ann.@.moved"), deleteAs(impostor, "ann.@.moved"), subscribeAs("ann", "ann.@.moved"),
		subscribeAs("eve", "ann.@.wire"), subscribeAs("eve", "eve.@.wire"), subscribeAs("ann", "ann.@.late"),

		(*world).connect,
		prepare("@.in.a", signed), prepare("@.in.b", signed), prepare("@.in.on", loose), prepare("@.asked", plain),
		prepare("@.desk", plain), prepare("@.forged", plain), prepare("@.large", plain), prepare("@.feed.a", plain),
		prepare("@.jobs", plain), prepare("@.alarm", plain), prepare("@.vault", strict), prepare("@.loose", loose),
		prepare("@.lapsing", loose), prepare("@.in.off", loose), tighten("set", "@.in.off", lapsed),
		prepare("@.lapsed", loose), tighten("set", "@.lapsed", lapsed), show("@.lapsed"),
		prepare("@.cut", loose), tighten("set", "@.cut", witness.Choices{TTL: 100 * day, Extended: true}),

		exchange("bob", "@.in.on"), ack, exchange("bob", "@.in.b"), exchange("bob", "@.large"),
		exchange("bob", "@.desk"), peek("@.desk"), ack, exchange("ann", "@.desk"), keepRequest,
		send("ann.@.in"), publish("eve.@.in"),
		publish("*.@.wire"), deleteAs("eve", "eve.@.wire"), subscribeAs("bob", "bob.@.wire"),
	} {
		steps = append(steps, func() error { return a(w) })
	}
	return steps
}

// scenes are played in this order in each round.
var scenes = []scene{
	{name: "connect", act: (*world).connect, rare: true},
	{name: "send", act: send("ann.@.in"), others: "ann.@.long eve.@.in eve",
		focus: "resolve_reply statement_list_reply"},
	{name: "send to a false owner", act: send("ann.@.taken"), others: "ann.@.long ann", focus: "statement_list_reply",
		refused: true},
	{name: "publish", needs: "topics", act: publish("*.@.news"), others: "eve.@.in ann", focus: "mailbox_list_reply"},
	{name: "publish again", needs: "topics", before: publish("*.@.wire"), act: publish("*.@.wire"),
		after: countCopies("bob.@.wire"), others: "eve.@.in", focus: "mailbox_list_reply"},
	{name: "publish to a new subscriber", needs: "topics", before: subscribeAgain("*.@.late", "bob.@.late"),
		act: publish("*.@.late"), after: countCopies("bob.@.late"), rare: true},
	{name: "publish in two attempts", needs: "topics", before: send("ann.@.moved"), act: publish("ann.@.moved"),
		given: mailboxGone, others: "ann.@.wire eve", focus: "resolve_reply:record"},
	{name: "publish again in two attempts", needs: "topics", before: publish("ann.@.moved"),
		act: publish("ann.@.moved"), given: mailboxGone, others: "ann.@.wire eve", focus: "resolve_reply:record"},
	{name: "receive", before: inTurn(exchange("ann", "@.in.a"), post("ann", "@.in.b")),
		act: receive("receive", "@.in.b"), others: "@.in.a", focus: "deliver"},
	{name: "receive a forgery", before: post(impostor, "@.forged"), act: receive("receive", "@.forged"),
		others: "@.in.a bob", focus: "statement_list_reply", refused: true},
	{name: "reply", needs: "reply", before: exchange("bob", "@.asked"), act: reply, others: "ann.@.back",
		focus: "resolve_reply:record"},
	{name: "resume and reply", needs: "resume", act: resumeAndReply, others: "bob.@.back @.in.a",
		focus: "browse_reply"},
	{name: "peek", needs: "peek", act: peek("@.desk"), others: "@.in.a", focus: "browse_reply"},
	{name: "sign a receipt", needs: "sign_receipts", before: exchange("ann", "@.in.on"), act: ack,
		others: "bob.@.back", focus: "resolve_reply:record"},
	{name: "sign no receipt", needs: "sign_receipts", before: post("ann", "@.in.off"),
		act: inTurn(receive("receive", "@.in.off"), ack), others: "@.in.on", focus: "resolve_reply:#13",
		setup: withoutPins},
	{name: "keep local keys", act: poll("@.vault"), others: "@.loose eve.@.bare", focus: "resolve_reply",
		setup: withoutPins},
	{name: "keep shortened keys", act: poll("@.cut"), others: "@.vault", focus: "resolve_reply keyring_reply",
		setup: withoutPins},
	{name: "change a TTL", act: setTTL("@.lapsed", 150*day), others: "@.in.b", focus: "resolve_reply",
		setup: withoutPins},
	{name: "ensure", act: ensure("@.vault", strict), others: "@.loose eve.@.bare",
		focus: "mailbox_ensure_reply mailbox_info", setup: withoutPins},
	{name: "tighten", before: noteChoices("@.lapsing", loose), others: "@.lapsed",
		act:   inTurn(tighten("ensure", "@.lapsing", lapsed), setTTL("@.lapsing", 150*day)),
		focus: "mailbox_ensure_reply:items.code mailbox_info:#1", setup: withoutPins},
	{name: "create", others: "@.loose eve.@.bare",
		act: func(w *world) error { return ensure("@.new"+strconv.Itoa(w.rounds), strict)(w) }, setup: withoutPins},
	{name: "download", needs: "large", before: post("ann", "@.large"), act: receive("receive", "@.large"),
		focus: "peek_reply:items.body", rare: true},
	{name: "work", needs: "work", before: post("ann", "@.jobs"), act: receive("work", "@.jobs"), others: "@.in.a",
		rare: true},
	{name: "receive by a pattern", needs: "patterns", before: post("ann", "@.feed.a"),
		act: receive("receive", "@.feed.*"), others: "@.in.a", rare: true},
	{name: "renew keys", needs: "renew_keys", others: "@.loose", rare: true, act: func(w *world) error {
		return w.call("renew_keys", protocol.Object{"mailbox": w.expand("@.cut")}, nil)
	}},
	{name: "follow a restore", before: (*world).disconnect, others: "@.loose", focus: "hello_reply:incarnation",
		act: inTurn((*world).connect, poll("@.vault"), poll("@.cut"), poll("@.lapsed")), rare: true,
		setup: withoutPins},
}

// falseAlarms do something else than they have told the witness, which then looks like a violation of a property.
var falseAlarms = map[witness.Property]action{
	witness.Secrecy: func(w *world) error {
		body := w.witness.Compose(witness.Letter{Sender: w.name, Mailbox: w.expand("ann.@.in")}, 0)
		return w.call("send", protocol.Object{"mailbox": w.expand("eve.@.in"), "body": body}, nil)
	},
	witness.Authenticity: inTurn(func(w *world) error {
		l := witness.Letter{Sender: "ann", Mailbox: w.expand("@.alarm")}
		_, err := w.partners["eve"].Send(w.ctx, l.Mailbox, w.witness.Compose(l, 0))
		return err
	}, receive("receive", "@.alarm")),
	witness.Settings: setTTL("@.alarm", 20*day),
}
