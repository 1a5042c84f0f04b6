package deploy

import (
	"cmp"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/backup/destination/s3test"
)

var released = flag.String("released", "", "a sealmq of the previous release for the pods that the chart adopts")

const (
	allPods  = ""
	nodePods = "-l app.kubernetes.io/name=sealmq"
	podNamed = "--field-selector metadata.name="
	upgrade  = "helm upgrade sealmq docs/deploy/helm/sealmq --reset-then-reuse-values "
	billing  = "sealmq --context billing.creds "
)

func TestDeploy(t *testing.T) {
	m := enterMachine(t)
	if m == nil {
		return
	}
	t.Run("Compose", m.testCompose)
	showLogsOnFailure(t, "control-")
	r := &podRunner{machine: m, controlPlane: startControlPlane(t)}
	port := r.serveStreams()
	for _, zone := range []string{"a", "b", "c"} {
		r.addHost(t, "host-"+zone, "zone-"+zone, port)
	}
	go r.runPods(t.Context())
	t.Run("Adoption", func(t *testing.T) { r.newOperator(t, "old", port).testAdoption() })
	t.Run("Life", func(t *testing.T) {
		startBucket(t)
		o := r.newOperator(t, "mq", port)
		o.install()
		for _, step := range []struct {
			name string
			test func(operator)
		}{
			{"Backups", operator.testBackups}, {"Console", operator.testConsole},
			{"UpdatedSecret", operator.testUpdatedSecret}, {"Upgrade", operator.testUpgradeWithNodeDown},
			{"LostVolume", operator.testLostVolume}, {"Scaling", operator.testScaling},
			{"Day367", operator.testDay367}, {"RenewalJob", operator.testRenewalJob},
			{"Restore", operator.testRestore},
		} {
			if !t.Run(step.name, func(t *testing.T) { o.T = t; step.test(o) }) {
				return
			}
		}
	})
}

func startBucket(t *testing.T) {
	store := s3test.NewForChildren(t)
	store.SetFault(func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		// The store shows the time of the pods, and does not compare theirs with the real one.
		seconds, _ := os.ReadFile(clockFile)
		shift, _ := time.ParseDuration(string(seconds) + "s")
		w.Header().Set("Date", time.Now().Add(shift).UTC().Format(http.TimeFormat))
		r.Header.Del("X-Amz-Date")
		next.ServeHTTP(w, r)
	})
	listener, err := net.Listen("tcp", bridgeIP+":9000")
	must(t, err)
	t.Cleanup(func() { listener.Close() })
	go http.Serve(listener, store)
}

func (o operator) install() {
	o.run(`printf 'AWS_ACCESS_KEY_ID=test\nAWS_SECRET_ACCESS_KEY=test\n' >node.env`)
	o.follow("kubectl create namespace mq")
	o.fails("kubectl run unconfined --image=sealmq", 1, "violates PodSecurity")
	o.awaitHealth()
	o.await("sealmq status", `(?s)(zone-[abc].*){3}`)
	o.fails("kubectl exec sealmq-0 -c sealmq -- touch /tmp/file", 1, "Read-only file system")
	o.await("kubectl exec sealmq-0 -c sealmq -- sh -c 'id -u; ls /run/sealmq; find . -name root.key'",
		`^65532\nroot.key\n$`)
	o.run(`sealmq service add billing --owns 'billing.>' --sends '>' --out billing.creds`)
	o.run(billing + "mailbox create billing.in --set ttl=400d\n" + billing + "send billing.in kept")
}

func (o operator) checkMessage() {
	o.Helper()
	o.await(billing+"peek billing.in", "kept")
}

