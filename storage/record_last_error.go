package storage

import "github.com/sealmq/sealmq/internal/codec"

// MaxSealedError limits the length of [LastError.Sealed].
const MaxSealedError = 1 << 10

// LastError is the reason that a receiver gave when it last returned a parked message with a reason. It is never
// modified, only replaced.
type LastError struct {
	Code      uint32 // defined by the application
	AtSeconds uint32 // Unix seconds
	Sealed    string // the text, which only the mailbox's owner can open; may be empty
}

// Append appends the encoding that rows and commands share.
func (e *LastError) Append(dst []byte) []byte {
	dst = codec.AppendU32(codec.AppendU32(dst, e.Code), e.AtSeconds)
	return append(codec.AppendUvarint(dst, uint64(len(e.Sealed))), e.Sealed...)
}

// ReadLastError reads what [LastError.Append] has written.
func ReadLastError(r *codec.Reader) *LastError {
	return &LastError{r.U32(), r.U32(), string(r.Bytes(MaxSealedError))}
}
