package outbox

import (
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/sealmq/sealmq/manage/fail"
)

const (
	maxConnections = 8
	connectTimeout = 10 * time.Second
	// applicationName marks the sessions of relays and commands, unless the address has another name.
	applicationName = "sealmq outbox"
)

// errInvalidAddress does not say which part is wrong, because any part may have the password.
var errInvalidAddress = fail.WithHint(fail.Usage("the database's address is invalid"), "write it as "+
	"postgres://USER@HOST:5432/DATABASE?sslmode=verify-full, with the password in PGPASSWORD. A user or a database "+
	"with punctuation in its name can go into PGUSER or PGDATABASE")

// parseAddress checks an address, and reads the files that it or libpq's variables name.
func parseAddress(address string) (*pgxpool.Config, error) {
	config, err := pgxpool.ParseConfig(address)
	if file := (*fs.PathError)(nil); errors.As(err, &file) && !credentialsPattern.MatchString(file.Path) {
		return nil, fail.Usage("the database's address names a file that cannot be read: %v", file)
	} else if err != nil || isMistyped(address, &config.ConnConfig.Config) {
		return nil, errInvalidAddress
	}
	conn := config.ConnConfig
	if mayFallBackToPlaintext(&conn.Config) {
		return nil, fail.WithHint(fail.Usage("the connection to the database could silently go without TLS"),
			"add sslmode=verify-full to its address, or sslmode=disable to accept that bodies travel unencrypted")
	}
	conn.DefaultQueryExecMode = pgx.QueryExecModeCacheDescribe // A pooler may not support named statements.
	conn.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsReadWrite
	conn.RuntimeParams["client_encoding"] = "UTF8"
	if conn.RuntimeParams["application_name"] == "" {
		conn.RuntimeParams["application_name"] = applicationName
	}
	if conn.ConnectTimeout == 0 {
		conn.ConnectTimeout = connectTimeout
	}
	if !strings.Contains(address, "pool_max_conns") {
		config.MaxConns = maxConnections
	}
	return config, nil
}

var (
	// addressPattern matches a value into which a URL or the setting of a password has slipped.
	addressPattern = regexp.MustCompile(`(?i)://|(passw(or)?d|\bpass|\bpwd)\s*[=:]`)
	// credentialsPattern also matches the rest of a URL whose beginning is mistyped.
	credentialsPattern = regexp.MustCompile(addressPattern.String() + `|:.*@`)
	// wordPattern matches the name of a setting or of a host.
	wordPattern = regexp.MustCompile(`^[\w.-]+$`)
	// barePattern matches a user or a database whose punctuation is neither quoted nor encoded, and may set off a
	// password. In a URL, a password with a slash ends up in the path.
	barePattern = regexp.MustCompile(`^\w+://([^/?:@]*;[^/?]*@|[^/?]*/[^?]*@)|` +
		`(^|[\s?&])(user\s*=\s*([^'\s&][^\s&]*)?[:;]|dbname\s*=\s*([^'\s&][^\s&]*)?:[^\s&]*@)`)
)

// isMistyped reports whether a part of an address may have swallowed the password. The server would log such a user,
// database or setting, and a name server such a host.
func isMistyped(address string, c *pgconn.Config) bool {
	for name, value := range c.RuntimeParams {
		if !wordPattern.MatchString(name) || addressPattern.MatchString(value) {
			return true
		}
	}
	isSuspect := func(name, variable, punctuation string) bool {
		return name != os.Getenv(variable) && (addressPattern.MatchString(name) ||
			strings.ContainsAny(name, punctuation) && barePattern.MatchString(address))
	}
	// An encoder that gets "USER:PASSWORD" as one value leaves the login without a password.
	isEncodedAsOne := c.Password == "" && strings.Contains(c.User, ":") &&
		strings.Contains(strings.ToUpper(address), "%3A")
	return isEncodedAsOne || isSuspect(c.User, "PGUSER", ":;") || isSuspect(c.Database, "PGDATABASE", "@") ||
		slices.ContainsFunc(listHosts(c), func(h *pgconn.FallbackConfig) bool { return !isHost(h.Host) })
}

// isHost reports whether a text is the name or address of a host, or the directory of a socket.
func isHost(text string) bool {
	if network, _ := pgconn.NetworkAddress(text, 0); network == "unix" {
		return !credentialsPattern.MatchString(text)
	}
	_, err := netip.ParseAddr(text)
	return err == nil || wordPattern.MatchString(text)
}

// listHosts returns the attempts that a connection makes. A host can be there both with and without TLS.
func listHosts(c *pgconn.Config) []*pgconn.FallbackConfig {
	return append([]*pgconn.FallbackConfig{{Host: c.Host, TLSConfig: c.TLSConfig}}, c.Fallbacks...)
}

// mayFallBackToPlaintext reports whether another machine would be tried both with and without TLS.
func mayFallBackToPlaintext(c *pgconn.Config) bool {
	attempts := listHosts(c)
	return slices.ContainsFunc(attempts, func(plain *pgconn.FallbackConfig) bool {
		address, _ := netip.ParseAddr(plain.Host)
		isLocal := address.IsLoopback() || plain.Host == "localhost"
		return plain.TLSConfig == nil && !isLocal && slices.ContainsFunc(attempts, func(a *pgconn.FallbackConfig) bool {
			return a.Host == plain.Host && a.TLSConfig != nil
		})
	})
}
