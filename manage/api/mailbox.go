package api

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/human"
)

// Mailbox is a mailbox with its message counts.
type Mailbox struct {
	Kind     string            `json:"kind,omitempty"` // absent inside a list
	Name     string            `json:"name"`
	ID       string            `json:"id"`
	Group    uint16            `json:"group"`
	Ready    uint64            `json:"ready"`
	Leased   uint64            `json:"leased"`
	Bytes    uint64            `json:"bytes"`
	OldestAt Time              `json:"oldest_at"`
	Delayed  uint64            `json:"delayed"`            // not due yet, or waiting for a key
	Dead     uint64            `json:"dead"`               // failed too often, or did not verify
	Expired  uint64            `json:"expired"`            // expired without being acknowledged
	Dropped  uint64            `json:"dropped"`            // deleted to free space for newer messages
	Settings map[string]string `json:"settings,omitempty"` // as `mailbox set` takes them
	Code     string            `json:"code,omitempty"`     // `mailbox create` only: why it was not created
	Existed  string            `json:"existed,omitempty"`  // `mailbox create --ensure` only: changed or unchanged
	Owner    string            `json:"owner,omitempty"`

	Behind   uint64 `json:"behind,omitempty"`    // waiting for an earlier message with the same ordering key
	HeldKeys uint64 `json:"held_keys,omitempty"` // ordering keys whose messages wait for a dead letter
}

// MailboxOf describes a mailbox. Inside a list, kind is empty.
func MailboxOf(kind string, m client.Mailbox) Mailbox {
	var settings map[string]string
	for _, s := range m.Settings {
		if settings == nil {
			settings = map[string]string{}
		}
		settings[s.Setting.String()] = s.Text()
	}
	return Mailbox{
		Kind: kind, Name: m.Name, ID: hex.EncodeToString(m.ID[:]), Owner: m.Owner, Group: m.Group,
		Ready: m.Ready, Leased: m.Leased, Bytes: m.Bytes, OldestAt: Time(m.Oldest), Delayed: m.Parked, Dead: m.Dead,
		Expired: m.Expired, Dropped: m.Dropped, Settings: settings, Behind: m.Behind, HeldKeys: m.HeldKeys,
	}
}

func (d Mailbox) Render(p *Page) { renderMailboxTable(p, []Mailbox{d}) }

// behind returns the number of messages that wait behind their ordering keys.
func (d Mailbox) behind() uint64 { return d.Behind }

// tabulateWithBehind prints a table of mailboxes. If messages wait behind their ordering keys, it adds a last column
// for them, because no other column counts them.
func tabulateWithBehind[T interface{ behind() uint64 }](p *Page, items []T, head string, row func(T) []string) {
	if !slices.ContainsFunc(items, func(m T) bool { return m.behind() > 0 }) {
		Tabulate(p, items, head, row)
		return
	}
	Tabulate(p, items, head+", BEHIND", func(m T) []string { return append(row(m), count(m.behind())) })
}

func renderMailboxTable(p *Page, items []Mailbox) {
	const head = "NAME, GROUP, READY, LEASED, DELAYED, DEAD, BYTES, OLDEST, OWNER, ID"
	tabulateWithBehind(p, items, head, func(m Mailbox) []string {
		return []string{m.Name, strconv.Itoa(int(m.Group)), count(m.Ready),
			count(m.Leased),
			count(m.Delayed), count(m.Dead), human.Bytes(int64(m.Bytes)), m.OldestAt.String(),
			m.Owner, m.ID}
	})
}

// Prolongation says what a change of the TTL means for the waiting messages. See [client.ProlongResult].
type Prolongation struct {
	Prolonged     uint64 `json:"prolonged,omitempty"`
	ExpireEarlier uint64 `json:"expire_earlier,omitempty"`
}

