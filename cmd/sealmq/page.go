package main

import "iter"

// pageOf returns the first items of a list, and whether more follow.
func pageOf[T any](list iter.Seq2[T, error], limit int) (page []T, more bool, _ error) {
	for item, err := range list {
		if err != nil || len(page) == limit {
			return page, err == nil, err
		}
		page = append(page, item)
	}
	return page, false, nil
}
