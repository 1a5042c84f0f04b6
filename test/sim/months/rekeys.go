package months

import (
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/manage/ca"
	services "github.com/sealmq/sealmq/manage/service"
	"github.com/sealmq/sealmq/test/sim/lifetimes"
)

// rekeyAtOnce gives a service a key that none of its hosts has. The organisation may not sign that key.
func (r *run) rekeyAtOnce() {
	s := r.anyLasting()
	r.changeKey(s, func() {
		r.rekey(s)
		if r.chance(50) {
			r.signKey(s)
		}
	})
}

// rekeyInSteps prepares a rekey and deploys that file. The switch follows at once, or in a later operation. Hosts with
// the prepared file have no excuse for any failure.
func (r *run) rekeyInSteps() {
	if !r.world.Credentials {
		r.rekeyAtOnce()
		return
	}
	s := r.anyLasting()
	if s.next == nil {
		r.prepareKey(s)
		r.deployTo(s)
	}
	if r.chance(70) {
		r.changeKey(s, func() { r.switchKey(s) })
	}
}

// changeKey makes a change of a service's key while programs send and work.
func (r *run) changeKey(s *service, change func()) {
	if !s.mayRekey() {
		return
	}
	defer r.workAcross(s)()
	defer r.sendAcross(r.mailboxesOf(s)...)()
	s.earlier = r.packFile(s)
	change()
}

// prepareKey is the first step of a routine rekey.
func (r *run) prepareKey(s *service) {
	r.changeFile(s, "prepare a key for", func(f *services.File, _ client.Options) error {
		if err := f.PrepareRekey(); err != nil {
			return err
		}
		_, public, _, err := envelope.PublicIdentity(f.Parts[credentials.PreparedKey(s.key.Public)])
		s.next = &lifetimes.Key{Name: s.Name, Public: public}
		return err
	})
}

// switchKey is the second step, which ends with the organisation's signature.
func (r *run) switchKey(s *service) {
	r.changeFile(s, "switch the key of", func(f *services.File, o client.Options) error {
		_, err := f.SwitchKey(r.ctx, o)
		return err
	})
	r.noteRekey(s)
	r.signKey(s)
}

// rekey is "sealmq id rekey".
func (r *run) rekey(s *service) {
	if r.world.Credentials {
		r.changeFile(s, "rekey", r.rekeyFile)
	} else {
		r.world.Logf("rekey %s", s.Name)
		r.must("rekey "+s.Name, s.Rekey(r.ctx))
	}
	r.noteRekey(s)
}

func (r *run) rekeyFile(f *services.File, o client.Options) error {
	_, err := f.Rekey(r.ctx, o)
	return err
}

func (r *run) noteRekey(s *service) {
	s.key.Rekeyed = true
	r.noteNewKey(s)
}

// signKey is "sealmq service update" for a credentials file, and "sealmq org sign" for a directory.
func (r *run) signKey(s *service) {
	r.world.Logf("sign the key of %s", s.Name)
	if r.world.Credentials {
		r.updateFile(s, false)
	} else {
		r.must("sign "+s.Name, r.signName(s))
	}
	s.noteRevocation()
}

func (s *service) noteRevocation() {
	for _, k := range s.former {
		if !k.Revoked {
			k.Revoked, k.RevokedAt = true, time.Now()
		}
	}
}

func (r *run) signName(s *service) error {
	signer, err := ca.OpenOrganisation(r.caDir())
	if err != nil {
		return err
	}
	signed, err := signer.SignName(s.Name, s.key.Public, 0)
	if err != nil {
		return err
	}
	return r.admin().PutStatements(r.ctx, ca.Encode(signed))
}
