package client

import (
	"context"
	"crypto/x509"
	"iter"
	"time"

	"github.com/sealmq/sealmq/client/admin"
)

// This file keeps the names that operator calls had before package admin. New operator calls are added only there.

// AuditEvent is an alias of [admin.AuditEvent], which documents it.
type AuditEvent = admin.AuditEvent

// AuditPage is an alias of [admin.AuditPage], which documents it.
type AuditPage = admin.AuditPage

// Backup is an alias of [admin.Backup], which documents it.
type Backup = admin.Backup

// BackupOptions is an alias of [admin.BackupOptions], which documents it.
type BackupOptions = admin.BackupOptions

// BackupRun is an alias of [admin.BackupRun], which documents it.
type BackupRun = admin.BackupRun

// BackupSchedule is an alias of [admin.BackupSchedule], which documents it.
type BackupSchedule = admin.BackupSchedule

// Backups is an alias of [admin.Backups], which documents it.
type Backups = admin.Backups

// Block is an alias of [admin.Block], which documents it.
type Block = admin.Block

// Erasure is an alias of [admin.Erasure], which documents it.
type Erasure = admin.Erasure

// Grant is an alias of [admin.Grant], which documents it.
type Grant = admin.Grant

// GrantFilter is an alias of [admin.GrantFilter], which documents it.
type GrantFilter = admin.GrantFilter

// GrantID is an alias of [admin.GrantID], which documents it.
type GrantID = admin.GrantID

// GrantLimits is an alias of [admin.GrantLimits], which documents it.
type GrantLimits = admin.GrantLimits

// GrantSpec is an alias of [admin.GrantSpec], which documents it.
type GrantSpec = admin.GrantSpec

// GroupStatus is an alias of [admin.GroupStatus], which documents it.
type GroupStatus = admin.GroupStatus

// NodeErasure is an alias of [admin.NodeErasure], which documents it.
type NodeErasure = admin.NodeErasure

// NodeKeys is an alias of [admin.NodeKeys], which documents it.
type NodeKeys = admin.NodeKeys

// NodeStart is an alias of [admin.NodeStart], which documents it.
type NodeStart = admin.NodeStart

// NodeStatus is an alias of [admin.NodeStatus], which documents it.
type NodeStatus = admin.NodeStatus

// Rate is an alias of [admin.Rate], which documents it.
type Rate = admin.Rate

// Status is an alias of [admin.Status], which documents it.
type Status = admin.Status

// Zone is an alias of [admin.Zone], which documents it.
type Zone = admin.Zone

// The values of [admin.Status.Health].
const (
	HealthOK        = admin.HealthOK
	HealthDegraded  = admin.HealthDegraded
	HealthNoQuorum  = admin.HealthNoQuorum
	HealthNoLeader  = admin.HealthNoLeader
	HealthFull      = admin.HealthFull
	HealthClosed    = admin.HealthClosed
	HealthTimeAhead = admin.HealthTimeAhead
)

// AuditName calls [admin.AuditName].
func AuditName(mailbox string) [16]byte { return admin.AuditName(mailbox) }

// ParseGrantID calls [admin.ParseGrantID].
func ParseGrantID(s string) (id GrantID, err error) { return admin.ParseGrantID(s) }

// VerifyErasure calls [admin.VerifyErasure].
func VerifyErasure(certificate []byte, authorities *x509.CertPool) (*Erasure, error) {
	return admin.VerifyErasure(certificate, authorities)
}

// AuditLog calls [admin.Client.AuditLog].
//
// Deprecated: Use [admin.Client.AuditLog], with [admin.New].
func (c *Client) AuditLog(ctx context.Context, after uint64, since time.Time) (AuditPage, error) {
	return admin.New(c).AuditLog(ctx, after, since)
}

// Backups calls [admin.Client.Backups].
//
// Deprecated: Use [admin.Client.Backups], with [admin.New].
func (c *Client) Backups(ctx context.Context) (*Backups, error) {
	return admin.New(c).Backups(ctx)
}

// InitBackups calls [admin.Client.InitBackups].
//
// Deprecated: Use [admin.Client.InitBackups], with [admin.New].
func (c *Client) InitBackups(ctx context.Context, destination string, recipients []string) (*Backups, error) {
	return admin.New(c).InitBackups(ctx, destination, recipients)
}

// ScheduleBackups calls [admin.Client.ScheduleBackups].
//
// Deprecated: Use [admin.Client.ScheduleBackups], with [admin.New].
func (c *Client) ScheduleBackups(ctx context.Context, s BackupSchedule) (*Backups, error) {
	return admin.New(c).ScheduleBackups(ctx, s)
}

// CreateBackup calls [admin.Client.CreateBackup].
//
// Deprecated: Use [admin.Client.CreateBackup], with [admin.New].
func (c *Client) CreateBackup(ctx context.Context, o BackupOptions) (*Backups, error) {
	return admin.New(c).CreateBackup(ctx, o)
}

// CancelBackup calls [admin.Client.CancelBackup].
//
// Deprecated: Use [admin.Client.CancelBackup], with [admin.New].
func (c *Client) CancelBackup(ctx context.Context) (*Backups, error) {
	return admin.New(c).CancelBackup(ctx)
}

// NoteVerified calls [admin.Client.NoteVerified].
//
// Deprecated: Use [admin.Client.NoteVerified], with [admin.New].
func (c *Client) NoteVerified(ctx context.Context, b Backup) (*Backups, error) {
	return admin.New(c).NoteVerified(ctx, b)
}

// OpenRestored calls [admin.Client.OpenRestored].
//
// Deprecated: Use [admin.Client.OpenRestored], with [admin.New].
func (c *Client) OpenRestored(ctx context.Context) (*Backups, error) {
	return admin.New(c).OpenRestored(ctx)
}

