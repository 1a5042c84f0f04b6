package deploy

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/sealmq/sealmq/internal/sys/beat"
)

type metadata struct {
	Name, Namespace, UID, DeletionTimestamp string
	Labels                                  map[string]string
}

type podSpec struct {
	NodeName, RestartPolicy    string
	SecurityContext            struct{ RunAsUser, RunAsGroup, FSGroup int }
	InitContainers, Containers []containerSpec
	Volumes                    []volumeSpec
}

type containerSpec struct {
	Name, Image, RestartPolicy string
	Command, Args              []string
	Env                        []struct {
		Name, Value string
		ValueFrom   struct{ FieldRef struct{ FieldPath string } }
	}
	EnvFrom      []struct{ SecretRef secretSource }
	VolumeMounts []struct {
		Name, MountPath, SubPathExpr string
		ReadOnly                     bool
	}
	Ports []struct {
		Name          string
		ContainerPort int
	}
	SecurityContext                             struct{ ReadOnlyRootFilesystem bool }
	StartupProbe, LivenessProbe, ReadinessProbe *probeSpec
}

type probeSpec struct {
	Exec    struct{ Command []string }
	HTTPGet struct{ Path, Port, Scheme string }
}

// podRunner stands in for the kubelets of all hosts. It runs the pods that the scheduler has placed, with their users,
// variables, mounts and probes. It has no resource limits or seccomp, and no failed probe restarts a container.
type podRunner struct {
	*machine
	*controlPlane
	containers sync.Map // has the running ones, by NAMESPACE/POD/CONTAINER
}

// pod is a pod that a [podRunner] runs.
type pod struct {
	Metadata metadata
	Spec     podSpec

	*podRunner
	stop   context.CancelFunc
	status string
}

func (r *podRunner) runPods(ctx context.Context) {
	for started := map[string]*pod{}; beat.Sleep(ctx, time.Second) == nil; {
		r.provisionVolumes()
		var list struct{ Items []*pod }
		check(r.call("GET", "/api/v1/pods", "", &list))
		for _, p := range list.Items {
			if p.Spec.NodeName == "" {
				continue
			}
			if started[p.Metadata.UID] == nil {
				life, stop := context.WithCancel(ctx)
				started[p.Metadata.UID], p.podRunner, p.stop = p, r, stop
				go p.run(life)
			}
			if p.Metadata.DeletionTimestamp != "" {
				started[p.Metadata.UID].stop()
			}
		}
	}
}

func (p *pod) path(kind, name string) string {
	return "/api/v1/namespaces/" + p.Metadata.Namespace + "/" + kind + "/" + name
}

func (p *pod) network() string { return p.Metadata.Namespace + "." + p.Metadata.Name }

func (p *pod) run(ctx context.Context) {
	var background sync.WaitGroup
	defer func() {
		<-ctx.Done()
		background.Wait()
		// This fails for a finished pod, which the API server deletes at once.
		p.call("DELETE", p.path("pods", p.Metadata.Name),
			fmt.Sprintf(`{"gracePeriodSeconds": 0, "preconditions": {"uid": %q}}`, p.Metadata.UID), nil)
	}()
	for p.updateVolumes() != nil {
		if beat.Sleep(ctx, time.Second) != nil {
			return
		}
	}
	background.Go(func() {
		for beat.Sleep(ctx, 3*time.Second) == nil {
			p.updateVolumes() // A volume keeps its files if its Secret is gone.
		}
	})
	for _, spec := range p.Spec.InitContainers {
		if spec.RestartPolicy == "Always" {
			starting, started := context.WithCancel(ctx)
			background.Go(func() {
				p.runContainer(ctx, spec, func(ready bool) {
					if ready {
						started()
					}
				})
			})
			<-starting.Done()
			continue
		}
		for p.runContainer(ctx, spec, func(bool) {}) != nil && beat.Sleep(ctx, 3*time.Second) == nil {
		}
	}
	for again := ctx.Err() == nil; again; again = beat.Sleep(ctx, 5*time.Second) == nil {
		err := p.runContainer(ctx, p.Spec.Containers[0], func(ready bool) { p.reportStatus("Running", ready) })
		if p.Spec.RestartPolicy == "Never" {
			p.reportStatus(map[bool]string{true: "Succeeded", false: "Failed"}[err == nil], false)
			return
		}
		p.reportStatus("Running", false)
	}
}