// MailboxDetails is the result of "mailbox show" and "mailbox set".
type MailboxDetails struct {
	Mailbox
	Prolongation
	// RateTooLow means that messages may expire before the delivery rate lets them be delivered.
	RateTooLow bool `json:"rate_too_low,omitempty"`

	DiskBytes uint64 `json:"disk_bytes"` // about what the messages take on the disk of each node
	// UploadBytes are the pieces of large bodies whose message has not come.
	UploadBytes uint64 `json:"upload_bytes,omitempty"`
	// Retained counts the acknowledged messages that the mailbox retains. RetainedBytes is their part of Bytes.
	Retained      uint64 `json:"retained,omitempty"`
	RetainedBytes uint64 `json:"retained_bytes,omitempty"`
	// Unreadable is how many messages are sealed to keys that the owner does not have. Others see 0.
	Unreadable uint64 `json:"unreadable"`
	// KeysUntil is set if the owner has not received for a long time. Sends fail after this time.
	KeysUntil Time `json:"keys_until,omitzero"`
	// KeysFrom is set if a wrong clock has dated the keys in the future. Sends can fail until this time.
	KeysFrom Time `json:"keys_from,omitzero"`
	// KeysLastUnsigned reports that senders ignore keys-last, because a lost identity has signed the setting.
	KeysLastUnsigned bool `json:"keys_last_unsigned,omitempty"`
	// LifeUnsigned reports that senders ignore a TTL above 14 days, because the owner's current key has not signed it.
	LifeUnsigned bool `json:"life_unsigned,omitempty"`
	// ReceiptsUnsigned reports that receivers ignore receipts=signed, because a lost identity has signed the setting.
	ReceiptsUnsigned bool `json:"receipts_unsigned,omitempty"`
	// Labels has the verified labels. LabelsError is the error code if they could not be read or verified.
	Labels      map[string]string `json:"labels,omitempty"`
	LabelsError string            `json:"labels_error,omitempty"`
	Ordered     []client.Setting  `json:"-"` // the settings in the order in which the text shows them
}

// MailboxDetailsOf describes a mailbox with its settings and disk usage.
func MailboxDetailsOf(m client.Mailbox) MailboxDetails {
	return MailboxDetails{
		Mailbox: MailboxOf("Mailbox", m), DiskBytes: m.DiskBytes, UploadBytes: m.UploadBytes, Ordered: m.Settings,
		Retained: m.Retained, RetainedBytes: m.RetainedBytes, RateTooLow: m.RateTooLow,
	}
}

func (d MailboxDetails) Render(p *Page) {
	d.Mailbox.Render(p)
	if d.DiskBytes > 0 {
		p.Line("on the disk of each node: about %s", human.Bytes(int64(d.DiskBytes)))
	}
	if d.Behind > 0 {
		p.Line("waiting behind their ordering keys: %s", count(d.Behind))
	}
	if d.HeldKeys > 0 {
		p.Line("ordering keys held by dead letters: %s. To list them: sealmq mailbox explain %s", count(d.HeldKeys),
			d.Name)
	}
	if d.Retained > 0 {
		p.Line("acknowledged and retained: %s (%s)", count(d.Retained), human.Bytes(int64(d.RetainedBytes)))
	}
	if d.UploadBytes > 0 {
		p.Line("unfinished uploads: %s. To list them: sealmq upload ls %s", human.Bytes(int64(d.UploadBytes)), d.Name)
	}
	if d.Unreadable > 0 {
		p.Line("unreadable: %s, sealed to lost keys. If the lost identity's file turns up, take over its keys: "+
			"sealmq mailbox reclaim --former-key FILE --yes. To delete them: sealmq mailbox discard "+
			"%s", count(d.Unreadable), d.Name)
	}
	if d.LifeUnsigned {
		p.Line("messages expire after 14 days, because the key of %s has not signed the TTL. As %[1]s, run: "+
			"sealmq mailbox set %s ttl=TIME", d.Owner, d.Name)
	}
	if d.ReceiptsUnsigned {
		p.Line("receipts are not signed, because the key of %s has not signed that setting. As %[1]s, run: "+
			"sealmq mailbox set %s receipts=signed", d.Owner, d.Name)
	}
	if d.KeysLastUnsigned {
		p.Line("keys expire after 30 days, because the key of %s has not signed keys-last. As %[1]s, run: "+
			"sealmq mailbox set %s keys-last=%s", d.Owner, d.Name, d.Settings["keys-last"])
	}
	if at := time.Time(d.KeysFrom); !at.IsZero() {
		p.Line("sends can fail, because a wrong clock has dated the keys %s. As %s, with a correct clock, run: "+
			"sealmq mailbox create %s --ensure", at.UTC().Format(time.RFC3339), d.Owner, d.Name)
	}
	if at := time.Time(d.KeysUntil); !at.IsZero() {
		p.Line("%s has not received for a long time: sends will fail from %s until it receives again", d.Owner,
			at.UTC().Format(time.DateOnly))
	}
	if d.Expired+d.Dropped > 0 {
		p.Line("removed unread: %s expired, %s dropped to free space", count(d.Expired), count(d.Dropped))
	}
	var all []string
	for _, s := range d.Ordered {
		all = append(all, s.String())
	}
	if len(all) > 0 {
		p.Line("%s", strings.Join(all, " "))
	}
	renderLabels(p, "label ", d.Labels)
	if d.LabelsError != "" {
		p.Line("the labels cannot be shown (%s). For details: sealmq mailbox label %s", d.LabelsError, d.Name)
	}
}