func (o operator) testBackups() {
	o.run("sealmq backup key new ann.key; sealmq backup key new bob.key")
	o.follow("sealmq backup init")
	o.run(`cp node.env cluster/verify.env; cp node.env cluster/prune.env
		sealmq backup status -o json | jq -r '"DESTINATION=\(.destination)\nSIGNER=\(.signer)"' >>cluster/prune.env`)
	o.follow("backups.enabled")
	o.runJob("mq", "verify")
	o.runJob("mq", "prune")
	o.await("sealmq backup status", `newest verified +\d`)

	o.addMonitoringKind(o.T, "PodMonitor")
	o.addMonitoringKind(o.T, "PrometheusRule")
	o.run("kubectl wait --for=condition=Established crd --all\n" + upgrade + "--set monitoring.enabled=true")
	o.await("kubectl get prometheusrule sealmq -o jsonpath='{.spec.groups[0].rules[*].alert}'", "SealMQNodeDown")
	o.scrapeMetrics()
}

// scrapeMetrics does what the PodMonitor tells Prometheus.
func (o operator) scrapeMetrics() {
	o.Helper()
	o.await(`kubectl get podmonitor sealmq -o json | jq .spec.podMetricsEndpoints[0] >endpoint
		for file in ca.secret cert.secret keySecret; do
			kubectl get secret $(jq -r .tlsConfig.$file.name endpoint) -o json |
				jq -r ".data[$(jq .tlsConfig.$file.key endpoint)] | @base64d" >$file
		done
		address=$(jq -r .relabelings[0].replacement endpoint | sed 's/${1}/sealmq-0/')
		curl -fsS --cacert ca.secret --cert cert.secret --key keySecret https://$address/metrics \
			--resolve $address:`+o.ensureNetwork("mq.sealmq-0"), "sealmq_ready 1")
}

// With no host of its own, the console must not take that of a restarting node.
func (o operator) testConsole() {
	const console = "kubectl get pods -o wide -l app.kubernetes.io/name=sealmq-web"
	o.run("cp ../kubernetes/tls.* .")
	label, rest, _ := strings.Cut(o.findBlock("console.enabled"), "\n")
	o.run(rest)
	o.await(console, "Pending")
	o.run("kubectl scale statefulset sealmq --replicas=2")
	o.run("kubectl wait --for=delete pod/sealmq-2 --timeout=1m; sleep 12")
	o.run(upgrade + "--force-conflicts")
	o.awaitHealth()
	o.await(console, "Pending")
	o.addHost(o.T, "host-4", "zone-a", o.streamPort)
	o.run(label)
	o.await("kubectl get deployment sealmq-web", "1/1")
	o.await(console, "host-4")
}

// callSidecar returns a command that sends a request from the application's container.
func callSidecar(method, path string) string {
	return `kubectl exec deployment/shop -c app -- sh -c 'curl -sS --fail-with-body -X ` + method +
		` -H "Authorization: Bearer $(cat $SIDECAR_TOKEN_FILE)" $SIDECAR_URL/v1/mailboxes/` + path + `'`
}

func (o operator) testUpdatedSecret() {
	o.follow("sealmq service add shop")
	o.run(`kubectl create secret generic shop-sealmq-token --from-literal=token=0123456789abcdefgh
		kubectl apply -f docs/deploy/kubernetes-sidecar.yaml`)
	o.await("kubectl get deployment shop", "2/2")
	o.await(callSidecar("PUT", "shop.in"), "")
	o.run("sealmq --context shop.yaml id rekey --yes --ca cluster/ca; kubectl apply --server-side -f shop.yaml")
	o.run(billing + "send shop.in hello")
	o.await(callSidecar("POST", "shop.in/receive"), `"sender":"billing"`)

	// Nodes take new CAs and credentials from their Secrets when they are replaced.
	o.run("sealmq authority new --ca cluster/ca; echo AWS_REGION=changed >>cluster/node.env")
	o.follow("kubectl rollout restart")
	o.run(`for pod in sealmq-0 sealmq-1 sealmq-2; do
		kubectl exec $pod -c sealmq -- cat node/tls/peer-ca.crt | cmp - cluster/ca/peer.crt
		kubectl exec $pod -c sealmq -- printenv AWS_REGION; done`)
}

