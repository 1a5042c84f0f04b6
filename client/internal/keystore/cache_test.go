package keystore

import "testing"

func TestCacheStaysWithinItsLimit(t *testing.T) {
	var cache ringCache
	stored := &storedRing{ring: testRing(t)}
	each := entryBytes + stored.ring.CountBytes()
	for i := range 2 * maxCachedBytes / each {
		mailbox := [16]byte{byte(i), byte(i >> 8)}
		cache.put(mailbox, stored)
		cache.put(mailbox, stored)
		if cache.get(mailbox) != stored {
			t.Fatal("the newest keyring was dropped")
		}
	}
	if len(cache.rings) != maxCachedBytes/each || cache.bytes != len(cache.rings)*each {
		t.Errorf("%d keyrings of %d bytes count as %d", len(cache.rings), each, cache.bytes)
	}
}
