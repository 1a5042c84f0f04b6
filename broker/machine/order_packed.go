package machine

import (
	"encoding/binary"
	"math/bits"

	"github.com/sealmq/sealmq/storage"
)

// packedQueues holds the queues of ordering keys that are not in use, for all mailboxes of a group. A queue takes about
// 25 bytes here. Without it, each message whose key has rested since the last write would search the store twice.
//
// A stale copy would make replicas differ, so a queue is never both here and in [ordering.keys]. Only a queue in
// ordering.keys can change, and mailbox.keyQueueOf takes it out of here on its way in. A queue is put here only while
// the store has all its changes. Any queue may be dropped at any time.
type packedQueues struct {
	buckets []*queueBucket // nil where there is no queue
	bytes   int            // of the buckets that are not nil
	puts    int            // how many queues were ever put
}

// queueBucket holds the records of the queues with one hash, the oldest first.
//
//	record  u8 length of the record | 8 key | uvarint mailbox | uvarint count<<1, plus 1 if the next two follow |
//	        [uvarint dead | uvarint stalled until] | uvarint distance from the previous sequence number, or from 0 ...
type queueBucket struct {
	used, records uint16
	data          [queueBucketBytes - 4]byte
}

const (
	queueBucketBytes = 512
	// maxPackedBytes holds millions of queues, and bounds how long dropMailbox takes.
	maxPackedBytes = 64 << 20
	// packedSeqs is how many sequence numbers a packed queue keeps. A record's length must fit into a byte.
	packedSeqs = 16
	// packedQueueBytes is the usual size of a record.
	packedQueueBytes = 25
)

func newPackedQueues(limitBytes int) packedQueues {
	const pointerBytes = 8
	return packedQueues{buckets: make([]*queueBucket, min(limitBytes, maxPackedBytes)/(queueBucketBytes+pointerBytes))}
}

// capacity returns about how many queues fit.
func (p *packedQueues) capacity() int { return len(p.buckets) * queueBucketBytes / packedQueueBytes }

// bucketOf returns the place of a queue's bucket. There must be buckets.
func (p *packedQueues) bucketOf(mailbox uint64, key [8]byte) **queueBucket {
	const golden = 0x9E3779B97F4A7C15
	at, _ := bits.Mul64((binary.LittleEndian.Uint64(key[:])+mailbox*golden)*golden, uint64(len(p.buckets)))
	return &p.buckets[at]
}

// put adds a queue that is absent and not empty. seqs is its start, and must include the first message.
func (p *packedQueues) put(mailbox uint64, key [8]byte, row storage.OrderKey, seqs []uint64) {
	if len(p.buckets) == 0 {
		return
	}
	var room [256]byte
	record := appendQueueRecord(room[:0], mailbox, key, row, seqs[:min(len(seqs), packedSeqs)])
	place := p.bucketOf(mailbox, key)
	if *place == nil {
		*place = new(queueBucket)
		p.bytes += queueBucketBytes
	}
	b := *place
	p.puts++
	for int(b.used)+len(record) > len(b.data) {
		// If the oldest went, keys that take turns would all be gone before their turn. The newer half stays, because
		// it may have been read ahead.
		b.remove(b.startOf(p.puts % (int(b.records)/2 + 1)))
	}
	b.used += uint16(copy(b.data[b.used:], record))
	b.records++
}

// has reports whether a queue is packed.
func (p *packedQueues) has(mailbox uint64, key [8]byte) bool {
	return p.bytes > 0 && (*p.bucketOf(mailbox, key)).find(mailbox, key) >= 0
}

// take removes a queue. It returns the queue's row, and appends its first sequence numbers to seqs. The row's Count is
// 0 if the queue is absent.
func (p *packedQueues) take(mailbox uint64, key [8]byte, seqs []uint64) (storage.OrderKey, []uint64) {
	if p.bytes == 0 {
		return storage.OrderKey{}, seqs
	}
	place := p.bucketOf(mailbox, key)
	b := *place
	at := b.find(mailbox, key)
	if at < 0 {
		return storage.OrderKey{}, seqs
	}
	row, seqs := readQueueRecord(b.record(at), seqs)
	b.remove(at)
	p.freeIfEmpty(place)
	return row, seqs
}

// dropMailbox removes the queues of a mailbox. It reads all buckets, and only saves memory: the number of a deleted
// mailbox is never used again.
func (p *packedQueues) dropMailbox(mailbox uint64) {
	for i, b := range p.buckets {
		if b == nil {
			continue
		}
		for at := 0; at < int(b.used); {
			if mailboxOfRecord(b.record(at)) == mailbox {
				b.remove(at)
			} else {
				at += int(b.data[at])
			}
		}
		p.freeIfEmpty(&p.buckets[i])
	}
}

func (p *packedQueues) freeIfEmpty(place **queueBucket) {
	if (*place).records == 0 {
		*place = nil
		p.bytes -= queueBucketBytes
	}
}

// find returns where a queue's record starts, or -1. The bucket may be nil.
func (b *queueBucket) find(mailbox uint64, key [8]byte) int {
	if b == nil {
		return -1
	}
	for at := 0; at < int(b.used); at += int(b.data[at]) {
		if [8]byte(b.data[at+1:]) == key && mailboxOfRecord(b.record(at)) == mailbox {
			return at
		}
	}
	return -1
}

// startOf returns where the record with an index starts.
func (b *queueBucket) startOf(index int) (at int) {
	for range index {
		at += int(b.data[at])
	}
	return at
}

func (b *queueBucket) record(at int) []byte { return b.data[at : at+int(b.data[at])] }

func (b *queueBucket) remove(at int) {
	length := len(b.record(at))
	copy(b.data[at:], b.data[at+length:b.used])
	b.used -= uint16(length)
	b.records--
}

// queueRecordHead is the size of a record's length and key.
const queueRecordHead = 1 + 8

func appendQueueRecord(dst []byte, mailbox uint64, key [8]byte, row storage.OrderKey, seqs []uint64) []byte {
	dst = append(append(dst, 0), key[:]...)
	dst = binary.AppendUvarint(dst, mailbox)
	if row.Dead == 0 && row.StalledUntil == 0 {
		dst = binary.AppendUvarint(dst, row.Count<<1)
	} else {
		dst = binary.AppendUvarint(dst, row.Count<<1|1)
		dst = binary.AppendUvarint(dst, row.Dead)
		dst = binary.AppendUvarint(dst, row.StalledUntil)
	}
	var previous uint64
	for _, seq := range seqs {
		dst = binary.AppendUvarint(dst, seq-previous)
		previous = seq
	}
	dst[0] = byte(len(dst))
	return dst
}

func mailboxOfRecord(record []byte) uint64 {
	mailbox, _ := binary.Uvarint(record[queueRecordHead:])
	return mailbox
}

func readQueueRecord(record []byte, seqs []uint64) (row storage.OrderKey, _ []uint64) {
	rest := record[queueRecordHead:]
	readNumber := func() uint64 {
		number, n := binary.Uvarint(rest)
		rest = rest[n:]
		return number
	}
	readNumber() // the mailbox
	count := readNumber()
	row.Count = count >> 1
	if count&1 != 0 {
		row.Dead = readNumber()
		row.StalledUntil = readNumber()
	}
	row.First = readNumber()
	seq := row.First
	seqs = append(seqs, seq)
	for len(rest) > 0 {
		seq += readNumber()
		seqs = append(seqs, seq)
	}
	return row, seqs
}
