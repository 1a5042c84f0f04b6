package sqs

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// numbered returns a lookup that takes a millisecond, and puts the number of its call into the queue's maxSize.
func numbered(calls *int) func() (*queue, error) {
	return func() (*queue, error) {
		*calls++
		q := &queue{maxSize: *calls}
		time.Sleep(time.Millisecond)
		return q, nil
	}
}

func TestQueueCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cache queueCache
		var calls int
		want := func(number int) {
			if q, err := cache.get(t.Context(), "jobs", numbered(&calls)); err != nil || q.maxSize != number {
				t.Errorf("got %+v and %v, want the result of lookup %d", q, err, number)
			}
		}
		for range 10 {
			go want(1)
		}
		time.Sleep(queueFresh - time.Millisecond)
		want(1)
		time.Sleep(time.Millisecond)
		want(2)

		// A lookup that began before a change must not hide that change.
		cache.forget("jobs")
		go want(3)
		synctest.Wait()
		cache.forget("jobs")
		time.Sleep(2 * time.Millisecond)
		want(4)

		cache.forget("jobs")
		cache.get(t.Context(), "jobs", func() (*queue, error) { return nil, errors.New("not found") })
		want(5)

		// The caller that goes away does not fail those that wait for its lookup.
		cache.forget("jobs")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		go cache.get(ctx, "jobs", func() (*queue, error) { <-ctx.Done(); return nil, ctx.Err() })
		synctest.Wait()
		want(6)

		for i := range maxCachedQueues + 1 {
			cache.get(t.Context(), fmt.Sprint(i), func() (*queue, error) { return new(queue), nil })
		}
		if len(cache.lookups) > maxCachedQueues {
			t.Errorf("the cache has %d queues", len(cache.lookups))
		}
	})
}
