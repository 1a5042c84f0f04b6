package restore

import (
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
)

// resumeReceipts makes the outbox of a group agree with the cursors of its targets. An inexact backup has the groups
// at different times, so a target may have taken receipts that the restored outbox never had. New receipts would
// get the same numbers, and the target would skip them.
func (r *restorer) resumeReceipts(a *amendment, group uint16) error {
	for in := uint16(1); int(in) <= r.o.Groups; in++ {
		rows := r.stores.Reader(in)
		err := rows.EachReceiptsTaken(func(number uint64, taken *storage.ReceiptsTaken) error {
			through := taken.Through(group)
			if through == 0 {
				return nil
			}
			mb, err := rows.Mailbox(number)
			if err != nil {
				return err
			}
			drop := machine.ReceiptsDrop{
				Target: storage.ReceiptTarget{Group: in, Number: number, ID: mb.ID}, Through: through,
			}
			q, err := a.rows.ReceiptQueue(&drop.Target)
			for range q.Len()/machine.ReceiptsAtOnce + 1 {
				a.addCommand(drop.Append)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}
