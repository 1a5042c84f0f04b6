package deploy

import (
	"os/exec"
	"strings"
	"testing"
)

// findObject returns the manifest of a kind and a name, or "".
func findObject(rendered, kind, name string) string {
	for object := range strings.SplitSeq(rendered, "\n---\n") {
		if strings.Contains(object, "\nkind: "+kind+"\nmetadata:\n  name: "+name+"\n") {
			return object
		}
	}
	return ""
}

func TestChartKeepsWorkloadsApart(t *testing.T) {
	for key, w := range map[string]struct{ kind, name string }{
		"nodes": {"StatefulSet", "sealmq"}, "verify": {"CronJob", "sealmq-verify"},
		"prune": {"CronJob", "sealmq-prune"}, "console": {"Deployment", "sealmq-web"},
		"renewal": {"CronJob", "sealmq-renew"},
	} {
		rendered := run(t, "helm", "template", chart, "--set", everything, "--set-json", "workloads."+key+
			`={"podLabels": {"l":"mine"}, "podAnnotations": {"p":"mine"}, "serviceAccountAnnotations": {"s":"mine"}}`)
		workload, account := findObject(rendered, w.kind, w.name), findObject(rendered, "ServiceAccount", w.name)
		for _, want := range []string{`serviceAccountName: "` + w.name + `"`, `"l": "mine"`, `{"p":"mine"}`} {
			if !strings.Contains(workload, want) {
				t.Errorf("%s lacks %s", key, want)
			}
		}
		if !strings.Contains(account, `{"s":"mine"}`) || strings.Count(rendered, `"mine"`) != 3 ||
			strings.Contains(account, `namespace: "ca"`) != (key == "renewal") {
			t.Errorf("%s shares its values, or has a wrong account:\n%s", key, account)
		}

		rendered = run(t, "helm", "template", chart, "--set", everything+",workloads."+key+".serviceAccount=own")
		if findObject(rendered, "ServiceAccount", w.name) != "" ||
			!strings.Contains(findObject(rendered, w.kind, w.name), `serviceAccountName: "own"`) {
			t.Errorf("%s does not take an existing account", key)
		}
	}
}

// An installation may have given its pull secrets or its cloud role to the default account.
func TestChartLeavesTheDefaultAccountOnlyOnRequest(t *testing.T) {
	for values, want := range map[string]int{"": 0, ",serviceAccounts=null": 0, ",serviceAccounts=true": 5} {
		rendered := run(t, "helm", "template", chart, "--set", everything+values)
		accounts := strings.Count(rendered, "kind: ServiceAccount")
		users := strings.Count(rendered, "serviceAccountName")
		if accounts != want || users != want {
			t.Errorf("%q: %d accounts for %d workloads, want %d", values, accounts, users, want)
		}
	}
}

const storeCA = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"

func TestChartMountsTheStoresCA(t *testing.T) {
	rendered := run(t, "helm", "template", chart, "--set", everything, "--set-literal=storeCA="+storeCA)
	if !strings.Contains(findObject(rendered, "ConfigMap", "sealmq-store-ca"), `\nAAAA\n`) {
		t.Error("no ConfigMap has the certificate")
	}
	for name, kind := range map[string]string{
		"sealmq": "StatefulSet", "sealmq-verify": "CronJob", "sealmq-prune": "CronJob",
	} {
		mounts, volumes, _ := strings.Cut(findObject(rendered, kind, name), " volumes:\n")
		if !strings.Contains(mounts, "mountPath: /etc/sealmq-store,") || !strings.Contains(volumes, "sealmq-store-ca") {
			t.Errorf("%s lacks the certificate", name)
		}
	}
}

// "helm upgrade --reuse-values" passes the values of a release that had none of these.
func TestChartRendersWithoutWorkloads(t *testing.T) {
	run(t, "helm", "template", chart, "--set", everything+",workloads=null,storeCA=null")
}

func TestChartRefusesWrongWorkloads(t *testing.T) {
	for values, want := range map[string]string{
		"workloads.node.podLabels.a=b":                                                   "'node' not allowed",
		`workloads.prune.podLabels.app\.kubernetes\.io/name=sealmq`:                      "/podLabels",
		"workloads.nodes.serviceAccount=a,workloads.nodes.serviceAccountAnnotations.b=c": "existing account",
		"storeCA=ca.pem": "--set-file",
		"storeCA=" + storeCA + "-----BEGIN PRIVATE KEY-----": "/storeCA",
	} {
		_, err := output(exec.Command("helm", "template", chart, "--set", values))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", values, err)
		}
	}
}
