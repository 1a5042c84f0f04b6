package wire

// nackFinal is the option of a nack that makes a failure the last one. It has no value. It is not critical: a node that
// skips it counts an ordinary failure, and its answer shows that the messages are not dead.
const nackFinal = 1

// SetFinal says, with [NackReject], that the messages are dead at once.
func (m *Nack) SetFinal() { m.Options = m.Options.Set(nackFinal, nil) }

// Final reports whether the messages are to be dead at once.
func (m *Nack) Final() bool {
	_, ok := m.Options.Get(nackFinal)
	return ok && m.Code == NackReject
}

// leaseDied is the option of a lease reply that says which messages died of a nack: a bit for each number of the
// request, from the lowest bit of the first byte on.
const leaseDied = 1

// AddDied is [LeaseReply.Add] with [CodeOK] for messages that have failed for good.
func (m *LeaseReply) AddDied(count uint32) {
	var first uint32
	for _, run := range m.Runs {
		first += run.Count
	}
	bits, _ := m.Options.Get(leaseDied)
	for i := first; i < first+count; i++ {
		for len(bits) <= int(i/8) {
			bits = append(bits, 0)
		}
		bits[i/8] |= 1 << (i % 8)
	}
	m.Options = m.Options.Set(leaseDied, bits)
	m.Add(CodeOK, count)
}

// Died reports whether the message at a position of the request has failed for good.
func (m *LeaseReply) Died(i int) bool {
	bits, _ := m.Options.Get(leaseDied)
	return i >= 0 && i/8 < len(bits) && bits[i/8]&(1<<(i%8)) != 0
}
