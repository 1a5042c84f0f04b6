package export

import (
	"os"
	"slices"

	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// A Spool keeps the pieces of an export in a temporary file, still sealed, until their message comes.
type Spool struct {
	file    *os.File
	end     int64
	uploads map[[16]byte][]spooled
}

// spooled is where a session header and the piece behind it are in the file.
type spooled struct {
	at         int64
	init, body int
}

// AddPiece stores a piece of a mailbox. The header of its session is among inits.
func (s *Spool) AddPiece(mailbox [16]byte, inits [][]byte, body []byte) (err error) {
	if s.file == nil {
		if s.file, err = os.CreateTemp("", "sealmq-pieces-"); err != nil {
			return err
		}
		os.Remove(s.file.Name()) // where the system allows it, so that a crash leaves nothing
	}
	if len(s.uploads) == 0 {
		s.end, s.uploads = 0, map[[16]byte][]spooled{}
	}
	header, _, _ := wire.CutClearHeader(body)
	link, _ := header.Link()
	pieces := s.uploads[link.Upload]
	for _, init := range inits {
		if envelope.SessionID(mailbox, init) == header.Session && int64(link.Index) <= int64(len(pieces)) {
			s.uploads[link.Upload] = append(pieces[:link.Index], spooled{s.end, len(init), len(body)})
			n, err := s.file.WriteAt(slices.Concat(init, body), s.end)
			s.end += int64(n)
			return err
		}
	}
	return nil // its message does not open then
}

// TakeUpload returns the function that reads the pieces of an upload, until the next call of AddPiece.
func (s *Spool) TakeUpload(upload [16]byte) func(index uint32) (init, body []byte, err error) {
	pieces := s.uploads[upload]
	delete(s.uploads, upload)
	return func(index uint32) (init, body []byte, err error) {
		if int64(index) >= int64(len(pieces)) {
			return nil, nil, nil
		}
		p := pieces[index]
		b := make([]byte, p.init+p.body)
		_, err = s.file.ReadAt(b, p.at)
		return b[:p.init], b[p.init:], err
	}
}

// Reset forgets the pieces that no message has taken.
func (s *Spool) Reset() { clear(s.uploads) }

// Close removes the temporary file.
func (s *Spool) Close() {
	if s.file != nil {
		s.file.Close()
		os.Remove(s.file.Name())
	}
}
