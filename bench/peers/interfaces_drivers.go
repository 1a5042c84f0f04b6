package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/sealmq/sealmq/bench"
	"github.com/sealmq/sealmq/client"
)

// suite is a group of interfaces that have the same peers, and share their turns.
type suite struct {
	name              string
	interfaces, peers []string
	start             func(*stage, context.Context, string) (*system, error)
}

var suites = []suite{
	{"node", []string{"node"}, []string{"bullmq"}, (*stage).startNodeDriver},
	{"python", []string{"python", "asyncio"}, []string{"dramatiq"}, (*stage).startPythonDriver},
	{"django", []string{"django"}, []string{"celery", "procrastinate"}, (*stage).startDjangoProject},
	{"go", []string{"http", "sqs", "webhooks", "cli"}, []string{"go"}, (*stage).startGoDriver},
}

func usesPython(name string) bool { return name == "python" || name == "asyncio" || name == "django" }

// stage has the servers of one suite. All of SealMQ's systems are one service, and each has its own mailboxes.
type stage struct {
	*interfaceComparison
	*servers
	cluster *sealmqCluster
	version string // of SealMQ
	service client.Options

	// These start when the first system needs them.
	client  *client.Client
	sidecar bench.Sidecar
}

const stageService = "bench"

func (st *stage) startCluster(ctx context.Context) error {
	target, err := deploySealMQ(ctx, st.servers, nil)
	if err != nil {
		return err
	}
	st.cluster, st.version = target.(sealmqTarget).cluster, st.servers.version
	st.service, err = st.cluster.addService(ctx, stageService, stageService+".>", "")
	return err
}

func (st *stage) stop() {
	if st.client != nil {
		st.client.Close()
	}
	st.servers.stop()
}

// makeLabel returns a system's name as it can appear in that of a mailbox, a database or a file.
func makeLabel(name string) string { return strings.Replace(name, otherBuild, "_other", 1) }

// prepareDriver starts the server of a peer, and returns the environment that tells a driver where its queue is.
func (st *stage) prepareDriver(ctx context.Context, name string) (env []string, server string, err error) {
	env = []string{
		"BENCH_SYSTEM=" + strings.TrimSuffix(name, otherBuild), "BENCH_QUEUE=" + stageService + "." + makeLabel(name),
		"SEALMQ_CONTEXT=" + filepath.Join(st.dir, stageService+".creds"), "PYTHONPATH=" + st.drivers,
		"TMPDIR=" + st.dir, // A process that is killed leaves its temporary files behind.
	}
	if name != "bullmq" && name != "dramatiq" && name != "celery" {
		return env, "", nil
	}
	redis, err := launchRedis(ctx, st.servers, filepath.Join(st.venv, "bin", "redis-server"))
	if err != nil {
		return nil, "", err
	}
	return append(env, "BENCH_REDIS=redis://"+redis.address), st.servers.version, nil
}

func (st *stage) choosePython(name string) string {
	if strings.HasSuffix(name, otherBuild) {
		return st.against
	}
	return filepath.Join(st.venv, "bin", "python")
}

func (st *stage) startNodeDriver(ctx context.Context, name string) (*system, error) {
	env, server, err := st.prepareDriver(ctx, name)
	if err != nil {
		return nil, err
	}
	return st.startDriver(ctx, name, server, env, "node", "drive.js")
}

func (st *stage) startPythonDriver(ctx context.Context, name string) (*system, error) {
	env, server, err := st.prepareDriver(ctx, name)
	if err != nil {
		return nil, err
	}
	file := "drive_" + strings.TrimSuffix(name, otherBuild) + ".py"
	return st.startDriver(ctx, name, server, env, st.choosePython(name), file)
}

// djangoWorkers are the arguments of Python that run each system's own worker, with four handlers.
var djangoWorkers = map[string]string{
	"django":        "-m django sealmq_worker default --concurrency 4",
	"celery":        "-m celery --app shop.tasks worker --queues default --concurrency 4",
	"procrastinate": "-m django procrastinate worker --queues default --concurrency 4",
}

