// Package provider signs people in at an OpenID Connect provider. It uses the authorization code flow with PKCE, state
// and nonce, and takes nothing from the ID token but issuer, subject, and the time and strength of authentication.
package provider

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/sealmq/sealmq/web/account"
	"github.com/sealmq/sealmq/web/webconfig"
)

const (
	requestTimeout = 10 * time.Second
	responseBytes  = 1 << 20
	maxExchanges   = 16 // at once

	// The provider's endpoints and keys are read again after rediscoverAfter, so that a withdrawn key stops working. A
	// new key is fetched as soon as a token has it. After a failure, the provider is left alone for retryAfter.
	rediscoverAfter, retryAfter = 10 * time.Minute, 2 * time.Second
)

// The errors of this package. They wrap a reason for the log, which contains no code or token.
var (
	ErrDown    = errors.New("the provider does not answer")
	ErrRefused = errors.New("the provider has not confirmed the sign-in")

	ErrOneFactor     = errors.New("the provider has not confirmed a second factor")
	ErrNotAskedAgain = errors.New("the provider has not authenticated the person again")
)

// Config describes a provider, and this client of it.
type Config struct {
	Issuer, ClientID, ClientSecret string
	RedirectURL                    string
	// MaxAge is how long ago the person may have authenticated at the provider. Recent is the same for [Flow.Again].
	// Some providers refuse an age of 0.
	MaxAge, Recent time.Duration
	// RequireAuthTime makes the claim auth_time the only proof of a recent sign-in, and holds it to MaxAge.
	RequireAuthTime bool
	// Unless such a list is empty, the claim of that name must have one of its values.
	RequireAMR, RequireACR []string
	// Parameters are added to the authorization request.
	Parameters map[string]string
	Now        func() time.Time
}

// Provider is one provider. It is contacted only when somebody signs in, so that sealmq-web starts while it is down.
type Provider struct {
	c         Config
	http      *http.Client
	exchanges chan struct{}

	mu        sync.Mutex
	discovery func() (*oidc.Provider, error) // the latest one, which may still be running
	expires   time.Time
}

// New returns a provider.
func New(c Config) *Provider {
	return &Provider{
		c: c, exchanges: make(chan struct{}, maxExchanges),
		http: &http.Client{Timeout: requestTimeout, Transport: guarded{}},
	}
}

// DescribeError returns the provider's own account of an error for the log. Some providers quote the request in it, so
// the secrets are taken out.
func DescribeError(code, description string, secrets ...string) string {
	for _, secret := range secrets {
		if secret != "" {
			description = strings.NewReplacer(secret, "…", url.QueryEscape(secret), "…").Replace(description)
		}
	}
	return fmt.Sprintf("error %.60q, description %.600q", code, description)
}

// guarded is a transport that sends nothing in the clear, and reads no more than responseBytes of an answer.
type guarded struct{}

func (guarded) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := webconfig.CheckProviderURL(r.URL.String()); err != nil {
		return nil, fmt.Errorf("the URL %w", err)
	}
	response, err := http.DefaultTransport.RoundTrip(r)
	if err == nil {
		response.Body = http.MaxBytesReader(nil, response.Body, responseBytes)
	}
	return response, err
}

// discover returns the provider's endpoints. All callers share one request.
func (p *Provider) discover() (*oidc.Provider, error) {
	now := p.c.Now()
	p.mu.Lock()
	if !now.Before(p.expires) {
		p.discovery, p.expires = sync.OnceValues(p.fetch), now.Add(rediscoverAfter)
	}
	discovery := p.discovery
	p.mu.Unlock()
	return discovery()
}

func (p *Provider) fetch() (*oidc.Provider, error) {
	found, err := oidc.NewProvider(oidc.ClientContext(context.Background(), p.http), p.c.Issuer)
	if err == nil {
		if err = webconfig.CheckProviderURL(found.Endpoint().AuthURL); err == nil {
			return found, nil
		}
		err = fmt.Errorf("its authorization endpoint %w", err)
	}
	retry := p.c.Now().Add(retryAfter)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.expires = retry
	return nil, fmt.Errorf("%w: %.300v", ErrDown, err)
}

