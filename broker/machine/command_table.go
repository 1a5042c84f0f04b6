package machine

// Kind is the first byte of a command. Its numbers never change their meaning and are never reused. The second byte of
// a command is its version.
type Kind uint8

// The kinds of commands, by number.
const (
	KindKeyPut           Kind = 1
	KindKeyDelete        Kind = 2
	KindMailboxCreate    Kind = 10
	KindMailboxDelete    Kind = 11
	KindKeyRecordPublish Kind = 12
	KindSessionPut       Kind = 13
	KindMailboxSet       Kind = 14
	KindKeyringPut       Kind = 15
	KindDiscard          Kind = 18
	KindLabelsPut        Kind = 19
	KindSend             Kind = 20
	KindLease            Kind = 21
	KindAck              Kind = 22
	KindNack             Kind = 23
	KindExtend           Kind = 24
	KindRelease          Kind = 25
	KindExpire           Kind = 26
	KindTick             Kind = 27
	KindSendWithRules    Kind = 28
	KindRaise            Kind = 30
	KindChecksum         Kind = 31
	KindMove             Kind = 32
	KindFanout           Kind = 33
	KindRestored         Kind = 35
	KindCancel           Kind = 36
	KindLeaseWorkers     Kind = 37
	KindPoint            Kind = 38
	KindGrantAdd         Kind = 40
	KindGrantRemove      Kind = 41
	KindBlock            Kind = 42
	KindUnblock          Kind = 43
	KindCertificatePut   Kind = 44
	KindBackupsPut       Kind = 45
	KindErase            Kind = 46
	KindOpen             Kind = 47
	KindEraseNamed       Kind = 50
	KindImport           Kind = 53
	KindKeyRecordProven  Kind = 60
	KindGrantLimited     Kind = 64
	KindAudit            Kind = 69
	KindCreateWithKeys   Kind = 91
	KindSetTime          Kind = 100
	KindUploadDiscard    Kind = 110
	KindRequeue          Kind = 115
	KindLeaseBlame       Kind = 120
	KindExtendAlone      Kind = 121
	KindCertificateSeen  Kind = 131
	KindRetire           Kind = 132
	KindLayoutPut        Kind = 133
	KindAddressPut       Kind = 134
	KindLeasePerKey      Kind = 140
	KindLeaseRules       Kind = 141
	KindRetake           Kind = 142
	KindExpireGrace      Kind = 143
	KindLeaseReserved    Kind = 144
	KindImportRules      Kind = 145
	KindPurge            Kind = 146
	KindForgetDedup      Kind = 147
	KindProlong          Kind = 148
	KindRetryNow         Kind = 149
	KindNackError        Kind = 155
	KindAckReceipts      Kind = 160
	KindReceiptsPut      Kind = 161
	KindReceiptsDrop     Kind = 162
	KindReceiptsSweep    Kind = 163
	KindAccess           Kind = 170
	KindQuotaPut         Kind = 171
	KindForget           Kind = 172
	KindPersonPut        Kind = 173
	KindPersonStore      Kind = 174
	KindIssuerPut        Kind = 175
	KindStatementPut     Kind = 176
	KindTitleWithdraw    Kind = 177
	KindKeyRevoke        Kind = 178
	KindPointAfter       Kind = 190
)

