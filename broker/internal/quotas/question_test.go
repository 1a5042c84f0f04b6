package quotas

import (
	"testing"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/internal/question"
	"github.com/sealmq/sealmq/broker/internal/question/questiontest"
)

func TestQuestionsSurviveEncoding(t *testing.T) {
	id := [16]byte{1}
	table := question.NewTable(append(new(Storage).Questions(), new(Mailboxes).Questions()...)...)
	questiontest.CheckEncodings(t, table, []peerrpc.Call{
		&bytesQuestion{"a", []ownerBytes{{"a", 1}}},
		&evictQuestion{[]ownerBytes{{"a", 2}}, []ownerBytes{{"a", 1}}},
		&usageQuestion{id, true, 1, 2, []ownerUsage{{id, 3}}},
	})
}
