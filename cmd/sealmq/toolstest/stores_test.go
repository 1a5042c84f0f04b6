package toolstest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/rogpeppe/go-internal/testscript"

	"github.com/sealmq/sealmq/cmd/internal/clitest"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination/s3test"
	"github.com/sealmq/sealmq/manage/parse"
)

var realStores = flag.String("stores", "", "run the cycle of backups against these programs: weed, minio, or their "+
	"paths, with blanks between them (make stores)")

const storeKey, storeSecret = "sealmq-test", "sealmq-test-secret"

// TestRealStores starts each store on loopback, and runs testdata/stores.txtar against three kinds of bucket.
// testdata/stores_pages.txtar then kills the store, and gives it more files than one page of a listing.
func TestRealStores(t *testing.T) {
	if *realStores == "" {
		t.Skip("not run: -stores names no program (make stores)")
	}
	for program := range strings.FieldsSeq(*realStores) {
		t.Run(filepath.Base(program), func(t *testing.T) {
			client, restart := startStore(t, program)
			limits := filepath.Base(program) == "minio"
			for _, kind := range []string{"plain", "versioned", "locked"} {
				t.Run(kind, func(t *testing.T) { realBucket{t.Context(), client, kind, limits}.run(t, "stores", nil) })
			}
			t.Run("dialect", func(t *testing.T) {
				compareDialect(t, client, map[bool]s3test.Dialect{true: s3test.MinIO, false: s3test.SeaweedFS}[limits])
			})
			t.Run("pages", func(t *testing.T) {
				realBucket{t.Context(), client, "pages", limits}.run(t, "stores_pages", restart)
			})
		})
	}
}

// compareDialect checks that the fake of a store answers as the store does.
func compareDialect(t *testing.T, c *minio.Client, d s3test.Dialect) {
	ctx := t.Context()
	stranger, err := connectStore(c.EndpointURL().Host, "unknown-key")
	locked, failed := c.StatObject(ctx, "locked", "first", minio.StatObjectOptions{})
	if err := cmp.Or(err, failed); err != nil {
		t.Fatal(err)
	}
	_, _, _, _, noLock := c.GetObjectLockConfig(ctx, "plain")
	_, wrongKey := stranger.GetBucketVersioning(ctx, "plain")
	for want, err := range map[s3test.Answer]error{
		d.NoLock: noLock, d.WrongKey: wrongKey,
		d.Locked: c.RemoveObject(ctx, "locked", "first", minio.RemoveObjectOptions{VersionID: locked.VersionID}),
	} {
		got := minio.ToErrorResponse(err)
		if got.StatusCode != want.Status || got.Code != want.Code || want == d.Locked && got.Message != want.Message {
			t.Errorf("the store answers %d %s %q, and its fake %v", got.StatusCode, got.Code, got.Message, want)
		}
	}
}

func connectStore(host, key string) (*minio.Client, error) {
	return minio.New(host, &minio.Options{Creds: credentials.NewStaticV4(key, storeSecret, ""), Region: "us-east-1"})
}

// startStore starts SeaweedFS or MinIO until the test ends, with every port on loopback and nothing that calls home.
// restart kills the store, and starts it again.
func startStore(t *testing.T, program string) (_ *minio.Client, restart func() error) {
	path, err := exec.LookPath(program)
	if err != nil {
		t.Fatalf("%v: install seaweedfs or minio-server, as docs/internals/testing.md says", err)
	}
	dir, ports := t.TempDir(), unusedPorts(t, 8)
	cmd := exec.Command(path)
	cmd.Dir, cmd.Env = dir, []string{"HOME=" + dir, "TMPDIR=" + dir}
	switch filepath.Base(program) {
	case "weed":
		cmd.Args = append(cmd.Args, "server", "-dir="+dir, "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-s3",
			"-master.telemetry=false", "-s3.port.iceberg=0", "-s3.iam=false", "-master.volumeSizeLimitMB=16",
			"-volume.max=100", "-volume.minFreeSpace=10MiB", "-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock")
		for i, part := range []string{"s3", "master", "volume", "filer"} {
			cmd.Args = append(cmd.Args, "-"+part+".port="+ports[2*i], "-"+part+".port.grpc="+ports[2*i+1])
			t.Cleanup(func() { os.Remove("/tmp/seaweedfs-" + part + "-grpc-" + ports[2*i+1] + ".sock") })
		}
		cmd.Env = append(cmd.Env, "AWS_ACCESS_KEY_ID="+storeKey, "AWS_SECRET_ACCESS_KEY="+storeSecret)
	case "minio":
		cmd.Args = append(cmd.Args, "server", "--quiet", "--address=127.0.0.1:"+ports[0],
			"--console-address=127.0.0.1:"+ports[1], filepath.Join(dir, "data"))
		cmd.Env = append(cmd.Env, "MINIO_ROOT_USER="+storeKey, "MINIO_ROOT_PASSWORD="+storeSecret,
			"MINIO_UPDATE=off", "MINIO_CALLHOME_ENABLE=off", "MINIO_BROWSER=off")
	default:
		t.Fatalf("-stores: %s is neither weed nor minio", program)
	}
	client, err := connectStore("127.0.0.1:"+ports[0], storeKey)
	if err != nil {
		t.Fatal(err)
	}
	var log bytes.Buffer
	kill := func() {}
	t.Cleanup(func() {
		if kill(); t.Failed() {
			t.Logf("%s ended with:\n%s", program, log.Bytes()[max(0, log.Len()-2000):])
		}
	})
	restart = func() (err error) {
		kill()
		again := &exec.Cmd{Path: path, Args: cmd.Args, Dir: dir, Env: cmd.Env, Stdout: &log, Stderr: &log}
		kill, err = runStore(again, client)
		return err
	}
	if err := restart(); err != nil {
		t.Fatal(err)
	}
	return client, restart
}

