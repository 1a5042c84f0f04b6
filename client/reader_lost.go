package client

import (
	"context"
	"errors"
	"slices"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/envelope"
)

// A session is bound to the public identity key of the mailbox's owner. A keyring that is found after that identity was
// replaced does not name this key, so the reader tries those that the organisation has signed for its name.

var errLostIdentity = errors.New("a message may be sealed to a lost identity key that is not known any more")

// unopenedError is the failure of a session whose epoch key the reader has.
type unopenedError struct {
	error
	key *keystore.Key
}

func (e unopenedError) Unwrap() error { return e.error }

// openSession accepts a session, also one that was sealed before the identity was replaced.
func (r *reader) openSession(ctx context.Context, s *acceptedSession, birth [16]byte, keys *keystore.Ring,
) (*envelope.ReceiveSession, error) {
	opened, err := s.open(birth, &r.addressee, keys)
	if err == nil {
		return opened, nil
	}
	if errors.Is(err, envelope.ErrBadSeal) && r.c.self.HasSwitched() &&
		r.c.self.IsNamesake(r.known.Signer) { // The client has switched keys since it made this reader.
		to := addressee{r.mailbox, r.mailboxID, r.c.identity().PublicKey()}
		if opened, err := s.open(birth, &to, keys); err == nil {
			return opened, nil
		}
	}
	if e, ok := errors.AsType[unopenedError](err); !ok || !r.predatesReplacement(e.key) {
		return nil, err
	}
	opened, err = s.open(birth, &r.addressee, keys, r.c.directory.FindOwnSignedKeys(ctx)...)
	if errors.Is(err, envelope.ErrBadSeal) {
		e := errs.New(CodeNoKey, errLostIdentity, "")
		e.Hint = "Only a cluster whose organisation has signed the lost key can name it. Otherwise, ask the sender " +
			"to send the message again"
		return nil, e
	}
	return opened, err
}

// predatesReplacement reports whether an epoch key is from before the identity was replaced, and is not in the present
// key record.
func (r *reader) predatesReplacement(key *keystore.Key) bool {
	isKey := func(e envelope.EpochPublic) bool { return e.ID() == key.ID() }
	notBefore, _ := key.Period()
	return notBefore.Before(r.c.opts.certificate.IdentityReplacedAt()) &&
		(r.known.Record == nil || !slices.ContainsFunc(r.known.Record.Epochs, isKey))
}
