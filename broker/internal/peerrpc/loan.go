package peerrpc

import "slices"

// Loan lets the node that writes a backup read a group from another node. The writer requests one part at a time, and
// fetches the part's result in pages. It repeats a call with the same turn until it has the page, so a lost reply can
// neither skip a page nor repeat one.
type Loan struct {
	Group uint16
	Point [16]byte
	Turn  uint64 // 1 for [LoanOpen], and one more after each page
	Part  []byte // one of the other requests in this file; see [AppendRequest]

	Reply LoanPage
}

func (*Loan) Op() Op { return 23 }

func (c *Loan) RequestFields(f *Fields) {
	U16(f, &c.Group)
	f.ID(&c.Point)
	U64(f, &c.Turn)
	Rest(f, &c.Part)
	f.Require(c.Turn > 0 && c.Opens() == (c.Turn == 1))
}

func (c *Loan) ReplyFields(f *Fields) {
	f.Version()
	U8(f, &c.Reply.State)
	f.Require(c.Reply.State <= LoanFailed)
	Rest(f, &c.Reply.Data)
}

// Opens reports whether the part is a [LoanOpen].
func (c *Loan) Opens() bool { return len(c.Part) > 0 && Op(c.Part[0]) == new(LoanOpen).Op() }

// LoanPage is a piece of the result of a part.
type LoanPage struct {
	State LoanState
	Data  []byte
}

// LoanState says what a [LoanPage] contains.
type LoanState uint8

// The values of [LoanState].
const (
	LoanWait   LoanState = 0 // nothing, because the page is not ready
	LoanMore   LoanState = 1 // whole records; [LoanNext] fetches further ones
	LoanLast   LoanState = 2 // the last records of the result
	LoanFailed LoanState = 3 // the reason why the loan is over
)

// MaxLoanBounds is the maximum number of log indexes in a [LoanWeigh].
const MaxLoanBounds = 64 << 10

// LoanNext asks for the next page of the previous part.
type LoanNext struct{}

func (*LoanNext) Op() Op { return 0 }

func (*LoanNext) RequestFields(f *Fields) { f.End() }

// LoanOpen begins a loan. Its result is the log index of the point, as a uvarint.
type LoanOpen struct{}

func (*LoanOpen) Op() Op { return 1 }

func (*LoanOpen) RequestFields(f *Fields) { f.End() }

// LoanRows asks for the rows at the point. Each record is a key and a value with uvarint lengths.
type LoanRows struct{}

func (*LoanRows) Op() Op { return 2 }

func (*LoanRows) RequestFields(f *Fields) { f.End() }

// LoanHasPoint asks whether the rows contain the point of an earlier backup. Its result is a u8.
type LoanHasPoint struct {
	Point [16]byte
}

func (*LoanHasPoint) Op() Op { return 3 }

func (c *LoanHasPoint) RequestFields(f *Fields) {
	f.ID(&c.Point)
	f.End()
}

// LoanWeigh asks for the number of live messages, and then the live bytes between each two bounds, as uvarints.
type LoanWeigh struct {
	Bounds []uint64 // ascending log indexes
}

func (*LoanWeigh) Op() Op { return 4 }

func (c *LoanWeigh) RequestFields(f *Fields) {
	restList(f, 8, &c.Bounds, MaxLoanBounds, func(index *uint64) { U64(f, index) })
	f.Require(len(c.Bounds) >= 2 && slices.IsSorted(c.Bounds))
}

// LoanRelease ends the scan of the rows at the point. The three parts above fail afterwards.
type LoanRelease struct{}

func (*LoanRelease) Op() Op { return 5 }

func (*LoanRelease) RequestFields(f *Fields) { f.End() }

// LoanBodies asks for the live bodies of the entries in [From, To), encoded as in a backup.
type LoanBodies struct {
	From, To uint64
}

func (*LoanBodies) Op() Op { return 6 }

func (c *LoanBodies) RequestFields(f *Fields) {
	U64(f, &c.From)
	U64(f, &c.To)
	f.End()
}

// LoanSecrets asks for the mailboxes' secrets, encoded as in a backup.
type LoanSecrets struct {
	LedgerEntries uint64 // the erasures among these first entries must take effect before
}

func (*LoanSecrets) Op() Op { return 7 }

func (c *LoanSecrets) RequestFields(f *Fields) {
	U64(f, &c.LedgerEntries)
	f.End()
}

// LoanCheck succeeds if the replica is still running.
type LoanCheck struct{}

func (*LoanCheck) Op() Op { return 8 }

func (*LoanCheck) RequestFields(f *Fields) { f.End() }

// LoanExactness asks whether the bodies and secrets were those of the point. Its result is a u8, the code of package
// exactness.
type LoanExactness struct{}

func (*LoanExactness) Op() Op { return 9 }

func (*LoanExactness) RequestFields(f *Fields) { f.End() }