// runStore starts a store, and waits until it takes an object. The caller must call kill even after an error.
func runStore(cmd *exec.Cmd, client *minio.Client) (kill func(), err error) {
	if err := cmd.Start(); err != nil {
		return func() {}, err
	}
	ctx, ended := context.WithTimeout(context.Background(), 3*time.Minute)
	gone := make(chan struct{})
	go func() { cmd.Wait(); ended(); close(gone) }()
	kill = func() {
		cmd.Process.Kill()
		<-gone
	}
	for ; ; time.Sleep(100 * time.Millisecond) {
		client.MakeBucket(ctx, "ready", minio.MakeBucketOptions{})
		_, err := client.PutObject(ctx, "ready", "a", strings.NewReader("a"), 1, minio.PutObjectOptions{})
		if err == nil {
			return kill, nil
		} else if ctx.Err() != nil {
			return kill, fmt.Errorf("%s takes no object: %w", cmd.Path, err)
		}
	}
}

func unusedPorts(t *testing.T, n int) (ports []string) {
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		ports = append(ports, strconv.Itoa(l.Addr().(*net.TCPAddr).Port))
	}
	return ports
}

// A realBucket is what the store's own tools see of a bucket. Its name is its kind.
type realBucket struct {
	ctx context.Context
	*minio.Client
	name   string
	limits bool // the store hands out credentials with fewer permissions
}

// leastRights is the table of docs/operating/backups.md, by profile and resource. The nodes may delete
// secrets.
var leastRights = map[string]map[string]string{
	"node": {
		"":                "ListBucket ListBucketVersions GetBucketObjectLockConfiguration",
		"/mq/*":           "PutObject GetObject PutObjectRetention GetObjectRetention",
		"/mq/*/secrets/*": "DeleteObject DeleteObjectVersion",
	},
	"read": {"": "ListBucket", "/mq/*": "GetObject"},
	"prune": {
		"":      "ListBucket ListBucketVersions",
		"/mq/*": "GetObject DeleteObject DeleteObjectVersion GetObjectRetention",
	},
}

// profiles returns a file of credentials with the profiles of leastRights.
func (b realBucket) profiles() (file []byte, err error) {
	for profile, rights := range leastRights {
		v := credentials.Value{AccessKeyID: storeKey, SecretAccessKey: storeSecret}
		if b.limits {
			var statements []map[string]any
			for resource, actions := range rights {
				statements = append(statements, map[string]any{"Effect": "Allow",
					"Resource": "arn:aws:s3:::" + b.name + resource,
					"Action":   strings.Fields("s3:" + strings.ReplaceAll(actions, " ", " s3:"))})
			}
			policy, _ := json.Marshal(map[string]any{"Version": "2012-10-17", "Statement": statements})
			role := credentials.STSAssumeRole{STSEndpoint: b.EndpointURL().String()}
			role.Options.AccessKey, role.Options.SecretKey, role.Options.Policy = storeKey, storeSecret, string(policy)
			if v, err = role.RetrieveWithCredContext(nil); err != nil {
				return nil, err
			}
		}
		file = fmt.Appendf(file, "[%s]\naws_access_key_id=%s\naws_secret_access_key=%s\naws_session_token=%s\n",
			profile, v.AccessKeyID, v.SecretAccessKey, v.SessionToken)
	}
	return file, nil
}