func (p *pod) reportStatus(phase string, ready bool) {
	status := fmt.Sprintf(`{"status": {"phase": %q, "podIP": %q, "conditions": [{"type": "Ready", "status": %q}]}}`,
		phase, p.ensureNetwork(p.network()), map[bool]string{true: "True", false: "False"}[ready])
	if status != p.status && p.call("PATCH", p.path("pods", p.Metadata.Name)+"/status", status, nil) == nil {
		p.status = status
	}
}

// runContainer runs a container once, and keeps reporting whether its probes succeed.
func (p *pod) runContainer(ctx context.Context, spec containerSpec, report func(ready bool)) error {
	c, line, err := p.createContainer(spec)
	if err != nil {
		return err
	}
	command := c.command(ctx, line...)
	if err := startLogged(command, p.network()+"."+spec.Name); err != nil {
		return err
	}
	name := p.Metadata.Namespace + "/" + p.Metadata.Name + "/" + spec.Name
	p.containers.Store(name, c)
	defer p.containers.Delete(name)
	ended := make(chan error, 1)
	go func() { ended <- command.Wait() }()
	report(false)
	for started, period := false, time.Second; ; period = min(period+time.Second/4, 5*time.Second) {
		select {
		case err := <-ended:
			return err
		case <-time.After(period):
		}
		started = started || p.passes(ctx, c, spec, spec.StartupProbe) && p.passes(ctx, c, spec, spec.LivenessProbe)
		report(started && p.passes(ctx, c, spec, spec.ReadinessProbe))
	}
}

func (p *pod) passes(ctx context.Context, c *container, spec containerSpec, probe *probeSpec) bool {
	if probe == nil {
		return true
	}
	line := probe.Exec.Command
	for _, port := range spec.Ports {
		if get := probe.HTTPGet; port.Name == get.Port {
			line = []string{"curl", "-fsSk",
				fmt.Sprintf("%s://%s:%d%s", get.Scheme, p.ensureNetwork(p.network()), port.ContainerPort, get.Path)}
		}
	}
	return c.probe(ctx, line...)() == nil
}

func (p *pod) createContainer(spec containerSpec) (_ *container, line []string, err error) {
	c := container{
		network: p.network(), readOnly: spec.SecurityContext.ReadOnlyRootFilesystem,
		user: fmt.Sprintf("%d:%d", p.Spec.SecurityContext.RunAsUser, p.Spec.SecurityContext.RunAsGroup),
	}
	variables, err := p.readVariables(spec)
	if err != nil {
		return nil, nil, err
	}
	var references []string
	for name, value := range variables {
		c.env, references = append(c.env, name+"="+value), append(references, "$("+name+")", value)
	}
	expand := strings.NewReplacer(references...).Replace
	for _, m := range spec.VolumeMounts {
		source := p.volumeDir(m.Name) + "/" + expand(m.SubPathExpr)
		if _, err := os.Stat(source); err != nil { // For a missing subPath, a kubelet creates a directory.
			check(os.Mkdir(source, 0o755))
		}
		c.mounts = append(c.mounts, mount{source, m.MountPath, m.ReadOnly})
	}
	if spec.Image == "sealmq:released" && *released != "" {
		c.mounts = append(c.mounts, mount{*released, "/opt/sealmq/sealmq", true})
	}
	for _, word := range p.commandLine(spec.Command, spec.Args) {
		line = append(line, expand(word))
	}
	if spec.Image == "shop" { // The test plays the application with kubectl exec.
		line = []string{"sleep", "infinity"}
	}
	return p.mountContainer(c), line, nil
}

func (p *pod) readVariables(spec containerSpec) (map[string]string, error) {
	variables := map[string]string{}
	for _, from := range spec.EnvFrom {
		data, err := p.readSecret(from.SecretRef)
		if err != nil {
			return nil, err
		}
		for name, value := range data {
			variables[name] = string(value)
		}
	}
	// From version 1.35 on, Kubernetes copies this label from the host to the pod.
	const zone = "topology.kubernetes.io/zone"
	var host struct{ Metadata metadata }
	check(p.call("GET", "/api/v1/nodes/"+p.Spec.NodeName, "", &host))
	fields := map[string]string{
		"metadata.name": p.Metadata.Name, "metadata.labels['" + zone + "']": host.Metadata.Labels[zone],
	}
	for _, v := range spec.Env {
		variables[v.Name] = cmp.Or(v.Value, fields[v.ValueFrom.FieldRef.FieldPath])
	}
	return variables, nil
}
