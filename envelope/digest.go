package envelope

import (
	"crypto/hmac"
	"crypto/sha256"
)

// Digest returns a MAC of data under a key of this session that only those with the mailbox's keys can derive. A
// receiver uses it to recognise a message again. Neither a node nor the sender can compute it, so they cannot search
// for a second message with the same digest, even if it is truncated.
func (s *ReceiveSession) Digest(data []byte) (sum [sha256.Size]byte) {
	key := s.digestKey()
	defer clear(key[:])
	mac := hmac.New(sha256.New, key[:])
	mac.Write(data)
	mac.Sum(sum[:0])
	return sum
}
