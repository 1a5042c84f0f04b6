package server

import (
	"cmp"
	"crypto/tls"
	"net"
	"sync"
)

// socket is a client's connection below TLS. TLS makes a system call for every record of 16 KiB; a socket gathers the
// records of one write. It has memory for that only while it writes, because most connections are idle.
type socket struct {
	net.Conn

	turn     sync.Mutex // held while writing to the network, so that no alert overtakes gathered records
	gathered *[]byte    // nil unless gathering
	replying func()     // called before the first write, which is the node's part of the key exchange; may be nil
}

var recordBuffers = sync.Pool{New: func() any { return new([]byte) }}

func (s *socket) Write(b []byte) (int, error) {
	s.turn.Lock()
	defer s.turn.Unlock()
	if s.replying != nil {
		s.replying()
		s.replying = nil
	}
	if s.gathered == nil {
		return s.Conn.Write(b)
	}
	*s.gathered = append(*s.gathered, b...)
	return len(b), nil
}

// writeThrough writes b to the TLS connection above the socket. After an error, the connection must be cut.
func (s *socket) writeThrough(above *tls.Conn, b []byte) (int, error) {
	records := recordBuffers.Get().(*[]byte)
	defer recordBuffers.Put(records)
	s.turn.Lock()
	s.gathered, *records = records, (*records)[:0]
	s.turn.Unlock()
	n, err := above.Write(b)
	s.turn.Lock()
	defer s.turn.Unlock()
	s.gathered = nil
	_, unsent := s.Conn.Write(*records)
	return n, cmp.Or(err, unsent)
}

// socketOf returns the socket below a client's TLS connection.
func socketOf(c *tls.Conn) *socket { return c.NetConn().(*socket) }