// MailboxList is one page of "mailbox ls".
type MailboxList struct {
	Kind  string    `json:"kind"`
	Items []Mailbox `json:"items"`
	Next  string    `json:"next"`

	MissingGroups []uint16 `json:"missing_groups,omitempty"` // unreachable, so the list lacks their mailboxes
}

func (d MailboxList) Render(p *Page) { renderMailboxTable(p, d.Items) }

// MailboxesCreated is the list that `mailbox create` prints for several mailboxes. People see one result for each.
type MailboxesCreated struct{ MailboxList }

func (d MailboxesCreated) Render(p *Page) {
	for _, m := range d.Items {
		p.Line("%-11s %s", cmp.Or(m.Code, m.Existed, "created"), m.Name)
	}
}

// Reclaimed is the result of "mailbox reclaim".
type Reclaimed struct {
	Kind  string   `json:"kind"`
	Names []string `json:"names"`
}

func (d Reclaimed) Render(p *Page) {
	for _, name := range d.Names {
		p.Line("reclaimed %s", name)
	}
	if len(d.Names) == 0 {
		p.Line("nothing to reclaim: the mailboxes of this name already use this identity's keys")
	}
}

// Discarded is the result of "mailbox discard".
type Discarded struct {
	Kind     string `json:"kind"`
	Mailbox  string `json:"mailbox"`
	Messages int    `json:"messages"`
}

func (d Discarded) Render(p *Page) {
	p.Line("removed from %s: %s", d.Mailbox, count(d.Messages))
}

// Explanation is the result of "mailbox explain".
type Explanation struct {
	Condition
	Causes []Finding `json:"causes"`
	Held   []HeldKey `json:"held,omitempty"` // up to 20 of the held keys, the oldest dead letter first
	// ForSender means that the caller lacks the stat permission. Only the name, the troubles and the causes are set.
	ForSender bool `json:"for_sender,omitempty"`

	Receiving *Receiving `json:"receiving,omitempty"`
}

// HeldKey is an ordering key whose messages wait for a dead letter.
type HeldKey struct {
	KeyHash string `json:"key_hash,omitempty"` // absent if the dead letter holds a whole strict mailbox
	Seq     uint64 `json:"seq,string"`         // of the dead letter
	Waiting uint64 `json:"waiting"`
}

// HeldKeysOf describes the held keys that a node has named.
func HeldKeysOf(c client.Condition) (all []HeldKey) {
	for _, k := range c.Ordering().Held {
		held := HeldKey{Seq: k.Seq, Waiting: k.Waiting}
		if !k.Strict {
			held.KeyHash = hex.EncodeToString(k.Key[:])
		}
		all = append(all, held)
	}
	return all
}

func (d Explanation) Render(p *Page) {
	if !d.ForSender {
		renderConditionTable(p, []Condition{d.Condition})
	}
	for _, f := range d.Causes {
		f.Render(p)
	}
	if len(d.Causes) == 0 && d.ForSender {
		p.Line("nothing is known to stop your sends. To see the messages, you need the stat permission")
	} else if len(d.Causes) == 0 {
		p.Line("no messages are waiting")
	}
	if d.Receiving != nil {
		d.Receiving.render(p, d.Name)
	}
}

// Condition is a mailbox with its number of receivers and its health problems.
type Condition struct {
	Mailbox
	Receivers uint64   `json:"receivers"`
	AgeMS     uint64   `json:"age_ms"` // the longest that a message has waited
	Troubles  []string `json:"troubles"`
}

// ConditionOf describes a mailbox with the counts of c. Inside a list, kind is empty.
func ConditionOf(kind string, box client.Mailbox, c client.Condition) Condition {
	box.Ready, box.Leased, box.Parked, box.Dead, box.Bytes = c.Ready, c.Leased, c.Delayed, c.Dead, c.Bytes
	order := c.Ordering()
	box.Behind, box.HeldKeys = order.Behind, order.HeldKeys
	return Condition{MailboxOf(kind, box), c.Receivers, c.WaitedMillis, append([]string{}, c.Troubles.Names()...)}
}

