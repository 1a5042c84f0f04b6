package wire

import "strconv"

// Type is the type of a message. Every frame carries it.
type Type uint8

// The message types. Numbers are only ever added; 8 and 9 are reserved for proofs of identity.
const (
	TypeHello      Type = 1
	TypeHelloReply Type = 2
	TypeFailure    Type = 3
	TypePing       Type = 4
	TypePong       Type = 5
	TypeGoAway     Type = 6
	TypeDone       Type = 7

	TypeSend            Type = 16
	TypeSendReply       Type = 17
	TypeSessionPut      Type = 18
	TypeSessionPutReply Type = 19
	TypeSessionGet      Type = 20
	TypeSessionGetReply Type = 21
	TypeFanout          Type = 22
	TypeFanoutReply     Type = 23
	TypeSendMany        Type = 24
	TypeSendManyReply   Type = 25

	TypePull            Type = 32
	TypeSubscribe       Type = 33
	TypeCredit          Type = 34
	TypeUnsubscribe     Type = 35
	TypeSubscriptionEnd Type = 36
	TypeDeliver         Type = 37
	TypeAck             Type = 38
	TypeNack            Type = 39
	TypeExtend          Type = 40
	TypeLeaseReply      Type = 41

	TypePatternSubscribe Type = 42
	TypePatternMatches   Type = 43
	TypePatternCredit    Type = 44
	TypeDeliverMany      Type = 45
	TypeAckMany          Type = 46

	TypeMailboxCreate      Type = 48
	TypeMailboxCreateReply Type = 49
	TypeMailboxShow        Type = 50
	TypeMailboxInfo        Type = 51
	TypeMailboxList        Type = 52
	TypeMailboxListReply   Type = 53
	TypeMailboxDelete      Type = 54
	TypeMailboxSet         Type = 55
	TypeDeadList           Type = 56
	TypeDeadListReply      Type = 57
	TypeDeadMove           Type = 58
	TypeScheduledList      Type = 59
	TypeScheduledListReply Type = 60
	TypeScheduledCancel    Type = 61

	TypeMailboxEnsure      Type = 190
	TypeMailboxEnsureReply Type = 191

	TypeKeyRecordPublish Type = 64
	TypeResolve          Type = 65
	TypeResolveReply     Type = 66
	TypeKeyLookup        Type = 67
	TypeKeyLookupReply   Type = 68
	TypeKeyringGet       Type = 69
	TypeKeyringReply     Type = 70
	TypeKeyringPut       Type = 71

	TypePeek        Type = 120
	TypePeekReply   Type = 121
	TypeImport      Type = 122
	TypeImportReply Type = 123

	TypeUploadShow Type = 172
	TypeUploadInfo Type = 173
	TypePieceGet   Type = 174

	TypeUploadList      Type = 208
	TypeUploadListReply Type = 209
	TypeUploadDiscard   Type = 210

	TypeGrantAdd         Type = 80
	TypeGrantAddReply    Type = 81
	TypeGrantRemove      Type = 82
	TypeGrantRemoveReply Type = 83
	TypeGrantList        Type = 84
	TypeGrantListReply   Type = 85
	TypeBlockAdd         Type = 86
	TypeBlockAddReply    Type = 87
	TypeBlockRemove      Type = 88
	TypeBlockRemoveReply Type = 89
	TypeBlockList        Type = 90
	TypeBlockListReply   Type = 91

	TypeAuditList      Type = 142
	TypeAuditListReply Type = 143

	TypeNodeRestart      Type = 166
	TypeNodeRestartReply Type = 167

	TypeCertificatePut      Type = 92
	TypeCertificateGet      Type = 93
	TypeCertificateGetReply Type = 94
	TypePrincipalList       Type = 220
	TypePrincipalListReply  Type = 221

	TypeSlotMap            Type = 96
	TypeSlotMapReply       Type = 97
	TypeClusterStatus      Type = 98
	TypeClusterStatusReply Type = 99
	TypeClockConfirm       Type = 201
	TypeUpgradeFinish      Type = 100
	TypeBackupInit         Type = 101
	TypeBackupSchedule     Type = 102
	TypeBackupCreate       Type = 103
	TypeBackupCancel       Type = 104
	TypeBackupVerified     Type = 105
	TypeBackupOpen         Type = 106
	TypeBackupStatus       Type = 107
	TypeBackupStatusReply  Type = 108

	TypeNodeShow           Type = 150
	TypeNodeInfo           Type = 151
	TypeMailboxExplain     Type = 152
	TypeMailboxCondition   Type = 153
	TypeMailboxSurvey      Type = 154
	TypeMailboxSurveyReply Type = 155

	TypeKeyStatus        Type = 110
	TypeKeyStatusReply   Type = 111
	TypeKeyRotate        Type = 112
	TypeMailboxErase     Type = 113
	TypeErasureGet       Type = 114
	TypeErasureStatement Type = 115
)