func (o operator) testUpgradeWithNodeDown() {
	o.follow("touch hold")
	o.await("cat "+logFile("mq.sealmq-1.files"), "until the file hold is removed")
	before := o.listPods(nodePods)
	o.run(upgrade + "--set image=sealmq:next")
	o.fails("sealmq kubernetes roll --wait 3s", 6, "no pod was replaced: the pod sealmq-1 is not ready")
	o.fails(`echo '{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "sealmq-0"}}' |
		kubectl create --raw /api/v1/namespaces/mq/pods/sealmq-0/eviction -f -`, 1, "disruption budget")
	if !slices.Equal(before, o.listPods(nodePods)) {
		o.Fatal("a pod was replaced while another was down")
	}
	o.checkMessage()
	o.follow("sealmq reseed")
	o.follow("rm hold")
	o.awaitHealth()

	// A setting that keeps a node from starting costs one pod.
	o.run(upgrade + `--set 'nodes.settings.journal\.grace=soon'`)
	o.fails("sealmq kubernetes roll --wait 15s --pause 1s", 9, "stopped after sealmq-2")
	o.await("cat "+logFile("mq.sealmq-2.files"), "soon")
	if !slices.Equal(before[:2], o.listPods(nodePods)[:2]) {
		o.Fatal("the roll went on")
	}
	o.run("helm rollback sealmq")
	o.deletePods(podNamed + "sealmq-2")
	o.follow("--set image=registry.example.com/sealmq:NEW")
	o.await("kubectl get pods "+nodePods+" -o jsonpath='{.items[*].spec.containers[0].image}'", `^(\S+:NEW ?){3}$`)
	o.checkMessage()
}

// Only sealmq-0 and sealmq-2 store a message. If sealmq-0 could vote with an empty volume, it would elect sealmq-1.
func (o operator) testLostVolume() {
	o.follow("touch hold")
	o.run(billing + "send billing.in latest")
	o.run("kubectl exec sealmq-2 -c sealmq -- touch hold; kubectl delete pvc node-sealmq-0 --wait=false")
	o.deletePods(nodePods)
	o.await(o.findBlock("rm hold"), "")
	o.await("kubectl get pods sealmq-0 sealmq-1", `(?s)Running.*Running`)
	// Repeating the installation changes nothing.
	o.Log(o.run("sealmq kubernetes secrets\n" + upgrade + "\nsealmq cluster start --timeout 5s || true"))
	o.fails("sleep 10; sealmq status", 5, "NO_QUORUM")
	o.await("kubectl exec sealmq-2 -c files -- rm hold", "")
	o.awaitHealth()
	o.await(billing+"peek billing.in", "(?s)kept.*latest")
}

func (o operator) testScaling() {
	o.fails(upgrade+"--set nodes.replicas=2", 1, "the cluster has 3 nodes")
	o.fails(upgrade+"--set nodes.replicas=4", 1, "the cluster has 3 nodes")
	o.addHost(o.T, "host-d", "zone-d", o.streamPort)
	for range 2 { // The second node has the name of a removed one.
		o.follow("sealmq node add")
		o.await("sealmq node ls", `sealmq-3 .* member`)
		o.follow("sealmq node rm")
		o.awaitHealth()
	}
	o.checkMessage()
}

// restartOnDay stops all nodes, and starts them some days after the installation.
func (o operator) restartOnDay(day int) {
	o.run("kubectl cordon -l kubernetes.io/hostname")
	o.deletePods(allPods)
	o.run(fmt.Sprintf("printf %d >%s; kubectl uncordon -l kubernetes.io/hostname", day*86400, clockFile))
	o.await("kubectl get pods "+nodePods, `(?s)(Running.*){3}`)
}

func (o operator) testDay367() {
	o.restartOnDay(367)
	if out, err := o.try("sealmq status --timeout 5s"); err == nil || !strings.Contains(out, "expired") {
		o.Fatalf("nothing has expired: %s", out)
	}
	renew, _, _ := strings.Cut(o.findBlock("sealmq renew"), "\n")
	o.Log(o.run(renew))
	o.awaitHealth()
	o.checkMessage()
	// These pods still have their expired certificates.
	o.run("sealmq clock confirm; sealmq backup create")
	o.runJob("mq", "verify")
	o.await(callSidecar("PUT", "shop.later"), "shop.later")

	o.run("kubectl delete pvc node-sealmq-1 --wait=false")
	o.follow("sealmq renew")
	o.deletePods(podNamed + "sealmq-1")
	o.await("kubectl get deployment sealmq-web", "1/1")
	o.awaitHealth()
}

