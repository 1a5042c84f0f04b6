package clienttest_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/ca"
)

// replaysAs checks the body, the trust level and the signature of every message in "box".
func (s *service) replaysAs(want ...string) {
	s.t.Helper()
	var got []string
	for m, err := range s.Replay(s.t.Context(), "box", client.ReplayOptions{}) {
		if sure(m, err).Err != nil {
			s.t.Log(m.Err)
			got = append(got, "refused")
		} else {
			got = append(got, fmt.Sprintf("%s %s %v", m.Message.Body, m.Message.Trust, m.Message.Signed))
		}
	}
	if !slices.Equal(got, want) {
		s.t.Fatalf("replayed %q, want %q", got, want)
	}
}

func (s *service) organisation() *ca.Organisation {
	return sure(ca.OpenOrganisation(caOf(s.cluster)))
}

func (s *service) putStatements(encoded [][]byte) {
	sure(0, admin.New(s.cluster.Admin()).PutStatements(s.t.Context(), encoded))
}

func (s *service) expire() {
	s.putStatements(ca.Encode(sure(s.organisation().SignName(s.name, s.id().PublicKey(), time.Hour))))
	s.cluster.Advance(2 * time.Hour)
}

// erase takes the first and the last step of "sealmq metadata erase".
func (s *service) erase() {
	s.Close()
	operator := admin.New(s.cluster.Admin())
	_, _, err := operator.Block(s.t.Context(), s.name)
	sure(0, err)
	sure(0, operator.ForgetCertificates(s.t.Context(), s.name))
}

func TestEarlierMailOpensWithoutPins(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*service){
		"expired":  (*service).expire,
		"erased":   (*service).erase,
		"replaced": func(s *service) { s.replace() },
		"replaced in a register without history": func(s *service) {
			s.replace()
			sure(0, files.RemoveAll(filepath.Join(caOf(s.cluster), "signed", "history")))
		},
	} {
		t.Run(name, func(t *testing.T) {
			ann, sam := annAndSam(t, client.KeepSetting(oneDay))
			sam.send("kept")
			ann.gets("kept")
			sam.send("waits")
			end(sam)
			ann.forget()
			wantSigned(t, ann.gets("waits"), "former false")
			ann.replaysAs("kept former false", "waits former false")

			next := sure(ca.ReplaceOrganisationKey(caOf(ann.cluster), false, false))
			ann.recertify()
			ann.replaysAs("refused", "refused")
			ann.putStatements(sure(next.PastStatements(nil)))
			ann.forget()
			ann.replaysAs("kept former false", "waits former false")
		})
	}
}

func TestReceiptOfAPastRecipientOpensWithoutPins(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(ann, sam *service){
		"expired": func(ann, _ *service) { ann.expire() },
		"erased": func(ann, _ *service) {
			sure(admin.New(ann.cluster.Admin()).EraseMailbox(ann.t.Context(), "box"))
			ann.erase()
		},
		"both replaced": func(ann, sam *service) {
			ann.replace()
			sam.replace()
		},
	} {
		t.Run(name, func(t *testing.T) {
			ann, sam := annAndSam(t, client.SignedReceiptsSetting(true))
			sure(sam.CreateMailbox(t.Context(), "receipts", client.With(client.OpensSetting(client.OpensReceipts))))
			sam.send("contract", client.ReceiptTo("receipts"))
			ann.gets("contract")
			for sure(sam.ShowMailbox(t.Context(), "receipts")).Ready == 0 {
				time.Sleep(5 * time.Millisecond)
			}
			end(ann, sam)
			sam.forget()
			if sam.receipts(1)[0].Proof == nil {
				t.Fatal("the receipt has no proof")
			}
		})
	}
}

func TestOwnMailOutlivesAReplacedIdentity(t *testing.T) {
	ann, _ := annAndSam(t)
	ann.send("reminder")
	ann.replace()
	wantSigned(t, ann.gets("reminder"), "former false")
}

func TestAcceptedKeyNeedsConsentForHistory(t *testing.T) {
	ann, sam := annAndSam(t, client.KeepSetting(oneDay))
	old := sam.id().PublicKey()
	sure(sure(client.OpenPins(ann.file("pins.toml"))).Add("sam", old, "sam")) // No organisation moves such a pin.
	ann.restart()
	sam.send("old")
	ann.gets("old")
	sam.replace()
	sam.send("new")
	ann.restart()
	ann.replaysAs("old former false", "refused")
	export, pins := ann.export(), sure(client.OpenPins(ann.file("pins.toml")))
	sure(pins.Accept("sam"))
	ann.restart()
	ann.replaysAs("refused", "new pinned true")
	_, err := ann.unpack(export, ann.id().Fingerprint())
	if advice := fmt.Sprintf("trust allow-earlier sam %x", old); !strings.Contains(fmt.Sprint(err), advice) {
		t.Fatal(err)
	}

	sure(pins.AllowEarlier("sam", old, time.Time{}))
	ann.restart()
	ann.replaysAs("old former false", "new pinned true")
	sure(ann.unpack(export, ann.id().Fingerprint()))

	// A replica that starts empty does not pin the old key, and still opens its mail when it has pinned the new one.
	ann.forget()
	ann.replaysAs("old former false", "new new true")
	ann.replaysAs("old former false", "new pinned true")
}
