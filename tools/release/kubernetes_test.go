package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	apps "k8s.io/api/apps/v1"
	batch "k8s.io/api/batch/v1"
	core "k8s.io/api/core/v1"
	policy "k8s.io/api/policy/v1"
	"sigs.k8s.io/json"
	"sigs.k8s.io/yaml"
)

// decodeStrictly refuses what the API server does: fields that are unknown, repeated or in another case.
func decodeStrictly(document string, into any) error {
	b, err := yaml.YAMLToJSONStrict([]byte(document))
	if err != nil {
		return err
	}
	strict, err := json.UnmarshalStrict(b, into)
	return errors.Join(append(strict, err)...)
}

func documentReader(t *testing.T) func(name string) string {
	return func(name string) string {
		b, err := os.ReadFile(repository + "/docs/" + name)
		must(t, err)
		return string(b)
	}
}

func asserter(t *testing.T) func(ok bool, what string) {
	return func(ok bool, what string) {
		t.Helper()
		if !ok {
			t.Error("not true:", what)
		}
	}
}

func TestManifests(t *testing.T) {
	read, holds := documentReader(t), asserter(t)
	var (
		service, clients core.Service
		budget           policy.PodDisruptionBudget
		set              apps.StatefulSet
	)
	documents := strings.Split(read("../deploy/kubernetes.yaml"), "\n---\n")
	if len(documents) != 4 {
		t.Fatalf("%d documents", len(documents))
	}
	for i, into := range []any{&budget, &service, &clients, &set} {
		must(t, decodeStrictly(documents[i], into))
	}
	holds(decodeStrictly("spec: {Replicas: 3}", new(apps.StatefulSet)) != nil, "a misspelt field is refused")
	holds(service.GroupVersionKind() == core.SchemeGroupVersion.WithKind("Service") &&
		budget.GroupVersionKind() == policy.SchemeGroupVersion.WithKind("PodDisruptionBudget") &&
		set.GroupVersionKind() == apps.SchemeGroupVersion.WithKind("StatefulSet"), "the kinds are right")
	for _, selector := range []map[string]string{
		service.Spec.Selector, clients.Spec.Selector, budget.Spec.Selector.MatchLabels, set.Spec.Selector.MatchLabels,
	} {
		holds(maps.Equal(selector, set.Spec.Template.Labels), "every selector finds the pods")
	}
	holds(set.Spec.ServiceName == service.Name && service.Spec.PublishNotReadyAddresses &&
		set.Spec.PodManagementPolicy == apps.ParallelPodManagement, "nodes find each other before one is ready")
	holds(!clients.Spec.PublishNotReadyAddresses && strings.Contains(read("operating/kubernetes.md"),
		fmt.Sprintf("--address %s.mq.svc:%d", clients.Name, clients.Spec.Ports[0].Port)),
		"the documented address leads to nodes that are ready")
	holds(set.Spec.PersistentVolumeClaimRetentionPolicy == nil, "too few replicas by mistake delete no volume")
	holds(2*budget.Spec.MaxUnavailable.IntVal < *set.Spec.Replicas, "evictions leave a majority")
	holds(set.Spec.UpdateStrategy.Type == apps.OnDeleteStatefulSetStrategyType, "a change deletes no pod")

	pod := set.Spec.Template.Spec
	user, group := *pod.SecurityContext.RunAsUser, *pod.SecurityContext.FSGroup
	holds(user != 0 && strings.Contains(read("../deploy/Containerfile"), fmt.Sprintf("\nUSER %d:%d\n", user, group)),
		"image and pod have the same user, who is not root")
	holds(*pod.Volumes[0].Secret.DefaultMode == 0o440, "a node accepts the mode of its root key")
	holds(len(pod.Volumes) == 2 && *pod.Volumes[1].Secret.Optional, "a volume with data needs only its root key")
	volumes := []string{pod.Volumes[0].Name, pod.Volumes[1].Name, set.Spec.VolumeClaimTemplates[0].Name}
	settings := strings.ToUpper(strings.ReplaceAll(read("reference/cli.md"), ".", "_"))
	for _, c := range slices.Concat(pod.InitContainers, pod.Containers) {
		for _, m := range c.VolumeMounts {
			holds(slices.Contains(volumes, m.Name), "there is a volume "+m.Name)
		}
		for _, from := range c.EnvFrom {
			holds(from.SecretRef.Optional != nil && *from.SecretRef.Optional, "a node starts without backups")
		}
		for _, v := range c.Env {
			holds(strings.Contains(settings, "| `"+strings.TrimPrefix(v.Name, "SEALMQ_")+"` |"), v.Name+" is a setting")
		}
	}
}

