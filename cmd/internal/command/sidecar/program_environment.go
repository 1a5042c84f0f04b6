package sidecar

import (
	"cmp"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/program"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/sidecar/sqs"
)

const (
	urlVariable      = "SEALMQ_SIDECAR_URL"
	endpointVariable = "AWS_ENDPOINT_URL_SQS"
	// ignoreVariable makes Amazon's SDKs ignore endpointVariable. It overrides the same setting in a profile.
	ignoreVariable = "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"
)

// privateTokens exist only in the memory of one sidecar and in the environment of its program.
type privateTokens struct{ full, url string }

// checkEndpointIsUsed refuses an environment in which SQS clients would go to Amazon.
func checkEndpointIsUsed() error {
	if strings.EqualFold(os.Getenv(ignoreVariable), "true") {
		return fail.WithHint(fail.Usage("$%s is true, so the program would send its messages to Amazon as plaintext",
			ignoreVariable), "unset that variable")
	}
	return nil
}

// programEnvironment returns the environment of the program. It sets no AWS credentials and no region, because they
// would apply to S3 and all other services too.
func programEnvironment(inherited []string, sidecarURL string, private privateTokens) []string {
	kept := program.RemoveVariables(inherited, credentials.Variable, program.ContextVariable, client.PassphraseFile,
		tokenVariable, urlTokenVariable, deployTokenVariable, urlVariable, endpointVariable, ignoreVariable)
	return append(bypassProxy(kept, sidecarURL),
		urlVariable+"="+sidecarURL, tokenVariable+"="+private.full,
		endpointVariable+"="+sqs.EndpointFor(sidecarURL, private.url), ignoreVariable+"=false")
}

// bypassProxy exempts the sidecar from the proxy of an environment, which would otherwise get tokens and plaintext.
// Clients differ in which spelling of no_proxy they prefer, so it sets both.
func bypassProxy(environment []string, sidecarURL string) []string {
	if slices.Equal(environment, program.RemoveVariables(environment, "http_proxy", "https_proxy", "all_proxy")) {
		return environment
	}
	present := map[string]string{}
	for _, variable := range environment {
		name, value, _ := strings.Cut(variable, "=")
		present[name] = value
	}
	address, _ := url.Parse(sidecarURL)
	environment = program.RemoveVariables(environment, "no_proxy")
	for _, name := range []string{"no_proxy", "NO_PROXY"} {
		hosts := cmp.Or(present[name], present["no_proxy"], present["NO_PROXY"])
		if hosts != "*" { // In a list, an asterisk loses its meaning.
			hosts = strings.TrimPrefix(hosts+","+address.Hostname(), ",")
		}
		environment = append(environment, name+"="+hosts)
	}
	return environment
}
