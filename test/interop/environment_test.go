package interop

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
)

// trap is the default endpoint of all SDKs. Every client is given the endpoint of a sidecar. If one ignores it, the
// request arrives here instead of at Amazon, and the run fails.
type trap struct {
	*httptest.Server
	requests atomic.Int64
}

// isolate replaces the environment of this process, and thereby of every program that the tests start. No credentials,
// proxy or configuration of the user remain, and the SDKs neither look up instance metadata nor send telemetry.
func isolate(dir string) (*trap, error) {
	home := filepath.Join(dir, "home")
	if err := os.MkdirAll(filepath.Join(home, "bin"), 0o700); err != nil {
		return nil, err
	}
	if err := linkPrograms(filepath.Join(home, "bin")); err != nil {
		return nil, err
	}
	// PostgreSQL refuses to run as root, so another user must reach the temporary directories.
	if err := os.Chmod(dir, 0o711); err != nil {
		return nil, err
	}
	t := &trap{}
	t.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		t.requests.Add(1)
		http.Error(w, "this is the default endpoint, not a sidecar", http.StatusBadRequest)
	}))
	path := filepath.Join(home, "bin") + ":"
	if *pythonDir != "" { // Through a link, Python would not find its virtual environment.
		path += filepath.Join(*pythonDir, "bin") + ":"
	}
	environment := map[string]string{
		"PATH":                        path + os.Getenv("PATH"),
		"HOME":                        home,
		"TMPDIR":                      dir,
		"LANG":                        "C.UTF-8",
		"no_proxy":                    "*",
		"AWS_CONFIG_FILE":             os.DevNull,
		"AWS_SHARED_CREDENTIALS_FILE": os.DevNull,
		"BOTO_CONFIG":                 os.DevNull,
		"AWS_ENDPOINT_URL":            t.URL,
		"AWS_EC2_METADATA_DISABLED":   "true",
		"AWS_CSM_ENABLED":             "false",
		"AWS_DEFAULTS_MODE":           "standard", // The mode "auto" asks for instance metadata.
		"PYTHONUNBUFFERED":            "1",
		"PYTHONPYCACHEPREFIX":         filepath.Join(*pythonDir, "pycache"),
	}
	os.Clearenv()
	for name, value := range environment {
		if err := os.Setenv(name, value); err != nil {
			return nil, err
		}
	}
	return t, nil
}

// linkPrograms links the programs under test into a directory for the PATH.
func linkPrograms(bin string) error {
	programs := map[string]string{"sealmq": *binary}
	if *pythonDir != "" {
		// The node on the PATH may be a version manager's script, which needs the real home.
		node, err := exec.Command("node", "--print", "process.execPath").Output()
		if err != nil {
			return fmt.Errorf("these tests need Node.js: %w", err)
		}
		programs["node"] = strings.TrimSpace(string(node))
	}
	for name, target := range programs {
		if err := os.Symlink(target, filepath.Join(bin, name)); err != nil {
			return err
		}
	}
	return nil
}

const pythonVersions = `
import importlib.metadata, platform
print("client: Python", platform.python_version())
for name in "boto3", "botocore", "celery", "kombu":
    print("client:", name, importlib.metadata.version(name))
`

// printVersions prints a line for each client, with the version that is installed.
func printVersions(ctx context.Context) error {
	module, err := os.ReadFile("go.mod") // A test binary does not record its dependencies.
	if err != nil {
		return err
	}
	for _, line := range regexp.MustCompile(`aws-sdk-go-v2(/service/sqs)? v\S+`).FindAll(module, -1) {
		fmt.Printf("client: %s\n", line)
	}
	node, err := output(ctx, "node", "--version")
	if err != nil {
		return err
	}
	fmt.Print("client: Node.js ", node)
	for _, name := range []string{"@aws-sdk/client-sqs", "sqs-consumer", "standardwebhooks"} {
		var manifest struct{ Version string }
		text, err := os.ReadFile(filepath.Join("node", "node_modules", name, "package.json"))
		if err == nil {
			err = json.Unmarshal(text, &manifest)
		}
		if err != nil {
			return err
		}
		fmt.Println("client:", name, manifest.Version)
	}
	python, err := output(ctx, "python3", "-c", pythonVersions)
	if err != nil {
		return err
	}
	fmt.Print(python)
	curl, err := output(ctx, "curl", "--version")
	if err != nil {
		return err
	}
	fmt.Println("client: curl", strings.Fields(curl)[1])
	return nil
}