func (b realBucket) run(t *testing.T, script string, restart func() error) {
	err := b.MakeBucket(b.ctx, b.name, minio.MakeBucketOptions{ObjectLocking: b.name == "locked"})
	if b.name == "versioned" {
		err = cmp.Or(err, b.EnableVersioning(b.ctx, b.name))
	} else if b.name == "locked" {
		err = cmp.Or(err, b.SetObjectLockConfig(b.ctx, b.name, new(minio.Compliance), new(uint(30)), new(minio.Days)))
	}
	if err := cmp.Or(err, b.put("first", 1, minio.PutObjectOptions{})); err != nil { // SeaweedFS makes volumes for it
		t.Fatal(err)
	}
	clitest.RunScripts(t, testscript.Params{
		Files:     []string{"testdata/" + script + ".txtar"},
		Condition: func(is string) (bool, error) { return is == b.name || is == "limits" && b.limits, nil },
		Setup: func(e *testscript.Env) error {
			e.Setenv("BUCKET", fmt.Sprintf("s3://%s/mq?endpoint=%s", b.name, b.EndpointURL()))
			e.Setenv("AWS_SHARED_CREDENTIALS_FILE", filepath.Join(e.WorkDir, "credentials"))
			file, err := b.profiles()
			return cmp.Or(err, os.WriteFile(e.Getenv("AWS_SHARED_CREDENTIALS_FILE"), file, 0o600))
		},
		Cmds: clitest.Commands{
			"damage": b.damage, "oldsecrets": b.oldSecrets, "versions": b.printVersions, "plant": b.plant,
			"countsecrets": b.countSecrets,
			"restartstore": func(ts *testscript.TestScript, _ bool, _ []string) { ts.Check(restart()) },
		},
	})
}

// versions returns the versions and delete markers whose keys have a text in them.
func (b realBucket) versions(ts *testscript.TestScript, text string) []minio.ObjectInfo {
	all := b.ListObjectsIter(b.ctx, b.name, minio.ListObjectsOptions{Recursive: true, WithVersions: true})
	return slices.DeleteFunc(slices.Collect(all), func(o minio.ObjectInfo) bool {
		ts.Check(o.Err)
		return !strings.Contains(o.Key, text)
	})
}

// versions TEXT: prints a line for each version whose key has TEXT in it, with the whole days that it stays locked.
func (b realBucket) printVersions(ts *testscript.TestScript, _ bool, args []string) {
	out := ts.Stdout()
	for _, o := range b.versions(ts, args[0]) {
		state := "unlocked"
		if _, until, _ := b.GetObjectRetention(b.ctx, b.name, o.Key, o.VersionID); o.IsDeleteMarker {
			state = "marker"
		} else if until != nil && until.After(time.Now()) {
			state = fmt.Sprintf("locked=%d", time.Until(*until).Round(parse.Day)/parse.Day)
		}
		fmt.Fprintln(out, o.Key, state)
	}
}

func (b realBucket) put(key string, size int64, o minio.PutObjectOptions) error {
	o.SendContentMd5 = true
	_, err := b.PutObject(b.ctx, b.name, key, bytes.NewReader(make([]byte, size)), size, o)
	return err
}

// damage TEXT: overwrites the first object whose key has TEXT in it with as many zeros.
func (b realBucket) damage(ts *testscript.TestScript, _ bool, args []string) {
	o := b.versions(ts, args[0])[0]
	ts.Check(b.put(o.Key, o.Size, minio.PutObjectOptions{}))
}

// oldsecrets VARIABLE: stands for a week that passes, which a real store cannot be told. It writes secrets under the
// name of a run of 7 days ago, and sets VARIABLE to that run. In a bucket with versions it hides them behind a delete
// marker, and in one that locks they are locked for another 15 seconds.
func (b realBucket) oldSecrets(ts *testscript.TestScript, _ bool, args []string) {
	series, _, _ := strings.Cut(b.versions(ts, "/secrets/")[0].Key, "/secrets/")
	run := backup.NewID(time.Now().Add(-7 * parse.Day))
	key, options := fmt.Sprintf("%s/secrets/%s/%[2]s", series, run), minio.PutObjectOptions{}
	if b.name == "locked" {
		options.Mode, options.RetainUntilDate = minio.Compliance, time.Now().Add(15*time.Second)
	}
	if ts.Check(b.put(key, 100, options)); b.name != "plain" {
		ts.Check(b.RemoveObject(b.ctx, b.name, key, minio.RemoveObjectOptions{}))
	}
	ts.Setenv(args[0], run.String())
}

// plant COUNT AGE: writes secrets under the names of so many failed runs of that age.
func (b realBucket) plant(ts *testscript.TestScript, _ bool, args []string) {
	series, _, _ := strings.Cut(b.versions(ts, "/list/")[0].Key, "/list/")
	count, notNumber := strconv.Atoi(args[0])
	age, notDuration := time.ParseDuration(args[1])
	ts.Check(cmp.Or(notNumber, notDuration))
	for range count {
		run := backup.NewID(time.Now().Add(-age))
		ts.Check(b.put(fmt.Sprintf("%s/secrets/%s/%[2]s", series, run), 100, minio.PutObjectOptions{}))
	}
}

// countsecrets: logs how many secrets the store lists. Only a store with the fault lists fewer than were planted.
func (b realBucket) countSecrets(ts *testscript.TestScript, _ bool, _ []string) {
	listed := 0
	for o := range b.ListObjectsIter(b.ctx, b.name, minio.ListObjectsOptions{Prefix: "mq/", Recursive: true}) {
		if ts.Check(o.Err); strings.Contains(o.Key, "/secrets/") {
			listed++
		}
	}
	ts.Logf("the store lists %d files with secrets", listed)
}
