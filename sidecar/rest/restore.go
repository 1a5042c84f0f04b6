package rest

import (
	"net/http"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/sidecar/route"
)

type lastRestore struct {
	Kind          string   `json:"kind"`
	Incarnation   uint64   `json:"incarnation,string"`
	RestoredAt    api.Time `json:"restored_at"`
	RecoveryPoint api.Time `json:"recovery_point"`
	Exact         bool     `json:"exact"`
	From          uint64   `json:"from,string,omitempty"`
}

var lastRestoreType = object("LastRestore", "The newest restore of the cluster from a backup, as the nodes report it.",
	kind("LastRestore"),
	required("incarnation", anyString, "A number that increases with each restore, as a decimal string."),
	required("restored_at", timeOrNull, "The time of the restore, or null if the cluster was never restored."),
	required("recovery_point", timeOrNull, "Messages that were stored after this time may be lost. It is null if "+
		"there was no restore, or if the backup was created below feature level 7."),
	required("exact", route.Bool, "Whether the backup shows all mailboxes at one instant."),
	optional("from", anyString, "The incarnation that created the backup. It is absent without a recovery point."),
)

func (s *server) showLastRestore(w http.ResponseWriter, r *route.Request) error {
	ctx, cancel := s.backend.Request(r.Context())
	defer cancel()
	c := s.backend.Client()
	// A sidecar that has just started, or was idle, learns of a restore only from a node. A listing needs no grant.
	for _, err := range c.Mailboxes(ctx, client.MailboxFilter{Pattern: "sealmq"}) {
		if err != nil {
			return err
		}
	}
	last := c.LastRestore()
	return answer(w, http.StatusOK, lastRestore{
		Kind: "LastRestore", Incarnation: last.Incarnation, RestoredAt: api.Time(last.At),
		RecoveryPoint: api.Time(last.RecoveryPoint), Exact: last.Exact, From: last.From,
	})
}
