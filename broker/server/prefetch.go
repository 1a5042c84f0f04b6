package server

// prefetchAtOnce is how many mailboxes of a request are looked up together, so that their waits for memory overlap.
const prefetchAtOnce = 16

// prefetchBatchAt returns the next prefetchAtOnce mailboxes if index i begins such a batch, and nil otherwise.
func prefetchBatchAt(mailboxes [][16]byte, i int) [][16]byte {
	if i%prefetchAtOnce != 0 {
		return nil
	}
	return mailboxes[i:min(i+prefetchAtOnce, len(mailboxes))]
}