func renderConditionTable(p *Page, items []Condition) {
	tabulateWithBehind(p, items, "NAME, READY, LEASED, DELAYED, DEAD, BYTES, AGE, RECEIVERS, OWNER, TROUBLE",
		func(m Condition) []string {
			return []string{
				m.Name, count(m.Ready), count(m.Leased), count(m.Delayed), count(m.Dead), human.Bytes(int64(m.Bytes)),
				human.Span(int64(m.AgeMS / 1000)), count(m.Receivers), m.Owner, strings.Join(m.Troubles, ","),
			}
		})
}

// Survey is the result of "mailbox ls" with --sort or --trouble.
type Survey struct {
	Kind  string      `json:"kind"`
	Items []Condition `json:"items"`
	Next  string      `json:"next"`
	Found uint64      `json:"found"` // the number of matches, regardless of --limit
}

func (d Survey) Render(p *Page) { renderConditionTable(p, d.Items) }

// Exported is the result of "export".
type Exported struct {
	Kind  string         `json:"kind"`
	File  string         `json:"file"`
	Items []ExportedItem `json:"items"`
}

func (d Exported) Render(p *Page) {
	Tabulate(p, d.Items, "MAILBOX, MESSAGES, KEYS", func(it ExportedItem) []string {
		keys := "left out"
		if it.Keys {
			keys = "included"
		}
		return []string{it.Mailbox, count(it.Messages), keys}
	})
}

// ExportedItem is one exported mailbox.
type ExportedItem struct {
	Mailbox  string `json:"mailbox"`
	Messages uint64 `json:"messages"`
	Keys     bool   `json:"keys"`
}

// Imported is the result of "import".
type Imported struct {
	Kind  string         `json:"kind"`
	Items []ImportedItem `json:"items"`
}

func (d Imported) Render(p *Page) {
	Tabulate(p, d.Items, "MAILBOX, STORED, IMPORTED BEFORE, EXPIRED", func(it ImportedItem) []string {
		return []string{it.Mailbox, count(it.Messages), count(it.Present), count(it.Expired)}
	})
	for _, it := range d.Items {
		if len(it.Unmatched) > 0 {
			p.Line("%s has %s scheduled message(s) that are not in the export. If they were cancelled in the old "+
				"cluster, delete them:",
				it.Mailbox, count(len(it.Unmatched)))
			p.Line("  sealmq scheduled cancel %s %s", it.Mailbox, strings.Trim(fmt.Sprint(it.Unmatched), "[]"))
		}
		if len(it.UnmatchedDead) > 0 {
			p.Line("%s has %s dead letter(s) that are not dead in the export, and that may hold their ordering keys. "+
				"Discard those that were handled in the old cluster, and requeue the others:",
				it.Mailbox, count(len(it.UnmatchedDead)))
			p.Line("  sealmq dead requeue %s %s", it.Mailbox, strings.Trim(fmt.Sprint(it.UnmatchedDead), "[]"))
		}
	}
}

// ImportedItem is one imported mailbox.
type ImportedItem struct {
	Mailbox  string `json:"mailbox"`
	Messages uint64 `json:"messages"`
	Present  uint64 `json:"present"`
	Expired  uint64 `json:"expired"`
	// Unmatched are the numbers of scheduled messages that the mailbox has and the export lacks.
	Unmatched []Uint64 `json:"unmatched,omitempty"`
	// UnmatchedDead are the numbers of the mailbox's dead letters that are not dead letters in the export.
	UnmatchedDead []Uint64 `json:"unmatched_dead,omitempty"`
	// ReceiptsDropped counts the stored messages that ask for a receipt and will get none.
	ReceiptsDropped uint64 `json:"receipts_dropped,omitempty"`
}

