package kubernetes

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/sealmq/sealmq/manage/bundle"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/kube"
	"github.com/sealmq/sealmq/manage/provision"
)

// secretStore is the Secrets of a namespace.
type secretStore struct {
	kubectl interface {
		Get(ctx context.Context, into any, args ...string) error
		Run(ctx context.Context, input []byte, args ...string) ([]byte, error)
	}
	say       func(format string, args ...any)
	confirmed bool // the namespace is this cluster's, even if no Secret shows that
}

// storedSecret is a Secret as Kubernetes has it. Its metadata include a version, so that an update fails if somebody
// else has changed the Secret since it was read.
type storedSecret struct {
	APIVersion string         `json:"apiVersion"`
	Kind       string         `json:"kind"` // empty if there is no such Secret
	Type       string         `json:"type"`
	Metadata   map[string]any `json:"metadata"`
	Data       files          `json:"data"`
}

// updateSecrets writes the Secrets that differ, and returns their names. It checks all of them before it writes one.
func (s secretStore) updateSecrets(ctx context.Context, secrets []kube.Secret) (written []string, err error) {
	stored := make([]storedSecret, len(secrets))
	for i, secret := range secrets {
		if err := s.kubectl.Get(ctx, &stored[i], "secret", secret.Name); err != nil {
			return nil, err
		}
	}
	if err := s.checkUnidentified(secrets, stored); err != nil {
		return nil, err
	}
	for i, secret := range secrets {
		if err := s.mergeSecret(secret, stored[i].Data); err != nil {
			return nil, err
		}
	}
	for i, secret := range secrets {
		if maps.EqualFunc(secret.Data, stored[i].Data, bytes.Equal) {
			continue
		}
		if err := s.writeSecret(ctx, secret, stored[i]); err != nil {
			return nil, err
		}
		written = append(written, "secret/"+secret.Name)
		if secret.Name == nodeStoreSecret && stored[0].Kind != "" {
			s.say("running nodes get their new credentials with: %s", restartAdvice(secret.Namespace))
		}
	}
	if written == nil {
		s.say("the Secrets are up to date")
	}
	return written, nil
}

// checkUnidentified refuses a namespace that has root keys, but neither a bundle that names their cluster nor a root
// key of this one. The manifests of 0.3.0 had no bundles.
func (s secretStore) checkUnidentified(secrets []kube.Secret, stored []storedSecret) error {
	inUse, identified := false, s.confirmed
	for i, secret := range secrets {
		for node, own := range secret.Data {
			switch theirs := stored[i].Data[node]; secret.Name {
			case bundlesSecret:
				_, err := bundle.Parse(theirs)
				identified = identified || err == nil // mergeBundles compares the clusters.
			case rootKeysSecret:
				inUse = len(stored[i].Data) > 0
				identified = identified || len(own) > 0 && bytes.Equal(own, theirs)
			}
		}
	}
	if !inUse || identified {
		return nil
	}
	return fail.Exists("the namespace "+secrets[0].Namespace+" may have another cluster: none of its root keys is in "+
		"nodes/", "no Secret was changed. Check the context of kubectl. If you have only rotated or deleted this "+
		"cluster's root keys, add --yes")
}

func restartAdvice(namespace string) string {
	return "kubectl -n " + namespace + " rollout restart statefulset/sealmq && sealmq kubernetes roll"
}

// mergeSecret copies into a Secret what must stay as it is stored, or refuses to replace the stored one.
func (s secretStore) mergeSecret(secret kube.Secret, stored files) error {
	switch secret.Name {
	case rootKeysSecret:
		for _, node := range slices.Sorted(maps.Keys(stored)) {
			if own := secret.Data[node]; len(own) > 0 && !bytes.Equal(own, stored[node]) {
				s.say("warning: the root key of %s stays as it is, and differs from nodes/%[1]s/root.key", node)
			}
			secret.Data[node] = stored[node]
		}
		return checkRootKeys(secret)
	case bundlesSecret:
		return s.mergeBundles(secret, stored)
	case webSecret:
		if key := stored[provision.WebKeyFile]; key != nil && !bytes.Equal(key, secret.Data[provision.WebKeyFile]) {
			return fail.Exists("the Secret "+webSecret+" has another web.key, which people's accounts need",
				"no Secret was changed. Copy that key to web/web.key")
		}
	}
	return nil
}

// mergeBundles keeps the stored bundles that differ only in their dates.
func (s secretStore) mergeBundles(secret kube.Secret, stored files) error {
	newCAs := false
	for node, text := range secret.Data {
		old, err := bundle.Parse(stored[node])
		if err != nil {
			continue // The node is new, or its bundle needs the repair.
		}
		b, err := bundle.Parse(text)
		if err != nil {
			return err
		}
		if old.Name.Cluster != b.Name.Cluster {
			return fail.Exists(fmt.Sprintf("the namespace %s has the Secrets of another cluster, %x",
				secret.Namespace, old.Name.Cluster),
				"no Secret was changed. Check the context of kubectl, or use another namespace")
		}
		if maps.Equal(old.Files, b.Files) {
			secret.Data[node] = stored[node]
		}
		newCAs = newCAs || old.Files["tls/peer-ca.crt"] != b.Files["tls/peer-ca.crt"]
	}
	if newCAs {
		s.say("running nodes get the changed CAs with: %s", restartAdvice(secret.Namespace))
	}
	return nil
}

// writeSecret does not use "kubectl apply", which would copy the keys into an annotation.
func (s secretStore) writeSecret(ctx context.Context, secret kube.Secret, stored storedSecret) error {
	verb := "replace"
	if stored.Kind == "" {
		verb = "create"
		stored = storedSecret{APIVersion: "v1", Kind: "Secret", Metadata: map[string]any{"name": secret.Name}}
	}
	stored.Data = secret.Data
	manifest, err := json.Marshal(stored)
	if err == nil {
		_, err = s.kubectl.Run(ctx, manifest, verb, "--validate=false", "--filename=-")
	}
	return err
}