func (p *Provider) client(found *oidc.Provider) *oauth2.Config {
	endpoint := found.Endpoint()
	if p.c.ClientSecret == "" {
		endpoint.AuthStyle = oauth2.AuthStyleInParams
	}
	return &oauth2.Config{
		ClientID: p.c.ClientID, ClientSecret: p.c.ClientSecret, RedirectURL: p.c.RedirectURL, Endpoint: endpoint,
		Scopes: []string{oidc.ScopeOpenID},
	}
}

// Flow has the secrets of one sign-in, which only the browser that began it may keep.
type Flow struct {
	State, Nonce, Verifier string
	Again                  bool // the provider was asked to authenticate the person even if it has a session
}

// Begin returns the URL at which the person signs in.
func (p *Provider) Begin(again bool) (string, Flow, error) {
	found, err := p.discover()
	if err != nil {
		return "", Flow{}, err
	}
	f := Flow{rand.Text(), rand.Text(), oauth2.GenerateVerifier(), again}
	options := []oauth2.AuthCodeOption{oidc.Nonce(f.Nonce), oauth2.S256ChallengeOption(f.Verifier)}
	set := func(name, value string) { options = append(options, oauth2.SetAuthURLParam(name, value)) }
	maxAge := p.c.MaxAge
	if again {
		maxAge = p.c.Recent
		set("prompt", "login")
	}
	set("max_age", strconv.Itoa(int(maxAge.Seconds()))) // This also asks for auth_time.
	if len(p.c.RequireACR) > 0 {
		set("acr_values", strings.Join(p.c.RequireACR, " "))
	}
	for name, value := range p.c.Parameters {
		set(name, value)
	}
	return p.client(found).AuthCodeURL(f.State, options...), f, nil
}

// Finish exchanges the code with which the browser has returned. It returns the person, and when the provider last
// authenticated the person. That time is zero if it is unknown.
func (p *Provider) Finish(ctx context.Context, f Flow, state, code string) (account.Subject, time.Time, error) {
	token, err := p.exchange(ctx, f, state, code)
	if err != nil {
		return account.Subject{}, time.Time{}, err
	}
	proved, err := p.checkClaims(token, f)
	if err != nil {
		return account.Subject{}, time.Time{}, err
	}
	return account.Subject{Issuer: p.c.Issuer, ID: token.Subject}, proved, nil
}

func (p *Provider) exchange(ctx context.Context, f Flow, state, code string) (*oidc.IDToken, error) {
	if f.State == "" || subtle.ConstantTimeCompare([]byte(state), []byte(f.State)) != 1 {
		return nil, fmt.Errorf("%w: the state is not that of this browser", ErrRefused)
	}
	found, err := p.discover()
	if err != nil {
		return nil, err
	}
	select {
	case p.exchanges <- struct{}{}:
		defer func() { <-p.exchanges }()
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: too many sign-ins are waiting for it", ErrDown)
	}
	ctx = oidc.ClientContext(ctx, p.http)
	tokens, err := p.client(found).Exchange(ctx, code, oauth2.VerifierOption(f.Verifier))
	if answer, ok := errors.AsType[*oauth2.RetrieveError](err); ok {
		kind := ErrRefused
		if answer.Response.StatusCode >= http.StatusInternalServerError {
			kind = ErrDown
		}
		return nil, fmt.Errorf("%w: status %d, %s", kind, answer.Response.StatusCode,
			DescribeError(answer.ErrorCode, answer.ErrorDescription, code, f.Verifier, p.c.ClientSecret))
	} else if err != nil {
		return nil, fmt.Errorf("%w: %.300v", ErrDown, err)
	}
	raw, _ := tokens.Extra("id_token").(string)
	token, err := found.Verifier(&oidc.Config{ClientID: p.c.ClientID, Now: p.c.Now}).Verify(ctx, raw)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: %.300v", ErrRefused, err)
	case subtle.ConstantTimeCompare([]byte(token.Nonce), []byte(f.Nonce)) != 1:
		return nil, fmt.Errorf("%w: the ID token has another nonce", ErrRefused)
	case token.Subject == "" || len(token.Subject) > 255:
		return nil, fmt.Errorf("%w: the ID token has no valid subject", ErrRefused)
	}
	return token, nil
}
