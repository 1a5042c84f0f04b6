package server

import "sync/atomic"

// budget counts memory that many holders share. It never refuses any: a holder checks whether the budget is used up
// before it takes memory for something that can wait.
type budget struct {
	limitBytes int64
	used       atomic.Int64
}

func (b *budget) add(bytes int) { b.used.Add(int64(bytes)) }
func (b *budget) usedUp() bool  { return b.used.Load() > b.limitBytes }
