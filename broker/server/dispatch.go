package server

import (
	"errors"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// decoded is memory for the most frequent requests, which are decoded into it again and again. Only the goroutine that
// reads the connection uses it. Nothing may keep a part of it after the request: what has to last is copied into the
// open entry.
type decoded struct {
	send   wire.Send
	ack    wire.Ack
	nack   wire.Nack
	extend wire.Extend

	sendMany wire.SendMany
	ackMany  wire.AckMany

	command machine.Send
	headers []byte // the clear headers of a send, one after another
	ranges  []machine.SeqRange

	limiting []*storage.Grant
}

// dispatch hands a request to its handler, which answers it at once or when its command has been applied. An error ends
// the connection: no correct client sends such a request.
func (c *conn) dispatch(t wire.Type, request uint32, payload []byte) error {
	switch t {
	case wire.TypeCredit:
		return notAnswered(c.handleCredit(request, payload))
	case wire.TypePatternCredit:
		return notAnswered(c.handlePatternCredit(request, payload))
	case wire.TypeUnsubscribe:
		return notAnswered(c.handleUnsubscribe(request, payload))
	case wire.TypePong:
		return notAnswered(new(wire.Pong).Decode(payload))
	}
	err := c.begin(request, wire.FrameHeaderBytes+len(payload))
	switch {
	case errors.Is(err, wire.ErrRequestID):
		return err
	case err != nil:
		return c.failErr(request, nil, err)
	}
	if err = c.handle(t, request, payload); err == nil {
		return nil
	}
	// A valid message that asks for something that this version cannot do is refused, and the connection goes on.
	code, closes := wire.CodeOf(err)
	if !closes {
		c.fail(request, code, err.Error())
		return nil
	}
	return err
}

// notAnswered handles errors of messages that have no answer. It drops an error that would only be answered, and
// returns one that has to end the connection.
func notAnswered(err error) error {
	if _, closes := wire.CodeOf(err); err == nil || !closes {
		return nil
	}
	return err
}

func (c *conn) handle(t wire.Type, request uint32, payload []byte) error {
	switch t {
	case wire.TypeSend:
		c.server.traffic.note()
		return c.handleSend(request, payload)
	case wire.TypeSendMany:
		c.server.traffic.note()
		return c.handleSendMany(request, payload)
	case wire.TypeAck:
		c.server.traffic.note()
		return c.handleAck(request, payload)
	case wire.TypeAckMany:
		c.server.traffic.note()
		return c.handleAckMany(request, payload)
	case wire.TypeFanout:
		c.server.traffic.note()
		return c.handleFanout(request, payload)
	case wire.TypeNack:
		return c.handleNack(request, payload)
	case wire.TypeExtend:
		return c.handleExtend(request, payload)
	case wire.TypePull:
		return c.handlePull(request, payload)
	case wire.TypeSubscribe:
		return c.handleSubscribe(request, payload)
	case wire.TypePatternSubscribe:
		return c.handlePatternSubscribe(request, payload)
	case wire.TypeSessionPut:
		return c.handleSessionPut(request, payload)
	case wire.TypeSessionGet:
		return c.handleSessionGet(request, payload)
	case wire.TypeResolve:
		return c.handleResolve(request, payload)
	case wire.TypeKeyRecordPublish:
		return c.handleKeyRecordPublish(request, payload)
	case wire.TypeKeyLookup:
		return c.handleKeyLookup(request, payload)
	case wire.TypeKeyringGet:
		return c.handleKeyringGet(request, payload)
	case wire.TypeKeyringPut:
		return c.handleKeyringPut(request, payload)
	case wire.TypeMailboxCreate:
		return c.handleMailboxCreate(request, payload)
	case wire.TypeMailboxEnsure:
		return c.handleMailboxEnsure(request, payload)
	case wire.TypeMailboxShow:
		return c.handleMailboxShow(request, payload)
	case wire.TypeMailboxList:
		return c.handleMailboxList(request, payload)
	case wire.TypeMailboxSet:
		return c.handleMailboxSet(request, payload)
	case wire.TypePeek:
		return c.handlePeek(request, payload)
	case wire.TypeImport:
		return c.handleImport(request, payload)
	case wire.TypeUploadShow:
		return c.handleUploadShow(request, payload)
	case wire.TypeUploadList:
		return c.handleUploadList(request, payload)
	case wire.TypeUploadDiscard:
		return c.handleUploadDiscard(request, payload)
	case wire.TypePieceGet:
		return c.handlePieceGet(request, payload)
	case wire.TypeDeadList:
		return c.handleDeadList(request, payload)
	case wire.TypeDeadMove:
		return c.handleDeadMove(request, payload)
	case wire.TypeScheduledList:
		return c.handleScheduledList(request, payload)
	case wire.TypeScheduledCancel:
		return c.handleScheduledCancel(request, payload)
	case wire.TypeMailboxDelete:
		return c.handleMailboxDelete(request, payload)
	case wire.TypeGrantAdd:
		return c.handleGrantAdd(request, payload)
	case wire.TypeGrantRemove:
		return c.handleGrantRemove(request, payload)
	case wire.TypeGrantList:
		return c.handleGrantList(request, payload)
	case wire.TypeBlockAdd:
		return c.handleBlockAdd(request, payload)
	case wire.TypeBlockRemove:
		return c.handleBlockRemove(request, payload)
	case wire.TypeBlockList:
		return c.handleBlockList(request, payload)
	case wire.TypePrincipalList:
		return c.handlePrincipalList(request, payload)
	case wire.TypeNodeRestart:
		return c.handleNodeRestart(request, payload)
	case wire.TypeAuditList:
		return c.handleAuditList(request, payload)
	case wire.TypeMailboxErase:
		return c.handleMailboxErase(request, payload)
	case wire.TypeErasureGet:
		return c.handleErasureGet(request, payload)
	case wire.TypeKeyStatus:
		return c.handleKeyStatus(request, payload)
	case wire.TypeKeyRotate:
		return c.handleKeyRotate(request, payload)
	case wire.TypeSlotMap:
		return c.handleSlotMap(request, payload)
	case wire.TypeClusterStatus:
		return c.handleClusterStatus(request, payload)
	case wire.TypeNodeShow:
		return c.handleNodeShow(request, payload)
	case wire.TypeMailboxExplain:
		return c.handleMailboxExplain(request, payload)
	case wire.TypeMailboxSurvey:
		return c.handleMailboxSurvey(request, payload)
	case wire.TypeClockConfirm:
		return c.handleClockConfirm(request, payload)
	case wire.TypeUpgradeFinish:
		return c.handleUpgradeFinish(request, payload)
	case wire.TypeBackupInit, wire.TypeBackupSchedule, wire.TypeBackupCreate, wire.TypeBackupCancel,
		wire.TypeBackupVerified, wire.TypeBackupOpen, wire.TypeBackupStatus:
		return c.handleBackup(t, request, payload)
	case wire.TypePing:
		return c.handlePing(request, payload)
	}
	c.fail(request, wire.CodeUnsupported, "this node does not serve "+t.String())
	return nil
}

func (c *conn) handlePing(request uint32, payload []byte) error {
	var m wire.Ping
	if err := m.Decode(payload); err != nil {
		return err
	}
	c.answer(request, &wire.Pong{TimeMillis: c.server.node.NowMillis()})
	return nil
}
