package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/bench"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/sys/network"
	"github.com/sealmq/sealmq/manage/local"
)

// ours is SealMQ's name among the peers.
const ours = "sealmq"

// sealmqPeer is what the peers are compared with.
var sealmqPeer = peer{
	name: ours, settings: "four mail groups, enforced names and credentials files",
	start: startSealMQ(), sealmq: true, priorities: true, calls: true, requests: true, jobs: true,
}

// defaultSealMQ is where make build puts the binary.
const defaultSealMQ = "../../bin/sealmq"

// startSealMQ returns the start of a cluster for which init gets these further flags.
func startSealMQ(flags ...string) func(context.Context, *servers) (bench.Target, error) {
	return func(ctx context.Context, s *servers) (bench.Target, error) { return deploySealMQ(ctx, s, flags) }
}

// deploySealMQ starts three nodes and adds services with the commands of docs/operating/deploy.md, and so with their
// defaults. Only systemd and the routine jobs are left out.
func deploySealMQ(ctx context.Context, s *servers, initFlags []string) (bench.Target, error) {
	binary, err := findSealMQ(s.sealmq)
	if err != nil {
		return nil, err
	}
	c := &sealmqCluster{binary: binary, dir: s.dir, servers: s}
	out, err := c.runCommand(ctx, "version", "-o", "json")
	if err != nil {
		return nil, err
	}
	var build struct{ Version string }
	if err := json.Unmarshal(out, &build); err != nil {
		return nil, err
	}
	s.version = build.Version
	names := []string{"n1", "n2", "n3"}
	create := append([]string{"init", "--out", "cluster"}, initFlags...)
	var listen, serve []string
	for _, name := range names {
		m, err := local.FreeMember(name)
		if err != nil {
			return nil, err
		}
		create = append(create, "--member", name+"="+m.Client)
		listen, serve = append(listen, m.Peer), append(serve, m.Client)
	}
	if _, err := c.runCommand(ctx, create...); err != nil {
		return nil, err
	}
	dial, err := s.delays.Forward(listen, serve)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		dir := filepath.Join(s.dir, "cluster", "nodes", name)
		config := filepath.Join(dir, "config.toml")
		if err := redirectPeers(config, listen, dial); err != nil {
			return nil, err
		}
		args := []string{"server", "--config", config}
		if s.profiles != "" {
			socket := filepath.Join(s.dir, name+".sock")
			args = []string{"bench", "node", "--config", config, "--profile", s.profiles, "--socket", socket}
			s.sockets = append(s.sockets, socket)
		}
		s.dirs = append(s.dirs, filepath.Join(dir, "data"))
		if err := s.start(name, nil, binary, args...); err != nil {
			return nil, err
		}
	}
	deployment := &bench.Deployment{AddService: c.addService, StartSidecar: c.startSidecar}
	return sealmqTarget{deployment, c}, s.await(ctx, c.checkHealth)
}

// findSealMQ returns the absolute path of the binary.
func findSealMQ(path string) (string, error) {
	if _, err := os.Stat(path); err != nil {
		return "", fmt.Errorf("%w; build it with: make build", err)
	}
	return filepath.Abs(path)
}

// redirectPeers makes a node dial the other nodes at other addresses than they listen on.
func redirectPeers(config string, listen, dial []string) error {
	if slices.Equal(listen, dial) {
		return nil
	}
	text, err := os.ReadFile(config)
	if err != nil {
		return err
	}
	for i := range listen {
		member := fmt.Appendf(nil, "peer = %q", listen[i])
		if !bytes.Contains(text, member) {
			return fmt.Errorf("%s has no member with %s", config, member)
		}
		text = bytes.ReplaceAll(text, member, fmt.Appendf(nil, "peer = %q", dial[i]))
	}
	return os.WriteFile(config, text, 0o600)
}

// sealmqCluster runs an operator's commands in the directory that has the cluster's files.
type sealmqCluster struct {
	binary, dir string
	servers     *servers
}

// operatorContext is the context file that init writes.
const operatorContext = "cluster/context.toml"

func (c *sealmqCluster) runCommand(ctx context.Context, args ...string) ([]byte, error) {
	var stderr bytes.Buffer
	command := exec.CommandContext(ctx, c.binary, args...)
	command.Dir, command.Stderr = c.dir, &stderr
	out, err := command.Output()
	if err != nil {
		return nil, fmt.Errorf("sealmq %s: %w: %s", strings.Join(args, " "), err, bytes.TrimSpace(stderr.Bytes()))
	}
	return out, nil
}

func (c *sealmqCluster) checkHealth(ctx context.Context) error {
	out, err := c.runCommand(ctx, "status", "--context", operatorContext, "-o", "json")
	if err != nil {
		return err
	}
	var status struct{ Health string }
	if err := json.Unmarshal(out, &status); err != nil {
		return err
	}
	if status.Health != "ok" {
		return errors.New("the cluster is " + status.Health)
	}
	return nil
}

// addService is [bench.Deployment.AddService].
func (c *sealmqCluster) addService(ctx context.Context, name, owns, sends string) (client.Options, error) {
	file := filepath.Join(c.dir, name+".creds")
	args := []string{"service", "add", name, "--out", file, "--context", operatorContext}
	if owns != "" {
		args = append(args, "--owns", owns)
	}
	if sends != "" {
		args = append(args, "--sends", sends)
	}
	_, err := c.runCommand(ctx, args...)
	return client.FromContext(file), err
}

// startSidecar is [bench.Deployment.StartSidecar]. The sidecar counts as one of the servers.
func (c *sealmqCluster) startSidecar(ctx context.Context, name, sends string) (bench.Sidecar, error) {
	if _, err := c.addService(ctx, name, "", sends); err != nil {
		return bench.Sidecar{}, err
	}
	return c.launchSidecar(ctx, name)
}

// launchSidecar starts a sidecar for a service that exists.
func (c *sealmqCluster) launchSidecar(ctx context.Context, name string) (bench.Sidecar, error) {
	ports, err := freePorts(1)
	if err != nil {
		return bench.Sidecar{}, err
	}
	address, tokenFile := fmt.Sprint("127.0.0.1:", ports[0]), filepath.Join(c.dir, name+".token")
	args := []string{"sidecar", "--context", name + ".creds", "--listen", address, "--token-file", tokenFile}
	if err := c.servers.start(name, nil, c.binary, args...); err != nil {
		return bench.Sidecar{}, err
	}
	sidecar := bench.Sidecar{Name: name, URL: "http://" + address}
	err = c.servers.await(ctx, func(ctx context.Context) error {
		conn, err := network.Dial(ctx, address)
		if err != nil {
			return err
		}
		conn.Close()
		token, err := os.ReadFile(tokenFile)
		sidecar.Token = string(bytes.TrimSpace(token))
		return err
	})
	return sidecar, err
}
