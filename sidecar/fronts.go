package sidecar

import (
	"log/slog"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sealmq/sealmq/sidecar/backend"
	"github.com/sealmq/sealmq/sidecar/push"
	"github.com/sealmq/sealmq/sidecar/rest"
	"github.com/sealmq/sealmq/sidecar/sqs"
	"github.com/sealmq/sealmq/sidecar/token"
)

// parts are what the two APIs and the webhooks are built from.
type parts struct {
	Config
	backend  *backend.Backend
	tokens   *token.Set
	registry *prometheus.Registry
	metrics  http.Handler // serves the registry
	log      *slog.Logger
}

// rest returns the HTTP API.
func (p *parts) rest() (http.Handler, error) {
	return rest.New(p.backend, p.tokens, p.metrics)
}

// sqs returns the SQS API.
func (p *parts) sqs() (*sqs.API, error) {
	api, err := sqs.New(sqs.Options{
		Map: p.SQSMap, AcceptDenyPolicies: p.SQSAcceptDenyPolicies,
		Backend: p.backend, Tokens: p.tokens, Prefix: p.SQSPrefix, Owners: p.SQSOwners, Log: p.log,
		GroupBatches: p.SQSGroupBatches, KeepOpen: p.SQSKeepOpen, ShortKeys: p.SQSShortKeys,
		DeleteExpired: p.SQSDeleteExpired, PurgeSparesDead: p.SQSPurgeSparesDead,
		PlainURLs: p.SQSPlainURLs, InboxKeys: p.SQSInboxKeys, FailOnOutage: p.SQSFailOnOutage,
	})
	if err != nil {
		return nil, configError(err)
	}
	return api, nil
}

// push returns what delivers to the webhooks.
func (p *parts) push() (*push.Pusher, error) {
	return push.New(p.Push, p.backend, p.registry, p.log)
}