// Message is one message of the protocol.
type Message interface {
	// Type returns the number that the frame carries.
	Type() Type
	// Append appends the payload.
	Append(dst []byte) []byte
	// Decode decodes a whole payload. The message's byte slices then point into payload, and slices that the message
	// already has are reused. Errors are of type [*DecodeError].
	Decode(payload []byte) error
}

// side says who sends a message.
type side uint8

const (
	fromClient side = 1 << iota
	fromServer
)

type typeInfo struct {
	name  string
	from  side
	fresh func() Message
}

// message returns the row in types for a message type. P is the pointer type that implements Message.
func message[T any, P interface {
	*T
	Message
}](name string, from side) typeInfo {
	return typeInfo{name, from, func() Message { return P(new(T)) }}
}

var types = [...]typeInfo{
	TypeHello:      message[Hello]("hello", fromClient),
	TypeHelloReply: message[HelloReply]("hello_reply", fromServer),
	TypeFailure:    message[Failure]("failure", fromServer),
	TypePing:       message[Ping]("ping", fromClient|fromServer),
	TypePong:       message[Pong]("pong", fromClient|fromServer),
	TypeGoAway:     message[GoAway]("goaway", fromServer),
	TypeDone:       message[Done]("done", fromServer),

	TypeSend:            message[Send]("send", fromClient),
	TypeSendReply:       message[SendReply]("send_reply", fromServer),
	TypeSendMany:        message[SendMany]("send_many", fromClient),
	TypeSendManyReply:   message[SendManyReply]("send_many_reply", fromServer),
	TypeFanout:          message[Fanout]("fanout", fromClient),
	TypeFanoutReply:     message[FanoutReply]("fanout_reply", fromServer),
	TypeSessionPut:      message[SessionPut]("session_put", fromClient),
	TypeSessionPutReply: message[SessionPutReply]("session_put_reply", fromServer),
	TypeSessionGet:      message[SessionGet]("session_get", fromClient),
	TypeSessionGetReply: message[SessionGetReply]("session_get_reply", fromServer),

	TypePull:            message[Pull]("pull", fromClient),
	TypeSubscribe:       message[Subscribe]("subscribe", fromClient),
	TypeCredit:          message[Credit]("credit", fromClient),
	TypeUnsubscribe:     message[Unsubscribe]("unsubscribe", fromClient),
	TypeSubscriptionEnd: message[SubscriptionEnd]("subscription_end", fromServer),
	TypeDeliver:         message[Deliver]("deliver", fromServer),
	TypeAck:             message[Ack]("ack", fromClient),
	TypeNack:            message[Nack]("nack", fromClient),
	TypeExtend:          message[Extend]("extend", fromClient),
	TypeLeaseReply:      message[LeaseReply]("lease_reply", fromServer),

	TypePatternSubscribe: message[PatternSubscribe]("pattern_subscribe", fromClient),
	TypePatternMatches:   message[PatternMatches]("pattern_matches", fromServer),
	TypePatternCredit:    message[PatternCredit]("pattern_credit", fromClient),
	TypeDeliverMany:      message[DeliverMany]("deliver_many", fromServer),
	TypeAckMany:          message[AckMany]("ack_many", fromClient),

	TypeMailboxCreate:      message[MailboxCreate]("mailbox_create", fromClient),
	TypeMailboxCreateReply: message[MailboxCreateReply]("mailbox_create_reply", fromServer),
	TypeMailboxEnsure:      message[MailboxEnsure]("mailbox_ensure", fromClient),
	TypeMailboxEnsureReply: message[MailboxEnsureReply]("mailbox_ensure_reply", fromServer),
	TypeMailboxShow:        message[MailboxShow]("mailbox_show", fromClient),
	TypeMailboxInfo:        message[MailboxInfo]("mailbox_info", fromServer),
	TypeMailboxList:        message[MailboxList]("mailbox_list", fromClient),
	TypeMailboxListReply:   message[MailboxListReply]("mailbox_list_reply", fromServer),
	TypeMailboxDelete:      message[MailboxDelete]("mailbox_delete", fromClient),
	TypeMailboxSet:         message[MailboxSet]("mailbox_set", fromClient),
	TypeDeadList:           message[DeadList]("dead_list", fromClient),
	TypeDeadListReply:      message[DeadListReply]("dead_list_reply", fromServer),
	TypeDeadMove:           message[DeadMove]("dead_move", fromClient),
	TypeScheduledList:      message[ScheduledList]("scheduled_list", fromClient),
	TypeScheduledListReply: message[ScheduledListReply]("scheduled_list_reply", fromServer),
	TypeScheduledCancel:    message[ScheduledCancel]("scheduled_cancel", fromClient),

	TypeKeyRecordPublish: message[KeyRecordPublish]("key_record_publish", fromClient),
	TypeResolve:          message[Resolve]("resolve", fromClient),
	TypeResolveReply:     message[ResolveReply]("resolve_reply", fromServer),
	TypeKeyLookup:        message[KeyLookup]("key_lookup", fromClient),
	TypeKeyLookupReply:   message[KeyLookupReply]("key_lookup_reply", fromServer),
	TypeKeyringGet:       message[KeyringGet]("keyring_get", fromClient),
	TypeKeyringReply:     message[KeyringReply]("keyring_reply", fromServer),
	TypeKeyringPut:       message[KeyringPut]("keyring_put", fromClient),

	TypePeek:        message[Peek]("peek", fromClient),
	TypePeekReply:   message[PeekReply]("peek_reply", fromServer),
	TypeImport:      message[Import]("import", fromClient),
	TypeImportReply: message[ImportReply]("import_reply", fromServer),

	TypeUploadShow: message[UploadShow]("upload_show", fromClient),
	TypeUploadInfo: message[UploadInfo]("upload_info", fromServer),
	TypePieceGet:   message[PieceGet]("piece_get", fromClient),

	TypeUploadList:      message[UploadList]("upload_list", fromClient),
	TypeUploadListReply: message[UploadListReply]("upload_list_reply", fromServer),
	TypeUploadDiscard:   message[UploadDiscard]("upload_discard", fromClient),

	TypeGrantAdd:         message[GrantAdd]("grant_add", fromClient),
	TypeGrantAddReply:    message[GrantAddReply]("grant_add_reply", fromServer),
	TypeGrantRemove:      message[GrantRemove]("grant_remove", fromClient),
	TypeGrantRemoveReply: message[GrantRemoveReply]("grant_remove_reply", fromServer),
	TypeGrantList:        message[GrantList]("grant_list", fromClient),
	TypeGrantListReply:   message[GrantListReply]("grant_list_reply", fromServer),
	TypeBlockAdd:         message[BlockAdd]("block_add", fromClient),
	TypeBlockAddReply:    message[BlockAddReply]("block_add_reply", fromServer),
	TypeBlockRemove:      message[BlockRemove]("block_remove", fromClient),
	TypeBlockRemoveReply: message[BlockRemoveReply]("block_remove_reply", fromServer),
	TypeBlockList:        message[BlockList]("block_list", fromClient),
	TypeBlockListReply:   message[BlockListReply]("block_list_reply", fromServer),

	TypeAuditList:      message[AuditList]("audit_list", fromClient),
	TypeAuditListReply: message[AuditListReply]("audit_list_reply", fromServer),

	TypeNodeRestart:      message[NodeRestart]("node_restart", fromClient),
	TypeNodeRestartReply: message[NodeRestartReply]("node_restart_reply", fromServer),

	TypeCertificatePut:      message[CertificatePut]("certificate_put", fromClient),
	TypeCertificateGet:      message[CertificateGet]("certificate_get", fromClient),
	TypeCertificateGetReply: message[CertificateGetReply]("certificate_get_reply", fromServer),
	TypePrincipalList:       message[PrincipalList]("principal_list", fromClient),
	TypePrincipalListReply:  message[PrincipalListReply]("principal_list_reply", fromServer),

	TypeSlotMap:            message[SlotMap]("slot_map", fromClient),
	TypeSlotMapReply:       message[SlotMapReply]("slot_map_reply", fromServer),
	TypeClusterStatus:      message[ClusterStatus]("cluster_status", fromClient),
	TypeClusterStatusReply: message[ClusterStatusReply]("cluster_status_reply", fromServer),
	TypeClockConfirm:       message[ClockConfirm]("clock_confirm", fromClient),
	TypeUpgradeFinish:      message[UpgradeFinish]("upgrade_finish", fromClient),
	TypeBackupInit:         message[BackupInit]("backup_init", fromClient),
	TypeBackupSchedule:     message[BackupSchedule]("backup_schedule", fromClient),
	TypeBackupCreate:       message[BackupCreate]("backup_create", fromClient),
	TypeBackupCancel:       message[BackupCancel]("backup_cancel", fromClient),
	TypeBackupVerified:     message[BackupVerified]("backup_verified", fromClient),
	TypeBackupOpen:         message[BackupOpen]("backup_open", fromClient),
	TypeBackupStatus:       message[BackupStatus]("backup_status", fromClient),
	TypeBackupStatusReply:  message[BackupStatusReply]("backup_status_reply", fromServer),

	TypeNodeShow:           message[NodeShow]("node_show", fromClient),
	TypeNodeInfo:           message[NodeInfo]("node_info", fromServer),
	TypeMailboxExplain:     message[MailboxExplain]("mailbox_explain", fromClient),
	TypeMailboxCondition:   message[MailboxCondition]("mailbox_condition", fromServer),
	TypeMailboxSurvey:      message[MailboxSurvey]("mailbox_survey", fromClient),
	TypeMailboxSurveyReply: message[MailboxSurveyReply]("mailbox_survey_reply", fromServer),

	TypeKeyStatus:        message[KeyStatus]("key_status", fromClient),
	TypeKeyStatusReply:   message[KeyStatusReply]("key_status_reply", fromServer),
	TypeKeyRotate:        message[KeyRotate]("key_rotate", fromClient),
	TypeMailboxErase:     message[MailboxErase]("mailbox_erase", fromClient),
	TypeErasureGet:       message[ErasureGet]("erasure_get", fromClient),
	TypeErasureStatement: message[ErasureStatement]("erasure_statement", fromServer),
}

