package signertest

// command is one way to run a command that signs.
type command struct {
	line   string
	before []string // prepares the site
	after  []string // what the manual has an operator do next, also without an outage
}

// firstDay creates the cluster. Its history has a former key of shop, on which a waiting message depends. That
// message waits as long as the test runs, which doctor would report after the default target-age.
var firstDay = []string{
	"sealmq service add billing --owns orders --out billing.creds",
	"sealmq service add shop --sends orders --owns 'shop.>' --out shop.creds",
	"sealmq service add spare --out spare.creds",
	"sealmq id new local",
	"sealmq grant add local manage local",
	"sealmq --as local mailbox create local",
	"sealmq --context billing.creds mailbox create orders --set target-age=1d",
	"sealmq --context shop.creds mailbox create shop.replies",
	"sealmq --context shop.creds send orders waiting",
	"sealmq --context shop.creds id rekey --yes; sealmq service update shop.creds",
	"umask 077; echo a passphrase for the recovery kit >kit.pass",
	"sealmq backup key new ann.key; sealmq backup key new bob.key",
	"sealmq backup init --every off --to $PWD/offsite --recipient ann.key.pub --recipient bob.key.pub",
	"sealmq renew",
}

const (
	updateFiles = "for f in billing shop spare; do sealmq service update $f.creds --yes; done"
	newCAs      = "sealmq authority new --external-keys prod-2"
	switchCAs   = "sealmq authority switch --yes"
	replaceOrg  = "sealmq org init --replace --yes --external-keys prod-2"
	withKit     = " --kit prod.kit --passphrase-file kit.pass"
	restore     = "sealmq backup restore --key ann.key --out restored --member n1=127.0.0.1:$PORT2 --yes" + withKit
	requests    = "for n in a b; do SEALMQ_CONTEXT= sealmq id new remote.$n --dir $n >$n.csr; done"

	// These are not lines of the shell.
	stopNode    = "stop the node"
	restartNode = "restart the node"
	ageTitles   = "age the titles that were signed offline"
)

