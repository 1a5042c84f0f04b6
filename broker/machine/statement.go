package machine

import (
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// StatementPut writes and deletes statements that organisations have signed. The machine does not read statements. The
// node that proposes the command has verified them, and has chosen which older ones they replace. Two nodes that do so
// concurrently can at most leave an older statement in place, which the organisation has signed too.
type StatementPut struct{ Items []StatementItem }

// StatementItem writes a statement, or deletes one if Statement is empty.
type StatementItem struct {
	ID        storage.StatementID
	Statement []byte
}

// Append appends the command to an entry.
func (c *StatementPut) Append(dst []byte) []byte {
	return frame(c.AppendFields(begin(dst, KindStatementPut)), len(dst))
}

// AppendFields appends only the fields of the command, in the form that nodes use to forward it.
func (c *StatementPut) AppendFields(dst []byte) []byte {
	dst = codec.AppendUvarint(dst, uint64(len(c.Items)))
	for i := range c.Items {
		dst = codec.AppendBytes(append(dst, c.Items[i].ID[:]...), c.Items[i].Statement)
	}
	return dst
}

// ReadFields reads what AppendFields has written.
func (c *StatementPut) ReadFields(r *codec.Reader) {
	c.Items = make([]StatementItem, r.Count(MaxStatementItems, 33))
	for i := range c.Items {
		c.Items[i] = StatementItem{r.Array32(), r.Bytes(MaxStatementBytes)}
	}
}

func (c *StatementPut) decode(r *codec.Reader, _ *names) { c.ReadFields(r) }

// putStatements stores each of the command's statements under its ID. It never refuses.
func (c *Control) putStatements(cmd *StatementPut, _ *Outcome) {
	for _, item := range cmd.Items {
		c.batch.PutStatement(item.ID, item.Statement)
	}
}

// TitleWithdraw records the withdrawal of a title, also in the ledger. Nodes neither take nor show the titles that it
// covers, so it needs no order with a [StatementPut].
type TitleWithdraw struct {
	Principal  string // who withdraws
	Subject    string
	Withdrawal storage.Withdrawal
}

// Append appends the command to an entry.
func (c *TitleWithdraw) Append(dst []byte) []byte {
	start := len(dst)
	dst = appendPrincipal(appendPrincipal(begin(dst, KindTitleWithdraw), c.Principal), c.Subject)
	return frame(c.Withdrawal.Append(dst), start)
}

func (c *TitleWithdraw) decode(r *codec.Reader, n *names) {
	*c = TitleWithdraw{n.read(r), string(r.Bytes8()), storage.ReadWithdrawal(r)}
}

// withdrawTitle stores the withdrawal of a subject's title, and enters it in the ledger. It never refuses.
func (c *Control) withdrawTitle(cmd *TitleWithdraw, _ *Outcome) {
	c.batch.PutWithdrawal(cmd.Subject, &cmd.Withdrawal)
	c.appendToLedger(storage.LedgerEntry{
		Kind: storage.LedgerWithdrawal, Principal: cmd.Principal, Subject: cmd.Subject, Withdrawal: cmd.Withdrawal,
	})
}
