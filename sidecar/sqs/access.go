package sqs

// This file decides who has made a request, and what a deployment token can do.

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/sidecar/sqs/sigv4"
	"github.com/sealmq/sealmq/sidecar/token"
	"github.com/sealmq/sealmq/wire"
)

const (
	// tokenPath precedes a token in the path of an endpoint.
	tokenPath = "/sqs-token/"
	// defaultRegion stands in ARNs if a request names no region.
	defaultRegion = "sealmq"
)

// EndpointFor returns the endpoint of the SQS API for a sidecar's URL and a token of the scope [token.URL].
func EndpointFor(sidecarURL, urlToken string) string {
	return sidecarURL + tokenPath + url.PathEscape(urlToken)
}

// checkHeaders authenticates a request as far as that is possible without its body. Unless it sets the call's scope,
// the caller must pass the claim to checkSignature.
func (c *call) checkHeaders() (claim sigv4.Claim, err error) {
	r := c.request
	region, service := sigv4.ScopeOf(r)
	if service != "" && service != "sqs" {
		return claim, otherService(service)
	}
	c.region = cmp.Or(region, defaultRegion)
	hasToken := strings.HasPrefix(r.URL.Path, tokenPath)
	if hasToken && c.tokens.HasURLTokens() {
		return claim, c.checkURLToken()
	}
	claim, err = c.verifier.Parse(r, time.Now())
	switch {
	case err == nil:
		return claim, unusableTokens(c.tokens.Usable())
	case hasToken:
		return claim, errInvalidClientTokenID.errorf("a token in the URL needs the sidecar's --sqs-url-token-file")
	case c.plainURLs && strings.HasPrefix(r.URL.Path, "/"+account+"/") && !isPresigned(r):
		e := asAPIError(err)
		return claim, e.kind.errorf("%s. Under --sqs-plain-urls, a queue's URL has no token, so a client that relies "+
			"on the token must post to the endpoint", e.message)
	case isPresigned(r):
		return claim, errUnsupportedOperation.errorf("the SealMQ sidecar does not support presigned URLs. Sign the " +
			"request in its Authorization header")
	}
	return claim, err
}

func isPresigned(r *http.Request) bool {
	return r.URL.RawQuery != "" && r.URL.Query().Has("X-Amz-Signature")
}

func unusableTokens(err error) error {
	if err == nil {
		return nil
	}
	return errServiceUnavailable.errorf("%v. The sidecar's log has the cause", err)
}

// otherService returns the error for a request that is signed for another service of AWS.
func otherService(name string) error {
	advice := "Give the sidecar's URL only to SQS clients, as with AWS_ENDPOINT_URL_SQS"
	if name == "sns" {
		advice = "To reach several queues, use SealMQ's topics: POST /v1/topics/PATTERN/messages, or sealmq publish"
	}
	return errUnsupportedOperation.errorf("this request is for %s, but the SealMQ sidecar serves only SQS. %s",
		strings.ToUpper(name), advice)
}

// checkURLToken authenticates a request by its path alone.
func (c *call) checkURLToken() error {
	if err := unusableTokens(c.tokens.Ready()); err != nil {
		return err
	}
	escaped, _, _ := strings.Cut(strings.TrimPrefix(c.request.URL.EscapedPath(), tokenPath), "/")
	presented, _ := url.PathUnescape(escaped)
	if c.tokens.ScopeOf(presented) != token.URL {
		return errInvalidClientTokenID.errorf("the token in the URL is not the sidecar's. It must come from " +
			"--sqs-url-token-file, or from the AWS_ENDPOINT_URL_SQS that this sidecar has given its program")
	}
	if c.request.Method != http.MethodPost { // A web page can make a GET without an Origin header.
		return errAccessDenied.errorf("a request with a token in its URL must be a POST")
	}
	c.scope, c.basePath = token.URL, tokenPath+escaped
	return nil
}

// checkSignature verifies a signature, and sets the call's scope to that of its secret.
func (c *call) checkSignature(claim *sigv4.Claim, body []byte) error {
	if err := c.verifier.Verify(claim, c.request, body); err != nil {
		return err
	}
	c.scope = c.tokens.ScopeOf(claim.Secret())
	if c.scope != token.Full && c.scope != token.Deploy {
		return errSignatureDoesNotMatch.errorf("the secret access key must be the sidecar's token")
	}
	return nil
}

// checkScope returns an error unless the call's token allows an action.
func (c *call) checkScope(act *action) error {
	if c.scope == token.Deploy && act.serve != nil && !act.declares {
		return errAccessDenied.errorf("a deployment token cannot call %s. It can only create, describe, configure, "+
			"tag and delete queues", act.name)
	}
	return nil
}

// checkChoicesStay refuses a deployment token if a mailbox has a protection that a new queue lacks. The token could
// otherwise remove it, by deleting and creating the queue or by giving it a dead-letter queue.
func (c *call) checkChoicesStay(mailbox, what string) error {
	if c.scope != token.Deploy {
		return nil
	}
	d, err := c.describe(mailbox)
	if err != nil {
		return err
	}
	cl, ctx, stop := c.cluster()
	defer stop()
	m, err := cl.ShowMailbox(ctx, mailbox)
	if err != nil {
		return err
	}
	protects := func(s client.Setting) bool { return slices.Contains(protections, s) }
	if d.Policy&^envelope.PolicySealed != 0 || slices.ContainsFunc(m.Settings, protects) {
		return errAccessDenied.errorf("a deployment token cannot %s a queue with signed or padded messages, "+
			"keys=local, receipts=signed or audit=access. Let the queue's owner do that", what)
	}
	return nil
}

// checkKeysLastStays keeps a deployment token from deleting a queue whose keys would last longer if it was created
// again.
func (c *call) checkKeysLastStays(mailbox string) error {
	if c.scope != token.Deploy || !c.keepOpen {
		return nil
	}
	cl, ctx, stop := c.cluster()
	defer stop()
	m, err := cl.ShowMailbox(ctx, mailbox)
	if err == nil && !slices.Contains(m.Settings, client.KeysLastYearSetting()) {
		return errAccessDenied.errorf("under --sqs-keep-open, a deployment token can delete only queues with " +
			"keys-last=1y. Let the queue's owner delete this one")
	}
	return err
}

var protections = []client.Setting{
	{Setting: wire.SettingKeys, Value: wire.KeysLocal},
	{Setting: wire.SettingKeys, Value: wire.KeysUnset},
	{Setting: wire.SettingReceipts, Value: wire.ReceiptsSigned},
	{Setting: wire.SettingAudit, Value: wire.AuditAccess},
}