// commandTable declares every replicated command: the feature level that introduces it, its handler and its flags.
// The handler's parameter determines the type into which the command is decoded.
var commandTable = [256]commandSpec{
	// Every group.
	KindRaise:      {1, onEveryGroup((*base).raiseLevel), 0},
	KindSetTime:    {levelSetTime, onEveryGroup((*base).setTime), 0},
	KindChecksum:   {levelChecksums, onEveryGroup((*base).requestChecksum), toEitherStore},
	KindPoint:      {levelBackups, onEveryGroup((*base).recordPoint), 0},
	KindPointAfter: {levelFewPoints, onEveryGroup((*base).recordPointAfter), 0},
	KindRestored:   {levelBackups, onEveryGroup((*base).closeGroup), 0},
	KindTick:       {1, onMail((*Mail).applyTick).ignoredByControl(), deferWrite},

	// Mailboxes and their keys.
	KindKeyPut:           {1, onMail((*Mail).putSecret), toKeyStore | reuseValue},
	KindKeyDelete:        {1, onMail((*Mail).deleteSecrets), toKeyStore | reuseValue},
	KindMailboxCreate:    {1, onMail((*Mail).createMailboxes), reuseValue},
	KindCreateWithKeys:   {levelProvenNames, onMail((*Mail).createWithKeys), 0},
	KindMailboxDelete:    {1, onMail((*Mail).deleteMailbox), reuseValue},
	KindMailboxSet:       {levelSettings, onMail((*Mail).changeSettings), reuseValue},
	KindLabelsPut:        {levelLabels, onMail((*Mail).replaceLabels), 0},
	KindKeyRecordPublish: {1, onMail((*Mail).publishUnprovenRecord), reuseValue},
	KindKeyRecordProven:  {levelProvenNames, onMail((*Mail).publishProvenRecord), reuseValue},
	KindKeyringPut:       {levelClusterKeys, onMail((*Mail).replaceKeyring), reuseValue},

	// Storing messages.
	KindSessionPut:    {1, onMail((*Mail).putSessions), reuseValue},
	KindSend:          {1, direct[Send](), deferWrite},
	KindSendWithRules: {levelDelays, direct[Send](), deferWrite},
	KindFanout:        {levelFanout, onMail((*Mail).sendFanout), deferWrite},
	KindImport:        {levelImport, onMail((*Mail).importMessages), 0},
	KindImportRules:   {levelRules, onMail((*Mail).importMessages), 0},

	// Leasing and settling messages.
	KindLease:         {1, direct[Lease](), deferWrite},
	KindLeaseWorkers:  {levelWorkers, direct[Lease](), deferWrite},
	KindLeaseBlame:    {levelBlame, direct[Lease](), deferWrite},
	KindLeasePerKey:   {levelOrder, direct[Lease](), deferWrite},
	KindLeaseRules:    {levelSQSRules, direct[Lease](), deferWrite},
	KindLeaseReserved: {levelReservations, onMail((*Mail).leaseReserved), deferWrite | reuseValue},
	KindRetake:        {levelSQSRules, onMail((*Mail).retakeMessages), deferWrite},
	KindAck:           {1, direct[Ack](), deferWrite},
	KindNack:          {1, onMail((*Mail).nackMessages), deferWrite | reuseValue},
	KindNackError:     {levelLastError, onMail((*Mail).nackWithError), deferWrite},
	KindExtend:        {1, onMail((*Mail).extendLease), deferWrite | reuseValue},
	KindExtendAlone:   {levelBlame, onMail((*Mail).extendLease), deferWrite | reuseValue},
	KindRelease:       {1, onMail((*Mail).releaseLeases), deferWrite | reuseValue},
	KindExpire:        {1, onMail((*Mail).expireDeadlines), deferWrite | reuseValue},
	KindExpireGrace:   {levelGrace, onMail((*Mail).expireAfterOutage), deferWrite | reuseValue},

	// Managing stored messages.
	KindMove:          {levelDeadLetters, onMail((*Mail).moveDead), deferWrite | reuseValue},
	KindRequeue:       {levelRequeueTTL, onMail((*Mail).requeueDead), deferWrite},
	KindCancel:        {levelDelays, onMail((*Mail).cancelMessages), deferWrite | reuseValue},
	KindPurge:         {levelPurge, onMail((*Mail).purgeMessages), 0},
	KindProlong:       {levelProlong, onMail((*Mail).prolongMessages), 0},
	KindRetryNow:      {levelRetryNow, onMail((*Mail).retryNow), deferWrite},
	KindForgetDedup:   {levelSQSRules, onMail((*Mail).forgetDedupIDs), 0},
	KindDiscard:       {levelClusterKeys, onMail((*Mail).discardMessages), 0},
	KindUploadDiscard: {levelUploads, onMail((*Mail).discardUploads), 0},
	KindAccess:        {levelAccess, onMail((*Mail).recordReading), deferWrite},

	// Receipts.
	KindAckReceipts:   {levelReceipts, onMail((*Mail).ackWithReceipts), deferWrite},
	KindReceiptsPut:   {levelReceipts, onMail((*Mail).putReceipts), deferWrite},
	KindReceiptsDrop:  {levelReceipts, onMail((*Mail).dropReceipts), deferWrite},
	KindReceiptsSweep: {levelReceipts, onMail((*Mail).sweepReceipts), deferWrite},

	// Permissions.
	KindGrantAdd:     {1, onControl((*Control).addGrant), 0},
	KindGrantLimited: {levelGrantLimits, onControl((*Control).addLimitedGrant), 0},
	KindGrantRemove:  {1, onControl((*Control).removeGrant), 0},
	KindBlock:        {levelBlocks, onControl((*Control).blockPrincipal), 0},
	KindUnblock:      {levelBlocks, onControl((*Control).unblockPrincipal), 0},
	KindAddressPut:   {levelAddresses, onControl((*Control).putAddressRule), 0},
	KindQuotaPut:     {levelQuotas, onControl((*Control).putQuota), 0},

	// Certificates, accounts and statements.
	KindCertificatePut:  {levelRenewals, onControl((*Control).putRenewal), 0},
	KindCertificateSeen: {levelClientCerts, onControl((*Control).recordSeenCertificate), 0},
	KindRetire:          {levelClientCerts, onControl((*Control).retireCertificate), 0},
	KindPersonPut:       {levelPeople, onControl((*Control).changePerson), 0},
	KindPersonStore:     {levelPeople, onControl((*Control).storeCredentials), 0},
	KindIssuerPut:       {levelPeople, onControl((*Control).putIssuer), 0},
	KindStatementPut:    {levelStatements, onControl((*Control).putStatements), 0},
	KindTitleWithdraw:   {levelWithdrawals, onControl((*Control).withdrawTitle), 0},
	KindKeyRevoke:       {levelRevocations, onControl((*Control).revokeKey), 0},

	// Operating the cluster.
	KindLayoutPut:  {levelLayout, onControl((*Control).putLayout), 0},
	KindBackupsPut: {levelBackups, onControl((*Control).putBackups), 0},
	KindOpen:       {levelBackups, onControl((*Control).openCluster), 0},
	KindErase:      {levelErasure, onControl((*Control).eraseMailbox), 0},
	KindEraseNamed: {levelErasure, onControl((*Control).eraseNamedMailbox), 0},
	KindForget:     {levelForget, onControl((*Control).forgetPrincipal), 0},
	KindAudit:      {levelAudit, onControl((*Control).applyAudit), 0},
}