// commands has every command that reaches [signing.Key], with each option that changes what it signs. Only "job
// install" is elsewhere, because it needs a host of its own: see TestRenewJobUsesTheSigningProgram.
var commands = map[string]command{
	"init":               {line: "sealmq init --out fresh --nodes 1 --port $PORT2 --external-keys other"},
	"backup drill":       {line: "sealmq backup drill --key ann.key" + withKit},
	"backup restore":     {line: restore},
	"backup restore new": {line: restore + " --new-ca --external-keys other"},
	"backup finish": {
		before: []string{
			stopNode, "rm -r cluster",
			"SEALMQ_CONTEXT= sealmq backup restore --key ann.key --out cluster --yes" + withKit,
			restartNode, "sealmq backup open --yes",
		},
		line: "sealmq backup finish --key ann.key --yes" + withKit + " >&2", // Its table has the failures.
	},
	"authority restore new": {line: "sealmq authority restore --out second --external-keys other" + withKit},
	"authority restore":     {line: "sealmq authority restore --out second" + withKit},
	"authority new":         {line: newCAs, after: []string{updateFiles, restartNode}},
	"authority switch": {
		before: []string{newCAs, updateFiles},
		line:   switchCAs,
		after:  []string{"sealmq renew", updateFiles},
	},
	"authority finish": {
		before: []string{newCAs, updateFiles, restartNode, switchCAs, "sealmq renew", updateFiles},
		line:   "sealmq authority finish --yes --force",
	},

	"renew":          {before: []string{newCAs, updateFiles, switchCAs}, line: "sealmq renew"},
	"renew named":    {line: "sealmq renew shop local n1"},
	"renew offline":  {line: "sealmq renew shop --offline", after: []string{"sealmq renew"}},
	"renew new keys": {line: "sealmq renew local n1 --new-keys", after: []string{restartNode}},
	"renew retire":   {line: "sealmq renew --retire spare"},

	"org init":         {before: []string{"rm cluster/ca/signed/names/local.pem"}, line: "sealmq org init"},
	"org init partner": {line: "sealmq org init --ca partner --external-keys other"},
	"org init replace": {line: replaceOrg, after: []string{updateFiles}},
	"org init again": {
		before: []string{replaceOrg, updateFiles},
		line:   "sealmq org init --replace --again --yes --external-keys prod-3",
		after:  []string{updateFiles},
	},
	"org init lost": {
		before: []string{"rm cluster/ca/org.key"},
		line:   replaceOrg + " --lost",
		after:  []string{updateFiles},
	},
	"org sign":  {line: "sealmq org sign shop $(sealmq --context shop.creds id show --key)"},
	"org title": {line: "sealmq org title shop invoices"},
	"org adopt": {line: "sealmq org adopt --yes"},
	"org renew": {
		before: []string{"for t in a b; do sealmq org title shop offline.$t --offline; done", ageTitles},
		line:   "sealmq org renew",
	},

	"id new":          {line: "sealmq id new ann"},
	"id new operator": {line: "sealmq id new ann --operator"},
	"id new replace":  {before: []string{"rm -r cluster/id/local"}, line: "sealmq id new local --replace --yes"},
	"id rekey":        {line: "sealmq id rekey local --yes"},
	"id sign":         {before: []string{requests}, line: "sealmq id sign a.csr"},
	"id sign batch":   {before: []string{requests}, line: "sealmq id sign a.csr b.csr --names 'remote.*' --out signed"},

	"service add": {line: "sealmq service add till --owns 'till.>' --owns receipts --out till.creds"},
	"service apply": {
		before: []string{`printf '[service.shop]\nowns = ["shop.>", "a", "b"]\nsends = ["orders"]\n' >access.toml`},
		line:   "sealmq service apply access.toml --yes",
	},
	"service update rekeyed": {
		before: []string{"SEALMQ_CONTEXT= sealmq --context billing.creds id rekey --yes || test $? = 9"},
		line:   "sealmq service update billing.creds",
	},
	"service update new key": {line: "sealmq service update billing.creds --new-key"},
	"service update stolen":  {line: "sealmq service update billing.creds --stolen --yes"},
	"grant add":              {line: "sealmq grant add shop manage invoices"},
	"issuer new":             {line: "sealmq issuer new web --people --out web --url https://mq.example.com"},

	"node add":         {line: "sealmq node add n2=127.0.0.1:$PORT2 --no-wait"},
	"node add offline": {line: "sealmq node add n2=127.0.0.1:$PORT2 --offline"},
	"node move":        {line: "sealmq node move n1=127.0.0.1:$PORT"},
	"node adopt":       {line: "sealmq node adopt cluster/nodes/n1 --yes"},
	"kubernetes secrets": {
		before: []string{"sealmq init --out pods --external-keys other --member sealmq-0=sealmq-0.sealmq.mq.svc:7420"},
		line:   "sealmq kubernetes secrets --ca pods/ca --out secrets.yaml",
	},
}

// nextCommands are what a job, or an operator who knows nothing of the outage, may run next.
var nextCommands = []string{
	"sealmq org status",
	"sealmq backup kit --out next.kit --passphrase-file kit.pass; rm next.kit",
	updateFiles,
	"sealmq service add next --owns next --out next.creds",
	"sealmq service update spare.creds --stolen --yes",
	"sealmq renew",
}

// completedAdvice has the commands for advice to which the operator must add arguments.
var completedAdvice = map[string]string{
	"or sealmq org sign.":          "sealmq org sign local $(sealmq id show local --key)",
	"sealmq backup kit --out FILE": "sealmq backup kit --out prod.kit --passphrase-file kit.pass --yes",
	"sealmq backup drill --kit":    "sealmq backup drill --key ann.key" + withKit,
	"run sealmq backup verify,":    "sealmq backup verify",
}
