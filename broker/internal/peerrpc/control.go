package peerrpc

import "github.com/sealmq/sealmq/broker/machine"

// Outcome is the reply of the control group's leader after it has proposed a command for another node. After an error,
// the command may or may not have been applied.
type Outcome struct{ Code machine.Code }

func (c *Outcome) ReplyFields(f *Fields) {
	f.Version()
	U8(f, &c.Code)
	f.End()
}

// RecordAudit asks the leader of the control group to append an event to the audit log.
type RecordAudit struct {
	Command machine.Audit
	Outcome
}

func (*RecordAudit) Op() Op { return 7 }

func (c *RecordAudit) RequestFields(f *Fields) {
	f.Embed(c.Command.AppendFields, c.Command.ReadFields)
	f.End()
}

// KeepCertificate asks the leader of the control group to store a client's certificate.
type KeepCertificate struct {
	Command machine.CertificateSeen
	Outcome
}

func (*KeepCertificate) Op() Op { return 12 }

func (c *KeepCertificate) RequestFields(f *Fields) {
	f.Embed(c.Command.AppendFields, c.Command.ReadFields)
	f.End()
}

// KeepStatements asks the leader of the control group to store signed names.
type KeepStatements struct {
	Command machine.StatementPut
	Outcome
}

func (*KeepStatements) Op() Op { return 32 }

func (c *KeepStatements) RequestFields(f *Fields) {
	f.Unused(2)
	f.Embed(c.Command.AppendFields, c.Command.ReadFields)
	f.End()
}