// commandSpec is a row of commandTable. The zero value describes an unknown kind, which both machines reject.
type commandSpec struct {
	level uint8
	handler
	flags commandFlags
}

// commandFlags are the options of a command. Without any, it is decoded into a new value and applied to state/, and its
// changes are written before Apply returns.
type commandFlags uint8

const (
	// deferWrite lets the changes stay in memory. All readers of the affected rows must call [Mail.WriteOut] first.
	deferWrite commandFlags = 1 << iota
	// reuseValue saves allocations by decoding every command of the kind into the same value. The decoder must set all
	// fields, and the handler must not retain the value.
	reuseValue
	// toKeyStore applies the command to keys/ instead of state/.
	toKeyStore
	// toEitherStore applies the command if state/ or keys/ lacks its entry.
	toEitherStore
)

// appliesTo reports whether the command has an effect, given the stores that lack its entry.
func (s *commandSpec) appliesTo(state, keys bool) bool {
	switch {
	case s.flags&toEitherStore != 0:
		return state || keys
	case s.flags&toKeyStore != 0:
		return keys
	}
	return state
}

// handler creates and applies the commands of one type. A machine rejects a command that has no function for it.
type handler struct {
	newCommand func() command
	everyGroup func(*base, command, rules)
	mail       func(*Mail, command, *Outcome)
	control    func(*Control, command, *Outcome)
}

// commandPointer is satisfied by *T if that is a command.
type commandPointer[T any] interface {
	*T
	command
}

// direct returns the handler of a command on the hot path, which [Mail.applyCommand] applies without an indirect call.
func direct[T any, C commandPointer[T]]() handler {
	return handler{newCommand: func() command { return C(new(T)) }}
}

// onEveryGroup returns the handler of a command for the state that all groups have.
func onEveryGroup[T any, C commandPointer[T]](apply func(*base, C, rules)) handler {
	return handler{
		newCommand: func() command { return C(new(T)) },
		everyGroup: func(m *base, c command, r rules) { apply(m, c.(C), r) },
	}
}

// onMail returns the handler of a command for mail groups.
func onMail[T any, C commandPointer[T]](apply func(*Mail, C, *Outcome)) handler {
	return handler{
		newCommand: func() command { return C(new(T)) },
		mail:       func(m *Mail, c command, o *Outcome) { apply(m, c.(C), o) },
	}
}

// onControl returns the handler of a command for the control group.
func onControl[T any, C commandPointer[T]](apply func(*Control, C, *Outcome)) handler {
	return handler{
		newCommand: func() command { return C(new(T)) },
		control:    func(m *Control, c command, o *Outcome) { apply(m, c.(C), o) },
	}
}

// ignoredByControl returns a handler with which the control group accepts the command, but does nothing.
func (h handler) ignoredByControl() handler {
	h.control = func(*Control, command, *Outcome) {}
	return h
}
