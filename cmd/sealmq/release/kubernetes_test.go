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

func TestManifests(t *testing.T) {
	read := func(name string) string {
		b, err := os.ReadFile(repository + "/docs/" + name)
		must(t, err)
		return string(b)
	}
	holds := func(ok bool, what string) {
		t.Helper()
		if !ok {
			t.Error("not true:", what)
		}
	}
	var (
		service core.Service
		budget  policy.PodDisruptionBudget
		set     apps.StatefulSet
	)
	documents := strings.Split(read("deploy/kubernetes.yaml"), "\n---\n")
	if len(documents) != 3 {
		t.Fatalf("%d documents", len(documents))
	}
	for i, into := range []any{&service, &budget, &set} {
		must(t, decodeStrictly(documents[i], into))
	}
	holds(decodeStrictly("spec: {Replicas: 3}", new(apps.StatefulSet)) != nil, "a misspelt field is refused")
	holds(service.GroupVersionKind() == core.SchemeGroupVersion.WithKind("Service") &&
		budget.GroupVersionKind() == policy.SchemeGroupVersion.WithKind("PodDisruptionBudget") &&
		set.GroupVersionKind() == apps.SchemeGroupVersion.WithKind("StatefulSet"), "the kinds are right")
	for _, selector := range []map[string]string{
		service.Spec.Selector, budget.Spec.Selector.MatchLabels, set.Spec.Selector.MatchLabels,
	} {
		holds(maps.Equal(selector, set.Spec.Template.Labels), "every selector finds the pods")
	}
	holds(set.Spec.ServiceName == service.Name && service.Spec.PublishNotReadyAddresses &&
		set.Spec.PodManagementPolicy == apps.ParallelPodManagement, "nodes find each other before one is ready")
	holds(2*budget.Spec.MaxUnavailable.IntVal < *set.Spec.Replicas, "evictions leave a majority")
	holds(set.Spec.UpdateStrategy.Type == apps.OnDeleteStatefulSetStrategyType, "a change deletes no pod")

	pod := set.Spec.Template.Spec
	user, group := *pod.SecurityContext.RunAsUser, *pod.SecurityContext.FSGroup
	holds(user != 0 && strings.Contains(read("deploy/Containerfile"), fmt.Sprintf("\nUSER %d:%d\n", user, group)),
		"image and pod have the same user, who is not root")
	holds(*pod.Volumes[0].Secret.DefaultMode == 0o440, "a node accepts the mode of its root key")
	holds(len(pod.Volumes) == 1, "no share can keep a pod from starting")
	volumes := []string{pod.Volumes[0].Name, set.Spec.VolumeClaimTemplates[0].Name}
	settings := strings.ToUpper(strings.ReplaceAll(read("CLI.md"), ".", "_"))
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