func (o operator) testRenewalJob() {
	const certificate = "openssl x509 -noout -enddate -in cluster/nodes/sealmq-0/tls/client.crt"
	showLogsOnFailure(o.T, "mq-ca.")
	before := o.run(certificate)
	o.restartOnDay(550)
	o.addHost(o.T, "host-5", "zone-a", o.streamPort)
	o.follow("renewal.enabled")
	o.runJob("mq-ca", "renew")
	o.await("kubectl -n mq-ca get pods -o wide", "host-5")
	if o.run(certificate) == before {
		o.Fatal("the job has renewed nothing")
	}
	o.await("kubectl exec sealmq-0 -c sealmq -- cat node/tls/client.crt | "+
		"cmp - cluster/nodes/sealmq-0/tls/client.crt", "")
	o.awaitHealth()
}

func (o operator) testRestore() {
	o.run("sealmq clock confirm\n" + billing + "mailbox create billing.new\n" + billing + "send billing.new restored")
	o.run(`set -a; . ./node.env; umask 077; echo a long passphrase for the kit >pass
		sealmq backup create; sealmq backup kit --out kit --passphrase-file pass
		helm uninstall sealmq; kubectl delete deployments,jobs,pods,pvc,secrets --all; mv cluster lost
		sealmq backup restore --kit kit --passphrase-file pass --key ann.key --out cluster --yes`)
	o.follow("nodes.hold=")
	o.await("for i in 0 1 2; do kubectl exec sealmq-$i -c files -- cat hold; done", "")
	o.follow("tar cz")
	o.await("sealmq backup open --yes", "")
	o.run("sealmq kubernetes roll --pause 1s")
	o.await(billing+"recv billing.new", "restored")
}

// testAdoption moves a cluster from the oldest manifests to the chart. Upgrades change only the image, so a cluster of
// the previous release can still have those manifests, and their immutable fields.
func (o operator) testAdoption() {
	defer o.try("kubectl delete statefulset sealmq")
	o.run(`kubectl create namespace old; kubectl label namespace old pod-security.kubernetes.io/enforce=restricted
		kubectl config set-context --current --namespace old; pods="sealmq-0 sealmq-1 sealmq-2"
		` + cmp.Or(*released, "sealmq") + ` init --out cluster \
			$(for p in $pods; do echo --member $p=$p.sealmq.old.svc:7420; done)
		kubectl create secret generic sealmq-root-keys \
			$(for p in $pods; do echo --from-file=$p=cluster/nodes/$p/root.key; done)
		sed 's/&image sealmq/&:released/' testdata/kubernetes-0.3.0.yaml | kubectl apply -f -`)
	for i := range 3 {
		o.await(fmt.Sprintf(`tar cz -C cluster/nodes/sealmq-%d config.toml tls data | kubectl exec -i sealmq-%[1]d \
			-c files -- sh -c 'mkdir -p new && tar xz -C new && sync && mv -T new node'`, i), "")
	}
	o.awaitHealth()
	o.run(`sealmq id new app; sealmq grant add app manage,send app
		sealmq --as app mailbox create app; sealmq --as app send app kept`)

	// The plain manifests need no new Secret.
	o.run("kubectl apply -f docs/deploy/kubernetes.yaml")
	o.deletePods(podNamed + "sealmq-0")
	o.awaitHealth()
	o.run("sed 's/&image sealmq/&:released/' testdata/kubernetes-0.3.0.yaml | kubectl apply -f -")
	before := o.listPods(nodePods)
	o.follow("--take-ownership")
	if slices.ContainsFunc(o.listPods(nodePods), func(uid string) bool { return slices.Contains(before, uid) }) {
		o.Fatal("a pod was not replaced")
	}
	o.await("sealmq --as app recv app", "kept")
	o.run(upgrade + "--set nodes.cpu=1")
}
