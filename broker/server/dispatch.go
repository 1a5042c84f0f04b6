package server

import (
	"bytes"
	"errors"
	"slices"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// handlers contains the handler of each request type.
var handlers = newTable(
	bound(wire.TypeSend, (*conn).handleSend),
	bound(wire.TypeSendMany, (*conn).handleSendMany),
	bound(wire.TypeFanout, (*conn).handleFanout),
	bound(wire.TypeAck, (*conn).handleAck),
	bound(wire.TypeAckMany, (*conn).handleAckMany),
	bound(wire.TypeAckReceipts, (*conn).handleAckReceipts),
	bound(wire.TypeNack, (*conn).handleNack),
	bound(wire.TypeExtend, (*conn).handleExtend),
	bound(wire.TypePull, (*conn).handlePull),
	bound(wire.TypeSubscribe, (*conn).handleSubscribe),
	bound(wire.TypePatternSubscribe, (*conn).handlePatternSubscribe),
	oneWay(wire.TypeCredit, (*conn).handleCredit),
	oneWay(wire.TypePatternCredit, (*conn).handlePatternCredit),
	oneWay(wire.TypeUnsubscribe, (*conn).handleUnsubscribe),
	oneWay(wire.TypePong, func(_ *conn, _ uint32, payload []byte) error { return new(wire.Pong).Decode(payload) }),

	unary(handleResolve),
	unary(handleReceiptResolve),
	unary(handleKeyRecordPublish),
	unary(handleKeyLookup),
	unary(handleKeyringGet),
	unary(handleKeyringPut),
	unary(handleSessionPut),
	unary(handleSessionGet),

	unary(handleMailboxCreate),
	unary(handleMailboxEnsure),
	unary(handleMailboxShow),
	unary(handleMailboxList),
	unary(handleMailboxSet),
	unary(handleMailboxDelete),
	unary(handleLabelsGet),
	unary(handleLabelsPut),
	unary(handleMailboxExplain),
	unary(handleMailboxSurvey),

	unary(handleBrowse),
	unary(handlePeek),
	unary(handleImport),
	unary(handleMailboxPurge),
	unary(handleDeadList),
	unary(handleDeadMove),
	unary(handleScheduledList),
	unary(handleScheduledCancel),
	unary(handleUploadShow),
	unary(handleUploadList),
	unary(handleUploadDiscard),
	unary(handleRetainedDiscard),
	unary(handlePieceGet),

	unary(handleGrantAdd),
	unary(handleGrantRemove),
	unary(handleGrantList),
	unary(handleBlockAdd),
	unary(handleBlockRemove),
	unary(handleBlockList),
	unary(handleAddressChange),
	unary(handleAddressList),
	unary(handlePrincipalList),
	unary(handleAuditList),
	unary(handleAuditNote),
	unary(handleStatementPut),
	unary(handleStatementList),
	unary(handleQuotaSet),
	unary(handleQuotaList),
	unary(handleMetadataGet),
	unary(handleMetadataErase),

	unary(handleAccountChange),
	unary(handleAccountList),
	unary(handleAccountStore),
	unary(handleIssuerNote),

	unary(handlePing),
	unary(handleSlotMap),
	unary(handleClusterStatus),
	unary(handleNodeShow),
	unary(handleNodeRestart),
	unary(handleNodeList),
	unary(handleNodeChange),
	unary(handleClusterSet),
	unary(handleClockConfirm),
	unary(handleUpgradeFinish),

	unary(handleKeyStatus),
	unary(handleKeyRotate),
	unary(handleMailboxErase),
	unary(handleErasureGet),

	unary(handleBackupInit),
	unary(handleBackupSchedule),
	unary(handleBackupCreate),
	unary(handleBackupCancel),
	unary(handleBackupVerified),
	unary(handleBackupOpen),
	unary(handleBackupStatus),
)

// renewalHandlers replaces handlers on a connection for certificate renewal. These handlers must return their reply
// directly.
var renewalHandlers = newTable(unary(handleCertificateGet), unary(handleCertificatePut), unary(handleRenewalList),
	unary(handleRenewalSlotMap), unary(handleRenewalStatementPut))

// handler serves one type of request. Either serve or onConn is set.
type handler struct {
	of     wire.Type
	serve  func(*request, wire.Message) (wire.Message, error)
	onConn func(c *conn, id uint32, payload []byte) error
	oneWay bool
}

// unary returns the entry for a handler that does not need the connection. See [request] for its contract.
func unary[T any, M interface {
	*T
	wire.Message
}](serve func(*request, M) (wire.Message, error)) *handler {
	return &handler{
		of:    M(new(T)).Type(),
		serve: func(r *request, m wire.Message) (wire.Message, error) { return serve(r, m.(M)) },
	}
}

// bound returns the entry for a stream or a request on the hot path. Its handler decodes the payload, which is valid
// only until the handler returns, and answers on the connection. It returns only decoding errors.
func bound(t wire.Type, serve func(*conn, uint32, []byte) error) *handler {
	return &handler{of: t, onConn: serve}
}

// oneWay is bound for a message that has no reply.
func oneWay(t wire.Type, serve func(*conn, uint32, []byte) error) *handler {
	return &handler{of: t, onConn: serve, oneWay: true}
}

// table contains handlers, indexed by type.
type table []*handler

func newTable(all ...*handler) table {
	t := make(table, slices.Max(wire.Types())+1)
	for _, h := range all {
		t[h.of] = h
	}
	return t
}

// find returns nil if the type has no handler.
func (t table) find(of wire.Type) *handler {
	if int(of) >= len(t) {
		return nil
	}
	return t[of]
}

// dispatch passes a frame to its handler. It returns an error, which closes the connection, only for a frame that no
// correct client sends.
func (c *conn) dispatch(t wire.Type, id uint32, payload []byte) error {
	h := handlers.find(t)
	answered := h == nil || !h.oneWay
	if answered {
		if err := c.begin(id, wire.FrameHeaderBytes+len(payload)); errors.Is(err, wire.ErrRequestID) {
			return err
		} else if err != nil {
			return c.fail(id, nil, err)
		}
	}
	var err error
	switch {
	case h == nil: // clients parse this text
		return c.fail(id, nil, refusal(wire.CodeUnsupported, "this node does not serve %s", t))
	case h.onConn != nil:
		err = h.onConn(c, id, payload)
		c.decoded.receipts = receiptLookups{}
	default:
		var m wire.Message
		if m, err = wire.Decode(t, bytes.Clone(payload)); err == nil {
			respond := func(reply wire.Message) { c.answer(id, reply) }
			(&request{caller: &c.caller, group: c.server.control, respond: respond}).serve(h, m)
		}
	}
	if err == nil {
		return nil
	}
	if _, closes := wire.CodeOf(err); closes {
		return err
	}
	if answered { // the message is well-formed, but this version cannot serve it
		c.fail(id, nil, decodeError(err))
	}
	return nil
}

// decoded is reusable memory for the most frequent requests. Only the goroutine that reads the connection uses it.
// Nothing may keep a reference to it after the handler returns; data that must last is copied into the open log entry.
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
	receipts receiptLookups
}
