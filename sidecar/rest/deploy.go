package rest

// This file limits what a deployment token can do.

import (
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/sidecar/route"
	"github.com/sealmq/sealmq/wire"
)

var deployRoutes = []string{"ensureMailbox", "showMailbox", "openapi"}

// deploySettings are the settings that a deployment token can change. Of the owner's security choices, only the TTL is
// among them.
var deploySettings = []wire.Setting{
	wire.SettingLife, wire.SettingLease, wire.SettingFailures, wire.SettingMaxMessages, wire.SettingMaxBytes,
	wire.SettingOverflow, wire.SettingPause, wire.SettingBackOff, wire.SettingBackOffMost, wire.SettingDedupWindow,
	wire.SettingDeadKeep, wire.SettingTargetAge, wire.SettingOrder, wire.SettingOnDead, wire.SettingLeaseExpiry,
	wire.SettingMaxLeased, wire.SettingDeliveryRate, wire.SettingRetryOrder,
}

func deployDenied(what string) error {
	return &route.Problem{
		Status: http.StatusForbidden, Code: string(client.CodePermissionDenied),
		Detail: "a deployment token cannot " + what, Hint: "Let the service that owns the mailbox make this request.",
	}
}

// limitToDeployment returns an error if a spec would change a security choice. It removes the settings that only repeat
// one, because the owner must not sign what a node claims to be the present value.
func limitToDeployment(ctx context.Context, c *client.Client, spec *client.MailboxSpec) error {
	present, err := c.ShowMailbox(ctx, spec.Name)
	if err != nil && !errors.Is(err, client.CodeNotFound) && !errors.Is(err, client.CodePermissionDenied) {
		return err
	}
	if spec.Policy != 0 && present.RecordVersion == 0 { // The policy is fixed once the mailbox has keys.
		return deployDenied("choose signed")
	}
	reserved := func(s client.Setting) bool { return !slices.Contains(deploySettings, s.Setting) }
	for _, s := range spec.Settings {
		if reserved(s) && !slices.Contains(present.Settings, s) {
			return deployDenied("choose " + s.String())
		}
		if needsSignature(s) && !slices.Contains(present.Settings, s) {
			if err := checkShortensTTL(ctx, c, &present, s); err != nil {
				return err
			}
		}
	}
	spec.Settings = slices.DeleteFunc(spec.Settings, func(s client.Setting) bool {
		return reserved(s) || needsSignature(s) && slices.Contains(present.Settings, s)
	})
	return nil
}

// needsSignature reports whether a setting is a TTL that the owner must sign, because it keeps its keys for that long.
func needsSignature(s client.Setting) bool {
	return s.Setting == wire.SettingLife && s.Value > client.TTLSetting(envelope.UsualLife).Value
}

// checkShortensTTL returns an error unless a mailbox has a longer TTL that its owner has signed.
func checkShortensTTL(ctx context.Context, c *client.Client, present *client.Mailbox, ttl client.Setting) error {
	if present.RecordVersion > 0 {
		verified, err := c.DescribeMailbox(ctx, present.Name)
		if err != nil || ttl.Value <= client.TTLSetting(verified.TTL).Value {
			return err
		}
	}
	return deployDenied("raise the TTL above 14 days, because the keys would last longer")
}
