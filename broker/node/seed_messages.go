package node

import (
	"errors"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// What a node that copies a snapshot asks another one, and what that one answers. Neither node keeps any of it over a
// restart.
//
//	question    u8 version 1, u8 what, id[16]; for a page also u8 store, bytes16 key behind which it begins;
//	            for a digest not the id, but u16 group, u64 index
//	            for a trial or a check also signer[32], bytes16 address of the destination;
//	            for a move not the id, but bytes8 peer address, bytes8 client address, bytes8 zone;
//	            for the questions of hasPayload not the id, but u16 group, payload
//	verdict     u8 version 1, u8 tested, why the node cannot use the destination
//	offer       u8 version 1, u8 format of the stores, u64 disk bytes, u16 groups, and for each u64 index, u64 term
//	page        u8 version 1, u8 last, SHA-256 of the question, last and the rows; rows (see package storage)
//	digest      u8 version 1, digest[32]
//	setup       u8 version 1, the setup of a node as a backup has it

const seedVersion = 1

// What a question asks for.
const (
	seedBegin = 1 // a new seed, with the rows as they are now
	seedPage  = 2 // a page of its rows
	seedEnd   = 3 // nothing more: the snapshot can end
	// seedDigest does not belong to a snapshot. It asks for the digest of a group's rows as they were after an entry.
	seedDigest = 4
	// Nor do these. seedBackup asks how far the run with a point is. seedComplete is answered only by a node that has
	// all bodies and its votes, and is not about to stop.
	seedBackup   = 5
	seedComplete = 6
	// seedAudit asks the leader of the control group to write to the audit log.
	seedAudit = 7
	// seedTrial asks a node to take part in the trial of a destination for backups, and seedChecked what its last check
	// of a destination has found.
	seedTrial   = 8
	seedChecked = 9
	// seedSetup asks how a node is configured, for a backup.
	seedSetup = 10
	// seedCertificate asks the leader of the control group to keep the certificate of a client.
	seedCertificate = 12
	// seedStanding asks a node how far it is in joining or leaving.
	seedStanding = 13
	// seedMove has the asking node's addresses. Any node dials it there, and the leader of the control group puts them
	// into the layout.
	seedMove = 14
	// seedHoldings exchanges what two nodes hold, seedConfirm asks a group's leader for its committed state, and
	// seedAsk carries a question of package server. All three have a group and a payload.
	seedHoldings = 15
	seedConfirm  = 16
	seedAsk      = 17
	// seedLoan reads a group for a backup. It also has a group and a payload.
	seedLoan = 23
	// seedSurvey asks where a node's logs end, for a recovery. Its payload is empty, or a layout whose floors the node
	// must adopt first.
	seedSurvey = 30
	// seedParts asks for parts of several entries of a group.
	seedParts = 31
	// seedStatements asks the leader of the control group to store signed names. Its payload is the command.
	seedStatements = 32
)

type seedQuestion struct {
	what    uint8
	id      [16]byte
	store   storage.Kind
	behind  []byte
	group   uint16 // for seedDigest, with index
	index   uint64
	payload []byte
	audit   machine.Audit // for seedAudit
	signer  [32]byte      // for seedTrial and seedChecked, with address
	address string
	client  string // for seedMove, with the peer address in address
	zone    string // for seedMove

	certificate machine.CertificateSeen // for seedCertificate
}

// hasPayload reports whether the question consists of a group and a payload.
func (q *seedQuestion) hasPayload() bool {
	switch q.what {
	case seedHoldings, seedConfirm, seedAsk, seedLoan, seedSurvey, seedParts, seedStatements:
		return true
	}
	return false
}

func (q *seedQuestion) append(dst []byte) []byte {
	dst = append(dst, seedVersion, q.what)
	if q.what == seedDigest {
		return codec.AppendU64(codec.AppendU16(dst, q.group), q.index)
	}
	if q.hasPayload() {
		return append(codec.AppendU16(dst, q.group), q.payload...)
	}
	if q.what == seedAudit {
		return q.audit.AppendFields(dst)
	}
	if q.what == seedCertificate {
		return q.certificate.AppendFields(dst)
	}
	if q.what == seedMove {
		dst = codec.AppendBytes8(codec.AppendBytes8(dst, []byte(q.address)), []byte(q.client))
		return codec.AppendBytes8(dst, []byte(q.zone))
	}
	dst = append(dst, q.id[:]...)
	if q.what == seedTrial || q.what == seedChecked {
		dst = codec.AppendBytes16(append(dst, q.signer[:]...), []byte(q.address))
	}
	if q.what == seedPage {
		dst = codec.AppendBytes16(append(dst, byte(q.store)), q.behind)
	}
	return dst
}

var errSeedMessage = errors.New("malformed or unsupported snapshot transfer message")

func parseSeedQuestion(b []byte) (q seedQuestion, err error) {
	r := codec.NewReader(b)
	known := r.U8() == seedVersion
	switch q.what = r.U8(); q.what {
	case seedDigest:
		q.group, q.index = r.U16(), r.U64()
	case seedAudit:
		q.audit.ReadFields(&r)
	case seedCertificate:
		q.certificate.ReadFields(&r)
	case seedMove:
		q.address, q.client, q.zone = string(r.Bytes8()), string(r.Bytes8()), string(r.Bytes8())
	default:
		if q.hasPayload() {
			q.group, q.payload = r.U16(), r.Rest()
		} else {
			q.id = r.Array16()
		}
	}
	if q.what == seedTrial || q.what == seedChecked {
		q.signer, q.address = r.Array32(), string(r.Bytes16(1<<16-1))
	}
	if q.what == seedPage {
		q.store, q.behind = storage.Kind(r.U8()), r.Bytes16(1<<16-1)
	}
	if !known || q.what < seedBegin || q.what > seedSetup && q.what < seedCertificate ||
		q.what > seedAsk && !q.hasPayload() {
		r.Fail(errSeedMessage)
	}
	return q, r.Done()
}

// answerPeer answers a question of another node about a snapshot or a digest.
func (n *Node) answerPeer(node string, question []byte) ([]byte, error) {
	q, err := parseSeedQuestion(question)
	if err != nil {
		return nil, err
	}
	if _, typed := n.rpc.Local[peerrpc.Op(q.what)]; typed {
		return n.rpc.Local.Serve(node, question)
	}
	switch q.what {
	case seedBackup:
		return n.backups.runner.answer(q.id)
	case seedLoan:
		return n.backups.lender.answer(node, q.group, q.payload)
	case seedTrial:
		return n.backups.checker.answerTrial(&q), nil
	case seedChecked:
		return n.backups.checker.answerChecked(q.address), nil
	case seedSetup:
		return n.answerSetup()
	}
	return nil, errSeedMessage
}
