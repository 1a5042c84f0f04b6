package clienttest_test

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
)

func TestReceiptsFollowTheirMailbox(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, cluster *clienttest.Cluster) {
		ctx := t.Context()
		ann, sam := signingAnn(t, cluster)
		long := []client.Setting{client.TTLSetting(200 * oneDay), client.KeysLastSetting(true)}
		sure(ann.SetMailbox(ctx, "box", long...))
		sure(sam.SetMailbox(ctx, "receipts", long...))
		sure(sam.CreateMailbox(ctx, "usual", client.With(client.KeysSetting(false)))) // A send does not renew these.
		sure(sam.CreateMailbox(ctx, "extended", client.With(long...)))
		sam.restart() // The client that has created the mailboxes would renew their keys.
		cluster.Advance(40 * oneDay)

		_, err := sam.Send(ctx, "box", nil, client.ReceiptTo("usual"))
		wantCode(t, err, client.CodeReceiptUndeliverable)
		sam.send("extended", client.ReceiptTo("extended"))
		sam.send("signed", toReceipts)
		ann.gets("extended", "signed")
		sure(sam.ReceiveReceipts(ctx, "usual")) // This renews its keys, as the error advises.
		sam.send("renewed", client.ReceiptTo("usual"))
		sam.send("removed", toReceipts)
		sure(0, ann.DeleteMailbox(ctx, "box"))
		time.Sleep(10 * time.Second)

		cluster.Advance(190 * oneDay)
		if all := sam.receipts(2); all[0].Proof == nil || all[1].Outcome != client.ReceiptRemoved {
			t.Errorf("the receipts are %+v and %+v", all[0], all[1])
		}
	})
}
