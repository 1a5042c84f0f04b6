package sqs_test

import (
	"strings"
	"testing"
)

func TestSenderListsAQueueByItsWholeName(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.create("orders")
		w.create("orders2")
		w.create("secret")
		sender := w.sidecar("sender")
		w.cluster.RemoveGrants("sender")
		for _, mailbox := range []string{"orders", "orders2", "missing"} {
			w.cluster.Grant("sender", "send", mailbox)
		}
		for prefix, want := range map[string]int{"orders": 1, "order": 0, "": 0, "secret": 0, "missing": 0, "%": 0} {
			if names, _ := sender.list("ListQueues", obj{"QueueNamePrefix": prefix}); len(names) != want {
				t.Errorf("%q lists %v", prefix, names)
			}
		}
		if names, _ := w.list("ListQueues", obj{"QueueNamePrefix": "orders", "MaxResults": 1}); len(names) != 2 {
			t.Errorf("the owner lists %v", names)
		}
	})
}

func TestRefusedNameWithAHyphenLeadsToThePrefix(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		s := w.sidecar("billing")
		w.cluster.RemoveGrants("billing")
		w.cluster.Grant("billing", "manage", "billing.>")
		for name, isAdvised := range map[string]bool{"billing-orders": true, "orders": false} {
			text := s.fails("AccessDenied", "CreateQueue", obj{"QueueName": name})
			if strings.Contains(text, "--sqs-prefix") != isAdvised {
				t.Errorf("%s: %s", name, text)
			}
		}
	})
}
