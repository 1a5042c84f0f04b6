package server

import (
	"bytes"
	"errors"
	"slices"

	"github.com/sealmq/sealmq/broker/internal/receipts"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// handlers contains the handler of each request type, and says whether the request is audited.
var handlers = newTable(
	onConnection(wire.TypeSend, (*conn).handleSend, servicesOnly),
	onConnection(wire.TypeSendMany, (*conn).handleSendMany, servicesOnly),
	onConnection(wire.TypeFanout, (*conn).handleFanout, servicesOnly),
	onConnection(wire.TypeAck, (*conn).handleAck, servicesOnly),
	onConnection(wire.TypeAckMany, (*conn).handleAckMany, servicesOnly),
	onConnection(wire.TypeAckReceipts, (*conn).handleAckReceipts, servicesOnly),
	onConnection(wire.TypeNack, (*conn).handleNack, servicesOnly),
	onConnection(wire.TypeExtend, (*conn).handleExtend, servicesOnly),
	onConnection(wire.TypePull, (*conn).handlePull, servicesOnly),
	onConnection(wire.TypeSubscribe, (*conn).handleSubscribe, servicesOnly),
	onConnection(wire.TypePatternSubscribe, (*conn).handlePatternSubscribe, servicesOnly),
	oneWay(wire.TypeCredit, (*conn).handleCredit),
	oneWay(wire.TypePatternCredit, (*conn).handlePatternCredit),
	oneWay(wire.TypeUnsubscribe, (*conn).handleUnsubscribe),
	oneWay(wire.TypePong, func(_ *conn, _ uint32, payload []byte) error { return new(wire.Pong).Decode(payload) }),

	unary(handleResolve, readsOnly),
	unary(handleReceiptResolve, readsOnly),
	unary(handleKeyRecordPublish, auditsService(audit.MailboxRekey)),
	unary(handleKeyLookup, readsOnly),
	unary(handleKeyringGet, readsOnly),
	unary(handleKeyringPut, servicesOnly),
	unary(handleSessionPut, servicesOnly),
	unary(handleSessionGet, readsOnly),

	unary(handleMailboxCreate, audits(audit.MailboxCreate)),
	unary(handleMailboxEnsure, servicesOnly),
	unary(handleMailboxShow, readsOnly),
	unary(handleMailboxList, readsOnly),
	unary(handleMailboxSet, audits(audit.MailboxSet)),
	unary(handleMailboxDelete, audits(audit.MailboxDelete)),
	unary(handleLabelsGet, readsOnly),
	unary(handleLabelsPut, servicesOnly),
	unary(handleMailboxExplain, readsOnly),
	unary(handleMailboxSurvey, readsOnly),

	unary(handleBrowse, readsOnly),
	unary(handlePeek, readsOnly),
	unary(handleImport, servicesOnly),
	unary(handleMailboxPurge, audits(audit.MailboxPurge)),
	unary(handleMailboxProlong, audits(audit.MailboxProlong)),
	unary(handleMailboxRetry, audits(audit.MailboxRetry)),
	unary(handleMessageDelete, auditsService(audit.MessageDelete)),
	unary(handleDeadList, readsOnly),
	unary(handleDeadMove, audits(audit.DeadRequeue, audit.DeadDiscard)),
	unary(handleScheduledList, readsOnly),
	unary(handleScheduledCancel, audits(audit.ScheduledCancel)),
	unary(handleUploadShow, readsOnly),
	unary(handleUploadList, readsOnly),
	unary(handleUploadDiscard, audits(audit.UploadDiscard)),
	unary(handleRetainedDiscard, auditsService(audit.RetainedDiscard)),
	unary(handlePieceGet, readsOnly),

	unary(handleGrantAdd, audits(audit.GrantAdd)),
	unary(handleGrantRemove, audits(audit.GrantRemove)),
	unary(handleGrantList, readsOnly),
	unary(handleBlockAdd, audits(audit.Block)),
	unary(handleBlockRemove, audits(audit.Unblock)),
	unary(handleBlockList, readsOnly),
	unary(handleAddressChange, audits(audit.AddressAdd, audit.AddressRemove)),
	unary(handleAddressList, readsOnly),
	unary(handleConnectionList, readsOnly),
	unary(handleConnectionClose, audits(audit.ConnectionClose)),
	unary(handlePrincipalList, readsOnly),
	unary(handleAuditList, readsOnly),
	unary(handleAuditNote, audits(audit.BackupDrill, audit.BackupDrillFailed, audit.Report)),
	unary(handleStatementPut, audits(audit.StatementPut, audit.TitleWithdraw)),
	unary(handleKeyRevoke, audits(audit.KeyRevoke)),
	unary(handleStatementList, readsOnly),
	unary(handleQuotaSet, audits(audit.QuotaSet, audit.QuotaRemove)),
	unary(handleQuotaList, readsOnly),
	unary(handleMetadataGet, readsOnly),
	unary(handleMetadataErase, audits(audit.MetadataErase)),

	unary(handleAccountChange, audits(audit.AccountAdd, audit.AccountSet, audit.AccountReset, audit.AccountRemove)),
	unary(handleAccountList, readsOnly),
	unary(handleAccountStore, audits(audit.Enrol, audit.SignIn, audit.SignInsClear,
		audit.CredentialAdd, audit.CredentialRemove, audit.CredentialReplace)),
	unary(handleIssuerNote, audits(audit.IssuerSet)),

	unary(handlePing, readsOnly),
	unary(handleSlotMap, readsOnly),
	unary(handleClusterStatus, readsOnly),
	unary(handleNodeShow, readsOnly),
	unary(handleNodeRestart, audits(audit.NodeRestart)),
	unary(handleNodeList, readsOnly),
	unary(handleNodeChange, audits(audit.NodeAdd, audit.NodeRemove, audit.NodeCancel)),
	unary(handleClusterSet, audits(audit.ClusterSet)),
	unary(handleHistoryGet, readsOnly),
	unary(handleClockConfirm, audits(audit.ClockConfirm)),
	unary(handleUpgradeFinish, audits(audit.UpgradeFinish)),

	unary(handleKeyStatus, readsOnly),
	unary(handleKeyRotate, audits(audit.KeyRotate)),
	unary(handleMailboxErase, audits(audit.MailboxErase)),
	unary(handleErasureGet, readsOnly),

	unary(handleBackupInit, audits(audit.BackupInit)),
	unary(handleBackupSchedule, audits(audit.BackupSchedule)),
	unary(handleBackupCreate, audits(audit.BackupCreate, audit.BackupDamage)),
	unary(handleBackupCancel, audits(audit.BackupCancel)),
	unary(handleBackupVerified, audits(audit.BackupVerify, audit.BackupKit, audit.BackupTask)),
	unary(handleBackupOpen, audits(audit.BackupOpen)),
	unary(handleBackupStatus, readsOnly),
)

// renewalHandlers replaces handlers on a connection for certificate renewal. These handlers must return their reply
// directly.
var renewalHandlers = newTable(
	unary(handleCertificateGet, readsOnly),
	unary(handleCertificatePut, audits(audit.Renew, audit.Retire)),
	unary(handleRenewalList, readsOnly),
	unary(handleRenewalKeyRevoke, audits(audit.KeyRevoke)),
	unary(handleRenewalSlotMap, readsOnly),
	unary(handleRenewalStatementList, readsOnly),
	unary(handleRenewalStatementPut, audits(audit.StatementPut, audit.TitleWithdraw)),
)

// handler serves one type of request. Either serve or onConn is set.
type handler struct {
	of     wire.Type
	serve  func(*request, wire.Message) (wire.Message, error)
	onConn func(c *conn, id uint32, payload []byte) error
	oneWay bool

	auditing Auditing
}

// unary returns the entry for a handler that does not need the connection. See [request] for its contract.
func unary[T any, M interface {
	*T
	wire.Message
}](serve func(*request, M) (wire.Message, error), auditing Auditing) *handler {
	return &handler{
		of: M(new(T)).Type(), auditing: auditing,
		serve: func(r *request, m wire.Message) (wire.Message, error) { return serve(r, m.(M)) },
	}
}

// onConnection returns the entry for a stream or a request on the hot path. Its handler decodes the payload, which is
// valid only until the handler returns, and answers on the connection. It returns only decoding errors.
func onConnection(t wire.Type, serve func(*conn, uint32, []byte) error, auditing Auditing) *handler {
	return &handler{of: t, onConn: serve, auditing: auditing}
}

// oneWay is like onConnection, for a message that has no reply and only controls its own connection.
func oneWay(t wire.Type, serve func(*conn, uint32, []byte) error) *handler {
	return &handler{of: t, onConn: serve, oneWay: true, auditing: readsOnly}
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

// find returns the handler of a request type, or nil if there is none.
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
		if err := c.beginRequest(id, wire.FrameHeaderBytes+len(payload)); errors.Is(err, wire.ErrRequestID) {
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
		c.decoded.receipts = receipts.Lookups{}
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
	receipts receipts.Lookups
}