// Block calls [admin.Client.Block].
//
// Deprecated: Use [admin.Client.Block], with [admin.New].
func (c *Client) Block(ctx context.Context, principal string) (before time.Time, late []string, err error) {
	return admin.New(c).Block(ctx, principal)
}

// Unblock calls [admin.Client.Unblock].
//
// Deprecated: Use [admin.Client.Unblock], with [admin.New].
func (c *Client) Unblock(ctx context.Context, principal string) (late []string, err error) {
	return admin.New(c).Unblock(ctx, principal)
}

// Blocks calls [admin.Client.Blocks].
//
// Deprecated: Use [admin.Client.Blocks], with [admin.New].
func (c *Client) Blocks(ctx context.Context) iter.Seq2[Block, error] {
	return admin.New(c).Blocks(ctx)
}

// EraseMailbox calls [admin.Client.EraseMailbox].
//
// Deprecated: Use [admin.Client.EraseMailbox], with [admin.New].
func (c *Client) EraseMailbox(ctx context.Context, name string) (id [16]byte, err error) {
	return admin.New(c).EraseMailbox(ctx, name)
}

// Erasure calls [admin.Client.Erasure].
//
// Deprecated: Use [admin.Client.Erasure], with [admin.New].
func (c *Client) Erasure(ctx context.Context, name string, id [16]byte) (*Erasure, error) {
	return admin.New(c).Erasure(ctx, name, id)
}

// EnsureGrant calls [admin.Client.EnsureGrant].
//
// Deprecated: Use [admin.Client.EnsureGrant], with [admin.New].
func (c *Client) EnsureGrant(ctx context.Context, spec GrantSpec) (g Grant, late []string, err error) {
	return admin.New(c).EnsureGrant(ctx, spec)
}

// RemoveGrant calls [admin.Client.RemoveGrant].
//
// Deprecated: Use [admin.Client.RemoveGrant], with [admin.New].
func (c *Client) RemoveGrant(ctx context.Context, id GrantID) (late []string, err error) {
	return admin.New(c).RemoveGrant(ctx, id)
}

// Grants calls [admin.Client.Grants].
//
// Deprecated: Use [admin.Client.Grants], with [admin.New].
func (c *Client) Grants(ctx context.Context, f GrantFilter) iter.Seq2[Grant, error] {
	return admin.New(c).Grants(ctx, f)
}

// KeyStatus calls [admin.Client.KeyStatus].
//
// Deprecated: Use [admin.Client.KeyStatus], with [admin.New].
func (c *Client) KeyStatus(ctx context.Context, nodes ...string) ([]NodeKeys, error) {
	return admin.New(c).KeyStatus(ctx, nodes...)
}

// RotateDataKeys calls [admin.Client.RotateDataKeys].
//
// Deprecated: Use [admin.Client.RotateDataKeys], with [admin.New].
func (c *Client) RotateDataKeys(ctx context.Context, nodes ...string) ([]NodeKeys, error) {
	return admin.New(c).RotateDataKeys(ctx, nodes...)
}

// RotateRootKey calls [admin.Client.RotateRootKey].
//
// Deprecated: Use [admin.Client.RotateRootKey], with [admin.New].
func (c *Client) RotateRootKey(ctx context.Context, nodes ...string) ([]NodeKeys, error) {
	return admin.New(c).RotateRootKey(ctx, nodes...)
}

// CheckNode calls [admin.Client.CheckNode].
//
// Deprecated: Use [admin.Client.CheckNode], with [admin.New].
func (c *Client) CheckNode(ctx context.Context, node string) (NodeStart, error) {
	return admin.New(c).CheckNode(ctx, node)
}

// RehearseRestart calls [admin.Client.RehearseRestart].
//
// Deprecated: Use [admin.Client.RehearseRestart], with [admin.New].
func (c *Client) RehearseRestart(ctx context.Context, node string) (NodeStart, error) {
	return admin.New(c).RehearseRestart(ctx, node)
}

// RestartNode calls [admin.Client.RestartNode].
//
// Deprecated: Use [admin.Client.RestartNode], with [admin.New].
func (c *Client) RestartNode(ctx context.Context, start NodeStart) error {
	return admin.New(c).RestartNode(ctx, start)
}

// Status calls [admin.Client.Status].
//
// Deprecated: Use [admin.Client.Status], with [admin.New].
func (c *Client) Status(ctx context.Context) (*Status, error) {
	return admin.New(c).Status(ctx)
}

// FinishUpgrade calls [admin.Client.FinishUpgrade].
//
// Deprecated: Use [admin.Client.FinishUpgrade], with [admin.New].
func (c *Client) FinishUpgrade(ctx context.Context) error {
	return admin.New(c).FinishUpgrade(ctx)
}

// AddGrant adds a grant. actions is a comma-separated list, such as "send,stat". AddGrant is idempotent: if an
// identical grant exists, it returns that grant. late lists the nodes that do not enforce the grant yet.
//
// Deprecated: Use [admin.Client.EnsureGrant].
func (c *Client) AddGrant(ctx context.Context, subject, actions, resource string) (g Grant, late []string, err error) {
	return c.EnsureGrant(ctx, GrantSpec{Subject: subject, Actions: actions, Resource: resource})
}

// ListGrants returns the grants with exactly this subject, or all grants if subject is empty.
//
// Deprecated: Use [admin.Client.Grants].
func (c *Client) ListGrants(ctx context.Context, subject string) ([]Grant, error) {
	return Collect(c.Grants(ctx, GrantFilter{Subject: subject}))
}
