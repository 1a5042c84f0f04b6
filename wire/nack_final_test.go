package wire

import "testing"

func TestLeaseReplySaysWhoDied(t *testing.T) {
	var sent, m LeaseReply
	sent.Add(CodeLeaseLost, 7)
	sent.AddDied(2)
	sent.Add(CodeOK, BatchItems-10)
	sent.AddDied(1)
	if err := m.Decode(sent.Append(nil)); err != nil || len(m.Runs) != 2 {
		t.Fatal(m.Runs, err)
	}
	for i := -1; i <= BatchItems; i++ {
		if m.Died(i) != (i == 7 || i == 8 || i == BatchItems-1) {
			t.Errorf("position %d: %v", i, m.Died(i))
		}
	}
}
