package deploy

import "testing"

// testServices runs the units that belong beside an application.
func (h host) testServices() {
	h.installPackage()
	h.onCA(h.readBlocks(deployPage, "sealmq init", "node install", "service add"))
	h.Run("Relay", func(t *testing.T) { host{t}.testRelay() })
	h.Run("Sidecar", func(t *testing.T) { host{t}.testSidecar() })
	h.Run("Console", func(t *testing.T) { host{t}.testConsole() })
}

func (h host) expectOrder(body string) {
	h.Helper()
	h.expect(h.onCA(billing+"recv billing.orders --wait 2m"), body)
}

// stopCleanly checks that a service has never been restarted, and ends by itself with the exit code 0.
func (h host) stopCleanly(unit string) {
	h.Helper()
	h.expect(h.onNode("systemctl show --value --property=NRestarts "+unit), `^0\n$`)
	h.onNode("systemctl stop " + unit + "; journalctl --unit=" + unit + " --invocation=0 --output=cat")
	h.expect(h.onNode("systemctl show --property=Result,ExecMainCode,ExecMainStatus "+unit),
		`^Result=success\nExecMainCode=1\nExecMainStatus=0\n$`)
}

// asApplication runs a script whose libpq variables lead to the database, as its owner.
const asApplication = "export PGHOST=127.0.0.1 PGDATABASE=shop PGUSER=app PGPASSWORD=app-secret\n" +
	"export SEALMQ_DATABASE=postgres://app@127.0.0.1/shop\n"

func (h host) commitOrder(body string) {
	h.Helper()
	h.onNode(asApplication + `psql -c "INSERT INTO sealmq.outbox (destination, body) VALUES ('billing.orders', '` +
		body + `')"`)
}

func (h host) testRelay() {
	const restartDatabase = "pg_ctlcluster $(ls /etc/postgresql) main restart"
	h.onNode(`pg_ctlcluster $(ls /etc/postgresql) main start; cd /
		runuser -u postgres -- psql -v ON_ERROR_STOP=1 <<-END
			CREATE ROLE app LOGIN PASSWORD 'app-secret';
			CREATE ROLE relay LOGIN PASSWORD 'relay-secret';
			CREATE ROLE "sealmq-outbox" LOGIN IN ROLE relay;
			CREATE DATABASE shop OWNER app;
		END`)
	h.onNode(asApplication + h.readBlocks("guides/outbox.md", "outbox init"))

	for _, variables := range []string{
		"SEALMQ_DATABASE=postgres://relay@localhost/shop?sslmode=require PGPASSWORD=relay-secret",
		"SEALMQ_DATABASE=postgres:///shop?host=/run/postgresql", // The server knows the unit's user.
	} {
		h.onNode("printf '%s\\n' " + variables + " | tee env\n" +
			h.readBlocks("reference/outbox.md", "systemctl enable"))
		h.commitOrder("before the restart")
		h.expectOrder("before the restart")
		h.onNode(restartDatabase)
		h.commitOrder("after the restart")
		h.expectOrder("after the restart")
		h.await("curl -fsS http://127.0.0.1:7482/readyz")
		h.stopCleanly("sealmq-outbox")
	}
	h.onNode(asApplication + "sealmq outbox status")
}

func (h host) testSidecar() {
	const page = "operating/sidecar.md"
	h.onNode(h.readBlocks(page, "/dev/urandom", "systemctl enable"))
	h.await("curl -fsS http://127.0.0.1:7480/readyz")
	h.onNode(`curl -sS --fail-with-body -H "Authorization: Bearer $(cat token)" --json '"from the sidecar"' \
		http://127.0.0.1:7480/v1/mailboxes/billing.orders/messages`)
	h.expectOrder("from the sidecar")
	h.stopCleanly("sealmq-sidecar")
}

func (h host) testConsole() {
	const page = "operating/console.md"
	h.onCA(inRenewDir + h.readBlocks(page, "issuer new") + "mv web ~")
	h.onNode(`echo 10.0.0.1 mq.example.com >>/etc/hosts
		openssl req -quiet -x509 -newkey ec -pkeyopt group:P-256 -noenc -keyout tls.key -out tls.crt \
			-subj /CN=mq.example.com -addext subjectAltName=DNS:mq.example.com
		` + h.readBlocks(page, "systemctl enable"))
	const get = "curl -fsSL --cacert tls.crt --user-agent Mozilla/5.0 "
	h.await(get + "https://mq.example.com/livez")
	h.expect(h.onNode(get+"https://mq.example.com/ | grep '<title>'"), "Sign in")
	h.stopCleanly("sealmq-web")
}
