package client

import (
	"context"

	"github.com/sealmq/sealmq/envelope"
)

// Compress compresses the body with zstd before it is sealed, if that makes it shorter. Receivers get it as it was. A
// mailbox that is not set to [OpensCompressed] gets the body uncompressed.
//
// Nodes and the network then learn from the length how well the body compresses. Whoever can put text beside a secret
// in a body, and watch lengths, can find out the secret: do not compress such bodies.
func Compress() SendOption { return func(p *Pending) { p.options().compress = true } }

// compress replaces the body of a message by its compressed form, if the mailbox opens that.
func (s *Sender) compress(ctx context.Context, p *Pending) error {
	ctx, stop := context.WithDeadline(ctx, p.deadline)
	defer stop()
	known, err := s.box.admitsFor(ctx, 0, p.extra.owner)
	if err != nil || known.forms&OpensCompressed == 0 {
		return err
	}
	if packed := envelope.Compress(p.body); packed != nil {
		p.body, p.extra.compressedFrom = packed, uint64(len(p.body))
	}
	return nil
}

// givenBody returns the body as the program gave it. Two versions of zstd may compress the same body differently.
func (p *Pending) givenBody() []byte {
	if p.extra == nil || p.extra.compressedFrom == 0 {
		return p.body
	}
	body, _ := envelope.Decompress(p.body, p.extra.compressedFrom) // it comes from Compress
	return body
}
