package model

// ask sends the message "a", which asks for a receipt.
func (h *script) ask() { h.sendAs(Message{Label: "a", WantsReceipt: true}, Succeeded) }

// tell records receipts for the message "a" with confirmed acks, and then that there are no more.
func (h *script) tell(outcomes ...string) {
	for _, outcome := range outcomes {
		h.finish(h.Told(Receipt{Sender: "alice", Mailbox: box, ID: "a", Outcome: outcome}), Succeeded)
	}
	h.ReceiptsDrained()
}

var receiptHistories = []history{
	{"removal has no receipt", "gets a receipt", Settings{}, func(h *script, broken bool) {
		h.ask()
		h.purge(AllStates)
		h.tell(either(broken, []string{"removed"}, nil)...)
	}},
	{"ack after a requeue has no receipt", "gets a receipt", Settings{}, func(h *script, broken bool) {
		h.ask()
		h.settle(h.get("a", 1, 0), Final)
		h.act(Requeue, "a")
		h.settle(h.get("a", 2, 0), Ack)
		h.tell(either(broken, []string{"dead", "acknowledged"}, []string{"dead"})...)
	}},
	{"death has no receipt", "gets a receipt", Settings{}, func(h *script, broken bool) {
		h.ask()
		h.settle(h.get("a", 1, 0), Final)
		h.act(Requeue, "a")
		h.settle(h.get("a", 2, 0), Ack)
		h.tell(either(broken, []string{"dead", "acknowledged"}, []string{"acknowledged"})...)
	}},
	{"restore loses a receipt", "gets a receipt", Settings{}, func(h *script, broken bool) {
		h.ask()
		during := h.Snapshot()
		h.settle(h.get("a", 1, 0), Ack)
		h.finish(during, Succeeded)
		h.restore(either(broken, during, h.snapshot()))
		h.tell()
	}},
	{"purged message is told as acknowledged", "is true", Settings{}, func(h *script, broken bool) {
		h.ask()
		h.purge(AllStates)
		h.tell(either(broken, "removed", "acknowledged"))
	}},
	{"message is told as expired too early", "is true", Settings{TTL: day}, func(h *script, broken bool) {
		h.ask()
		h.wait(either(broken, day, day/2))
		h.tell("expired")
	}},
	{"nobody asked for the receipt", "is true", Settings{}, func(h *script, broken bool) {
		h.sendAs(Message{Label: "a", WantsReceipt: !broken}, Succeeded)
		h.settle(h.get("a", 1, 0), Ack)
		h.tell("acknowledged")
	}},
	{"receipt is signed without consent", "is true", Settings{}, func(h *script, broken bool) {
		h.ask()
		h.settle(h.get("a", 1, 0), Ack)
		h.Told(Receipt{"alice", box, "a", "acknowledged", broken, "a"})
		h.tell()
	}},
	{"receipt is signed for another body", "is true", Settings{Signs: true}, func(h *script, broken bool) {
		h.ask()
		h.settle(h.get("a", 1, 0), Ack)
		h.Told(Receipt{"alice", box, "a", "acknowledged", true, either(broken, "a", "b")})
		h.tell()
	}},
	{"receipt is stored twice", "receipt is stored once", Settings{}, func(h *script, broken bool) {
		h.ask()
		h.settle(h.get("a", 1, 0), Ack)
		first := h.Told(Receipt{Sender: "alice", Mailbox: box, ID: "a", Outcome: "acknowledged"})
		h.finish(first, either(broken, Unknown, Succeeded))
		h.tell("acknowledged")
	}},
	{"purged dead letter ends twice", "receipt is stored once", Settings{}, func(h *script, broken bool) {
		h.ask()
		if h.settle(h.get("a", 1, 0), Final); !broken {
			h.act(Requeue, "a")
		}
		h.purge(AllStates)
		h.tell("dead", "removed")
	}},
}
