package wire

// The limits of an organisation's statements. docs/reference/formats.md describes a statement.
const (
	StatementBytes = 768 // the size of one statement
	StatementItems = 256 // the statements in a StatementPut, or in a page
)

// StatementPut stores statements that an organisation has signed, or withdraws titles. The reply is [Done].
type StatementPut struct {
	Withdraw   bool // remove the titles that say the same as Statements, and have the same signer
	Statements [][]byte
	Options    Options
}

// StatementList requests a page of the statements that the cluster stores. The reply is a [StatementListReply].
type StatementList struct {
	Name    string // only statements about this service; empty for all statements
	Mailbox string // with Name: also list the titles that let it own this mailbox
	After   []byte // empty, or Next of the previous page
	Options Options
}

// StatementListReply is the reply to a [StatementList]. A client must verify every statement.
type StatementListReply struct {
	Statements [][]byte
	Next       []byte // empty if this is the last page
	Options    Options
}

// helloRenewal is an option of a HelloReply, without a value.
const helloRenewal = 1

// SetUrgentRenewal tells the client that a renewal of its certificate is waiting, and changes which names it accepts.
func (m *HelloReply) SetUrgentRenewal() { m.Options = m.Options.Set(helloRenewal, nil) }

// UrgentRenewal reports whether [HelloReply.SetUrgentRenewal] was called.
func (m *HelloReply) UrgentRenewal() bool { return m.Options.has(helloRenewal) }