// Unpacked is one message that "unpack" read from an export.
type Unpacked struct {
	Kind        string `json:"kind"`
	Mailbox     string `json:"mailbox"`
	Seq         uint64 `json:"seq,string"`
	ID          string `json:"id"`
	Sender      string `json:"sender"`
	Trust       string `json:"trust"`
	SentAt      Time   `json:"sent_at"`
	StoredAt    Time   `json:"stored_at"`
	Due         Time   `json:"due_at"`
	Dead        bool   `json:"dead"`
	Retained    bool   `json:"retained,omitempty"` // it had been acknowledged
	ContentType string `json:"content_type,omitempty"`
	ReplyTo     string `json:"reply_to,omitempty"`
	Correlation []byte `json:"correlation,omitempty"`
	Bytes       int64  `json:"bytes"`
	Body        []byte `json:"body"` // null if the body was written to a file or cannot be opened
	File        string `json:"file,omitempty"`
	Error       string `json:"error,omitempty"`

	Headers  map[string]string `json:"headers,omitempty"`
	Priority string            `json:"priority,omitempty"` // absent if it is normal

	Receipt *Receipt `json:"receipt,omitempty"` // set if the item is a receipt of the cluster, which has no body
}

func (d Unpacked) Render(p *Page) {
	name := cmp.Or(d.File, fmt.Sprintf("%s seq %d", d.Mailbox, d.Seq))
	if d.Error != "" {
		p.Line("%s: %s", name, d.Error)
		return
	}
	if r := d.Receipt; r != nil {
		p.Line("%s: message %s in %s is %s (%s)", name, r.ID, cmp.Or(r.Mailbox, "a deleted mailbox"), r.Outcome,
			ClustersWord)
		return
	}
	p.Line("%s from %s (%s), %s, stored %s", name, d.Sender, d.Trust, human.Bytes(d.Bytes), d.StoredAt)
}

// Erasure is the content of a certificate of erasure.
type Erasure struct {
	Kind         string        `json:"kind"`
	State        string        `json:"state"` // complete or outstanding
	Name         string        `json:"name"`
	ID           string        `json:"id"`
	Cluster      string        `json:"cluster"`
	Restored     bool          `json:"restored"`
	AskedAt      Time          `json:"asked_at"`
	Nodes        []ErasureNode `json:"nodes"`
	Backups      bool          `json:"backups"`
	Shipped      bool          `json:"ledger_shipped"`
	SecretsUntil Time          `json:"in_backups_until"`
	Outstanding  []string      `json:"outstanding"`
}

// ErasureOf describes a certificate of erasure.
func ErasureOf(e *admin.Erasure) Erasure {
	d := Erasure{
		Kind: "Erasure", State: "complete", Name: e.Name, ID: hex.EncodeToString(e.ID[:]), Cluster: e.Cluster,
		Restored: e.Restored, AskedAt: Time(e.Asked), Backups: e.Backups, Shipped: e.Shipped,
		SecretsUntil: Time(e.SecretsUntil), Outstanding: append([]string{}, e.Outstanding()...),
	}
	if len(d.Outstanding) > 0 {
		d.State = "outstanding"
	}
	for _, n := range e.Nodes {
		d.Nodes = append(d.Nodes, ErasureNode{n.Node, n.Erased, Time(n.Signed)})
	}
	return d
}

func (d Erasure) Render(p *Page) {
	rows := [][]string{
		{"erasure", d.State}, {"mailbox", cmp.Or(d.Name, "-")}, {"id", d.ID}, {"cluster", d.Cluster},
		{"asked for", d.AskedAt.String()},
	}
	for _, n := range d.Nodes {
		if n.Erased {
			rows = append(rows, []string{"erased", fmt.Sprintf("node %s, signed %s", n.Node, n.SignedAt)})
		}
	}
	if !d.Backups {
		rows = append(rows, []string{"backups", "not set up"})
	} else if d.Shipped {
		rows = append(rows, []string{"ledger", "stored at the destination: a restore cannot recover the mailbox"})
	}
	for _, left := range d.Outstanding {
		rows = append(rows, []string{"outstanding", left})
	}
	rows = append(rows, []string{"not covered", "copies, exports and former backup destinations"})
	rows = append(rows, []string{"not covered", "the rows in a sender's outbox"})
	if d.Backups {
		rows = append(rows, []string{"not covered", "the object store's soft deletes, replicas and snapshots"})
	}
	if d.Restored {
		rows = append(rows, []string{"not covered", "disks and backups of the cluster that this one was restored from"})
	}
	p.Table(nil, rows)
}

// ErasureNode reports whether one node has erased the mailbox.
type ErasureNode struct {
	Node     string `json:"node"`
	Erased   bool   `json:"erased"`
	SignedAt Time   `json:"signed_at"`
}
