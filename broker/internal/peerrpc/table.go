package peerrpc

import "fmt"

// Table routes requests to their handlers. C is what a handler gets besides the request, such as the caller's name.
type Table[C any] map[Op]Row[C]

// Row connects one type of request to its handler.
type Row[C any] struct {
	newRequest func() Request
	handler    func(C, Request) error
}

// Handle returns the row for the type of request that a handler takes. Several calls of the handler may run at once.
func Handle[C, T any, R interface {
	*T
	Request
}](handler func(C, R) error) Row[C] {
	return Row[C]{
		newRequest: func() Request { return R(new(T)) },
		handler:    func(c C, r Request) error { return handler(c, r.(R)) },
	}
}

// NewTable returns a table of rows. It panics if two of them have the same operation.
func NewTable[C any](rows ...Row[C]) Table[C] {
	t := Table[C]{}
	for _, row := range rows {
		r := row.newRequest()
		if other, taken := t[r.Op()]; taken {
			panic(fmt.Sprintf("%T and %T both have operation %d", other.newRequest(), r, r.Op()))
		}
		t[r.Op()] = row
	}
	return t
}

// Decode reads what [AppendRequest] has written. It fails for an operation that is not in the table.
func (t Table[C]) Decode(encoded []byte) (Request, error) {
	if len(encoded) == 0 {
		return nil, ErrMalformed
	}
	row, known := t[Op(encoded[0])]
	if !known {
		return nil, fmt.Errorf("%w: unknown operation %d", ErrMalformed, encoded[0])
	}
	r := row.newRequest()
	if err := Decode(encoded[1:], r.RequestFields); err != nil {
		return nil, err
	}
	return r, nil
}

// Dispatch calls the handler of a request that [Table.Decode] has returned.
func (t Table[C]) Dispatch(c C, r Request) error { return t[r.Op()].handler(c, r) }

// Serve answers a request of another node. The reply is empty unless the request is a [Call].
func (t Table[C]) Serve(c C, request []byte) (reply []byte, err error) {
	if len(request) == 0 || request[0] != version {
		return nil, ErrMalformed
	}
	r, err := t.Decode(request[1:])
	if err != nil {
		return nil, err
	}
	if err := t.Dispatch(c, r); err != nil {
		return nil, err
	}
	if call, ok := r.(Call); ok {
		reply = Encode(nil, call.ReplyFields)
	}
	return reply, nil
}
