package backup

import "sync"

// smallInFlight is how many listings, deletions or reads of small files are under way at a time.
const smallInFlight = 16

// inParallel calls fn with all items at once, and returns the results in their order.
func inParallel[Item, Result any](items []Item, fn func(Item) (Result, error)) ([]Result, []error) {
	results := make([]Result, len(items))
	errs := make([]error, len(items))
	var calls sync.WaitGroup
	for i, item := range items {
		calls.Go(func() { results[i], errs[i] = fn(item) })
	}
	calls.Wait()
	return results, errs
}
