package receipts

import (
	"testing"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/internal/question"
	"github.com/sealmq/sealmq/broker/internal/question/questiontest"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
)

func TestQuestionsSurviveEncoding(t *testing.T) {
	id, some, target := [16]byte{1}, []byte("some"), storage.ReceiptTarget{Group: 1, Number: 2, ID: [16]byte{3}}
	form := machine.ReceiptForm{Session: 1, Epoch: 2, NotAfterMinutes: 3, Digest: id, Record: some}
	questiontest.CheckEncodings(t, question.NewTable(new(Service).Questions()...), []peerrpc.Call{
		&sealQuestion{target, id, some, some},
		&delayedQuestion{target, 1, 2},
		&shipment{[]machine.ReceiptsPut{{
			Target: target, Source: 2, First: 3,
			Sessions: []machine.SessionItem{{ID: id, NotAfterMinutes: 1, Header: some}},
			Items:    []machine.ReceiptItem{{EndedMillis: 1, Cluster: form, Sealed: &form}, {Cluster: form}},
		}}, []putResult{{1, true, false}, {2, false, true}}},
	})
}