// startDjangoProject gives a system its own database, and starts its worker and a driver that enqueues.
func (st *stage) startDjangoProject(ctx context.Context, name string) (*system, error) {
	env, server, err := st.prepareDriver(ctx, name)
	if err != nil {
		return nil, err
	}
	conn, err := st.startPostgres(ctx)
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx)
	label, python := makeLabel(name), st.choosePython(name)
	if _, err := conn.Exec(ctx, "CREATE DATABASE "+label); err != nil {
		return nil, err
	}
	if name == "procrastinate" {
		version, _, _ := strings.Cut(conn.PgConn().ParameterStatus("server_version"), " ")
		server = "PostgreSQL " + version
	}
	env = append(env, "DJANGO_SETTINGS_MODULE=shop.settings", "BENCH_DATABASE="+st.postgres.FormatURL(label))
	manage := func(args ...string) ([]byte, error) {
		command := exec.CommandContext(ctx, python, append([]string{"-m", "django"}, args...)...)
		command.Dir, command.Env = st.dir, append(os.Environ(), env...)
		out, err := command.CombinedOutput()
		if err != nil {
			err = fmt.Errorf("manage.py %s: %w: %s", args[0], err, out)
		}
		return out, err
	}
	if _, err := manage("migrate", "--run-syncdb"); err != nil {
		return nil, err
	}
	worker := strings.Fields(djangoWorkers[strings.TrimSuffix(name, otherBuild)])
	if err := st.start(label+"-worker", env, python, worker...); err != nil {
		return nil, err
	}
	if strings.HasSuffix(name, otherBuild) {
		help, err := manage("sealmq_worker", "--help")
		if err == nil && !bytes.Contains(help, []byte("--no-relay")) { // The worker of 0.7.0 runs no relay.
			err = st.start(label+"-relay", env, python, "-m", "django", "sealmq_outbox", "relay")
		}
		if err != nil {
			return nil, err
		}
	}
	return st.startDriver(ctx, name, server, env, python, "drive_django.py")
}

// startDriver starts a program of bench/interfaces. It prints what it drives as a JSON string, and then answers each
// order on its standard input with an outcome.
func (st *stage) startDriver(ctx context.Context, name, server string, env []string, program, file string,
) (*system, error) {
	command := exec.Command(program, filepath.Join(st.drivers, file))
	in, err := command.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := command.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := st.startCommand(makeLabel(name)+"-driver", env, command); err != nil {
		return nil, err
	}
	orders, answers := json.NewEncoder(in), json.NewDecoder(out)
	read := func(ctx context.Context, answer any) error {
		defer context.AfterFunc(ctx, func() { out.Close() })()
		if err := answers.Decode(answer); err != nil {
			err = cmp.Or(context.Cause(ctx), err)
			return fmt.Errorf("the driver has not answered: %w%s", err, st.quoteLogs(makeLabel(name)+"-"))
		}
		return nil
	}
	s := &system{run: func(ctx context.Context, o order) (r outcome, err error) {
		if err := orders.Encode(o); err != nil {
			return r, err
		}
		err = read(ctx, &r)
		return r, err
	}}
	ctx, cancel := context.WithTimeout(ctx, turnLimit)
	defer cancel()
	if err := read(ctx, &s.settings); err != nil {
		return nil, err
	}
	if server != "" {
		s.settings += " on " + server + ", fsync before each answer, no replica, no encryption"
	}
	return s, nil
}

// quoteLogs returns the ends of the logs of the processes whose names have a prefix.
func (st *stage) quoteLogs(prefix string) (text string) {
	for _, p := range st.all {
		if strings.HasPrefix(p.name, prefix) {
			text += fmt.Sprintf("\n%s: %s", p.name, p.tail())
		}
	}
	return text
}