func TestCronJobs(t *testing.T) {
	read, holds := documentReader(t), asserter(t)
	nodes := read("../deploy/kubernetes.yaml")
	documents := strings.Split(read("../deploy/kubernetes-jobs.yaml"), "\n---\n")
	holds(len(documents) == 2, "there are two jobs")
	for i, document := range documents {
		var job batch.CronJob
		must(t, decodeStrictly(document, &job))
		holds(job.GroupVersionKind() == batch.SchemeGroupVersion.WithKind("CronJob"), "the kind is right")
		holds(job.Spec.ConcurrencyPolicy == batch.ForbidConcurrent &&
			job.Spec.JobTemplate.Spec.ActiveDeadlineSeconds != nil, "runs neither overlap nor hang")
		pod := job.Spec.JobTemplate.Spec.Template
		holds(pod.Labels["app.kubernetes.io/name"] != "sealmq", "the service and the budget take no job for a node")
		secrets := []string{pod.Spec.Containers[0].EnvFrom[0].SecretRef.Name}
		for _, v := range pod.Spec.Volumes {
			secrets = append(secrets, v.Secret.SecretName)
			holds(*v.Secret.DefaultMode == 0o440 && pod.Spec.SecurityContext.FSGroup != nil, "the key is accepted")
		}
		for _, name := range secrets {
			holds(!strings.Contains(nodes+documents[1-i], name), "no other pod has "+name)
			holds(strings.Contains(read("reference/cli.md"), " "+name+" "), "sealmq kubernetes secrets makes "+name)
		}
	}
}

func TestSidecarPod(t *testing.T) {
	read, holds := documentReader(t), asserter(t)
	var deployment apps.Deployment
	must(t, decodeStrictly(read("../deploy/kubernetes-sidecar.yaml"), &deployment))
	holds(deployment.GroupVersionKind() == apps.SchemeGroupVersion.WithKind("Deployment"), "the kind is right")
	holds(maps.Equal(deployment.Spec.Selector.MatchLabels, deployment.Spec.Template.Labels),
		"the selector finds the pods")
	pod := deployment.Spec.Template.Spec
	sidecar, app := pod.InitContainers[0], pod.Containers[0]
	holds(*sidecar.RestartPolicy == core.ContainerRestartPolicyAlways, "the sidecar outlasts the application")
	port := sidecar.Ports[0]
	holds(len(sidecar.Ports) == 1 && slices.Contains(sidecar.Args, fmt.Sprint("--probe-listen=:", port.ContainerPort)),
		"only the port of the probes is declared")
	for _, probe := range []*core.Probe{sidecar.StartupProbe, sidecar.LivenessProbe} {
		holds(probe.HTTPGet.Port.StrVal == port.Name && probe.HTTPGet.Path == "/livez", "an outage restarts no pod")
	}
	holds(len(app.VolumeMounts) == 1 && app.VolumeMounts[0].Name == "token", "the application has only the token")
	for _, v := range pod.Volumes {
		holds(*v.Secret.DefaultMode == 0o440 && pod.SecurityContext.FSGroup != nil, "the secret is accepted")
		holds(strings.Contains(read("operating/sidecar.md"), "create secret generic "+v.Secret.SecretName+" "),
			"docs/operating/sidecar.md makes "+v.Secret.SecretName)
	}
}