// Known says whether this version has messages of this type.
func (t Type) Known() bool { return int(t) < len(types) && types[t].fresh != nil }

// String returns the type's name in snake_case.
func (t Type) String() string {
	if t.Known() {
		return types[t].name
	}
	return "type_" + strconv.Itoa(int(t))
}

// Types returns all known types, in ascending order.
func Types() []Type {
	var all []Type
	for t := range len(types) {
		if Type(t).Known() {
			all = append(all, Type(t))
		}
	}
	return all
}

// New returns an empty message of type t, or nil if this version does not know t.
func New(t Type) Message {
	if !t.Known() {
		return nil
	}
	return types[t].fresh()
}

// Decode decodes a payload into a new message. To decode many messages of one type, keep a message and call its Decode.
func Decode(t Type, payload []byte) (Message, error) {
	m := New(t)
	if m == nil {
		return nil, &DecodeError{t, ErrUnknownType}
	}
	if err := m.Decode(payload); err != nil {
		return nil, err
	}
	return m, nil
}

// Phase says how far a connection has come, as its node sees it.
type Phase uint8

// The phases of a connection as its node sees it.
const (
	PhaseNew  Phase = iota // nothing was read yet: only a hello may come
	PhaseOpen              // the hello was answered and an identity is proved
)

// CheckFromClient says whether a node may accept a frame with this type and request id from a client. After an error
// the node ends the connection, unless the connection is open and the error is [ErrUnknownType].
func CheckFromClient(phase Phase, t Type, request uint32) error {
	switch {
	case phase == PhaseNew && t != TypeHello:
		return ErrNoHello
	case phase != PhaseNew && t == TypeHello:
		return ErrOutOfOrder
	case !t.Known():
		return ErrUnknownType
	case types[t].from&fromClient == 0:
		return ErrOutOfOrder
	case request == 0:
		return ErrRequestID
	}
	return nil
}

// CheckFromServer says whether a client may accept a frame with this type and request id from a node. Only a [GoAway],
// and a [Failure] that ends the connection, have request id 0.
func CheckFromServer(t Type, request uint32) error {
	switch {
	case !t.Known():
		return ErrUnknownType
	case types[t].from&fromServer == 0:
		return ErrOutOfOrder
	case request == 0 && t != TypeGoAway && t != TypeFailure, request != 0 && t == TypeGoAway:
		return ErrRequestID
	}
	return nil
}