func TestOutboxPod(t *testing.T) {
	read, holds := documentReader(t), asserter(t)
	var deployment apps.Deployment
	must(t, decodeStrictly(read("../deploy/kubernetes-outbox.yaml"), &deployment))
	holds(deployment.GroupVersionKind() == apps.SchemeGroupVersion.WithKind("Deployment"), "the kind is right")
	holds(maps.Equal(deployment.Spec.Selector.MatchLabels, deployment.Spec.Template.Labels),
		"the selector finds the pods")
	pod := deployment.Spec.Template.Spec
	relay, secret := pod.Containers[0], pod.Volumes[0].Secret
	holds(slices.Contains(relay.Args, fmt.Sprint("--probe-listen=:", relay.Ports[0].ContainerPort)),
		"the port of the probes is declared")
	holds(relay.LivenessProbe.HTTPGet.Path == "/livez", "an outage restarts no pod")
	holds(*secret.DefaultMode == 0o440 && pod.SecurityContext.FSGroup != nil, "the secret is accepted")
	holds(strings.Contains(read("reference/outbox.md"), fmt.Sprintf("create secret generic %s "+
		"--from-file=%s=shop.creds --from-file=%s=", secret.SecretName, secret.Items[0].Key,
		relay.Env[0].ValueFrom.SecretKeyRef.Key)), "docs/reference/outbox.md makes the secret")
}

func TestWebPod(t *testing.T) {
	read, holds := documentReader(t), asserter(t)
	var (
		service    core.Service
		deployment apps.Deployment
		nodes      apps.StatefulSet
	)
	first, second, _ := strings.Cut(read("../deploy/kubernetes-web.yaml"), "\n---\n")
	must(t, errors.Join(decodeStrictly(first, &service), decodeStrictly(second, &deployment),
		decodeStrictly(strings.Split(read("../deploy/kubernetes.yaml"), "\n---\n")[3], &nodes)))
	holds(service.GroupVersionKind() == core.SchemeGroupVersion.WithKind("Service") &&
		deployment.GroupVersionKind() == apps.SchemeGroupVersion.WithKind("Deployment"), "the kinds are right")
	pod, labels, page := deployment.Spec.Template.Spec, deployment.Spec.Template.Labels, read("operating/kubernetes.md")
	holds(maps.Equal(service.Spec.Selector, labels) && maps.Equal(deployment.Spec.Selector.MatchLabels, labels) &&
		!maps.Equal(labels, nodes.Spec.Template.Labels), "the selectors find the pod, and no node")
	holds(*deployment.Spec.Replicas == 1 && deployment.Spec.Strategy.Type == apps.RecreateDeploymentStrategyType,
		"a browser always reaches the process that has its session")
	holds(service.Spec.ExternalTrafficPolicy == core.ServiceExternalTrafficPolicyLocal &&
		len(service.Spec.LoadBalancerSourceRanges) > 0, "addresses are kept and restricted")
	holds(pod.Affinity == nil, "the console keeps no node from its host")
	hosts := nodes.Spec.Template.Spec.Affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution
	avoided := hosts.NodeSelectorTerms[0].MatchExpressions[0]
	holds(avoided.Operator == core.NodeSelectorOpDoesNotExist && pod.NodeSelector[avoided.Key] != "",
		"no node's host gets the key")
	web := pod.Containers[0]
	port := web.Ports[0]
	holds(service.Spec.Ports[0].TargetPort.StrVal == port.Name &&
		strings.Contains(page, fmt.Sprintf(" --listen :%d ", port.ContainerPort)), "the documented port is served")
	for _, probe := range []*core.Probe{web.StartupProbe, web.LivenessProbe} {
		holds(probe.HTTPGet.Port.StrVal == port.Name && probe.HTTPGet.Scheme == core.URISchemeHTTPS,
			"probes get through")
	}
	holds(*web.SecurityContext.ReadOnlyRootFilesystem && web.VolumeMounts[1].MountPath == "/tmp" &&
		pod.Volumes[1].Name == web.VolumeMounts[1].Name && pod.Volumes[1].EmptyDir != nil, "only /tmp is writable")
	files := pod.Volumes[0].Projected
	holds(*files.DefaultMode == 0o440 && pod.SecurityContext.FSGroup != nil, "the keys are accepted")
	holds(strings.Contains(read("reference/cli.md"), files.Sources[0].Secret.Name+", "+files.Sources[1].Secret.Name),
		"sealmq kubernetes secrets makes the Secrets")
}
