package client

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/fixture"
	"github.com/sealmq/sealmq/envelope"
)

const goodContext = `# a comment
version = 1
name = "dev" # another
cluster = "00112233445566778899aabbccddeeff"
ca = "ca/client.crt"
identity = "id/you"

[nodes]
n1 = "127.0.0.1:7420"
"n2" = "[::1]:7430"
`

func TestContextGolden(t *testing.T) {
	c, err := parseContext("context.toml", []byte(goodContext))
	if err != nil {
		t.Fatal(err)
	}
	nodes := map[string]string{"n1": "127.0.0.1:7420", "n2": "[::1]:7430"}
	if c.Name != "dev" || c.Cluster != "00112233445566778899aabbccddeeff" || c.CA != "ca/client.crt" ||
		c.Identity != "id/you" || !maps.Equal(c.Nodes, nodes) {
		t.Errorf("%+v", c)
	}
	want, err := os.ReadFile("testdata/context.toml")
	if got := c.marshal(); err != nil || string(got) != string(want) {
		if *update {
			err = os.WriteFile("testdata/context.toml", got, 0o644)
		}
		t.Errorf("%v\n%s", err, got)
	}
	back, err := parseContext("context.toml", c.marshal())
	if err != nil || string(back.marshal()) != string(want) {
		t.Errorf("%+v, %v", back, err)
	}
}

func TestContextIsStrict(t *testing.T) {
	for _, tt := range []struct{ old, new, want string }{
		{"version = 1", "version = 2", "c.toml: format version 2 is not supported"},
		{"version = 1", "version = \"1\"", "c.toml:2: version must be a number"},
		{"version = 1", "", "c.toml: version is missing"},
		{"version = 1", "version = 01", "c.toml:2: this is not TOML"},
		{"version = 1", "version = -1", "format version -1"},
		{"version = 1", "version = 1 2", "c.toml:2: this is not TOML"},
		{"name = \"dev\"", "name = dev", "c.toml:3: this is not TOML"},
		{"name = \"dev\"", "name = \"dev", "c.toml:3: this is not TOML"},
		{"name = \"dev\"", "name = \"d\\x\"", "c.toml:3: this is not TOML"},
		{"name = \"dev\"", "name = \"\\uD800\"", "c.toml:3: this is not TOML"},
		{"name = \"dev\"", "name = 3", "c.toml:3: name must be a string"},
		{"name = \"dev\"", "name \"dev\"", "c.toml:3: this is not TOML"},
		{"name = \"dev\"", "name = \"dev\"\nname = \"x\"", `c.toml:4: "name" is defined twice`},
		{"name = \"dev\"", "name = \"dev\"\ncolour = \"x\"", `c.toml:4: unknown key "colour"`},
		{"name = \"dev\"", "name = \"\x01\"", "c.toml:3: this is not TOML"},
		{"name = \"dev\"", "name = \"\xff\"", "c.toml:3: this is not UTF-8"},
		{"#", "\xff\xfe\x00\x00", "c.toml:1: this is not UTF-8"},
		{"n1", "n\x001\x00", "c.toml:9: this is not UTF-8"},
		{goodContext, "\r\n", "c.toml: the file is empty"},
		{"identity =", "Identity =", `c.toml:6: unknown key "Identity": valid keys are`},
		{"[nodes]", "[nodes]\nidentity = 'id/me'", "c.toml:9: identity must appear before [nodes]"},
		{"id/you", "id/you ", "c.toml:6: identity begins or ends with a space"},
		{":7420", ":7420\u00a0", `c.toml:9: node "n1" needs an address`},
		{`"dev"`, "'dev", "c.toml:3: this is not TOML"},
		{`"dev"`, "“dev”", "found U+201C"},
		{"name =", "name\u00a0=", "found U+00A0"},
		{"name =", "```", "U+0060"},
		{"id/you", `C:\Users\me`, `write / or \\`},
		{"id/you", `id\tom`, `write / or \\`},
		{"id/you", `id\bob`, `write / or \\`},
		{"id/you", `id\eve`, `write / or \\`},
		{"name =", "=", "c.toml:3: this is not TOML"},
		{"00112233", "0011223", "cluster must be an ID"},
		{"aabb", "AABB", "cluster must be an ID"},
		{"\"ca/client.crt\"", "\"\"", "c.toml:5: ca is empty"},
		{"[nodes]", "[nodes", "c.toml:8: this is not TOML"},
		{"[nodes]", "[nodes] x", "c.toml:8: this is not TOML"},
		{"[nodes]", "[nodes.a]", "c.toml:8: a must be a string"},
		{"[nodes]", "[[nodes]]", "c.toml:8: nodes must be a table"},
		{"[nodes]", "[nodes]\n[nodes]", `c.toml:9: "nodes" is defined twice`},
		{"127.0.0.1:7420", "127.0.0.1", `node "n1" needs an address`},
		{"n1 = \"127.0.0.1:7420\"\n\"n2\" = \"[::1]:7430\"\n", "", "no nodes are listed"},
	} {
		_, err := parseContext("c.toml", []byte(strings.Replace(goodContext, tt.old, tt.new, 1)))
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%q for %q: %v, want %q", tt.new, tt.old, err, tt.want)
		}
	}
}

func TestContextAsWindowsSavesIt(t *testing.T) {
	text := "\ufeff" + strings.NewReplacer("\n", "\r\n", `"id/you"`, `'C:\Users\tom'`).Replace(goodContext)
	text = strings.NewReplacer(`"ca/client.crt"`, `'ca\client.crt'`, "dev", "Büro 🦭").Replace(text)
	little, _ := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune(text)))
	big, _ := binary.Append(nil, binary.BigEndian, utf16.Encode([]rune(text)))
	for i, file := range [][]byte{[]byte(text), little, big} {
		c, err := parseContext("c.toml", file)
		if err != nil || c.Identity != `C:\Users\tom` || c.Name != "Büro 🦭" ||
			c.CAFile() != filepath.Join("ca", "client.crt") {
			t.Errorf("%d: %+v, %v", i, c, err)
		}
	}
}

func TestHugeContextIsRefusedByItsSize(t *testing.T) {
	path := filepath.Join(t.TempDir(), "context.toml")
	if err := os.WriteFile(path, []byte(goodContext+strings.Repeat("#\n", 1<<19)), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := LoadContext(path); err == nil || !strings.Contains(err.Error(), "larger than 1 MiB") {
		t.Error(err)
	}
}

func FuzzTOML(f *testing.F) {
	f.Add([]byte(goodContext))
	f.Add([]byte("\xff\xfea\x00=\x001\x00"))
	f.Add([]byte{0})
	f.Add([]byte("version = 1\r\n[pin.\"a b\"]\r\nkey = \"\\u00e4\\\"\"\r\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if c, err := parseContext("f", b); err == nil {
			back, err := parseContext("f", c.marshal())
			if err != nil || string(back.marshal()) != string(c.marshal()) {
				t.Errorf("%q does not survive being written: %v", b, err)
			}
		}
	})
}

// tree writes the files of `sealmq dev` that a client reads.
func (f *fakeCluster) tree(t *testing.T, names ...string) string {
	t.Helper()
	dir := t.TempDir()
	fixture.WritePEM(t, filepath.Join(dir, "ca", "client.crt"), "CERTIFICATE", f.ca.Cert.Raw)
	for _, name := range names {
		home := filepath.Join(dir, "id", name)
		fixture.WritePair(t, filepath.Join(home, "client.crt"), filepath.Join(home, "client.key"),
			f.ca.Issue("svc/"+name, f.home.Unit()))
		id, _ := envelope.NewIdentity(name)
		f.enrol(id)
		if err := WriteIdentity(filepath.Join(home, "identity.key"), id); err != nil {
			t.Fatal(err)
		}
	}
	c := &Context{Name: "test", Cluster: hex.EncodeToString(f.id[:]), CA: "ca/client.crt", Identity: "id/" + names[0],
		Nodes: map[string]string{}}
	for id, n := range f.nodes {
		c.Nodes[id] = n.address
	}
	if err := c.Save(filepath.Join(dir, "context.toml")); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestConnectFromContext(t *testing.T) {
	f := startFake(t, 2, true)
	dir := f.tree(t, "you", "echo")
	path := filepath.Join(dir, "context.toml")
	// A link to the context works as well, because its paths are relative to the real file.
	link := filepath.Join(t.TempDir(), "context.toml")
	if err := os.Symlink(path, link); err != nil {
		t.Fatal(err)
	}
	you := connect(t, FromContext(link))
	echo := connect(t, FromContext(path).As("echo"))
	if you.Principal() != "you" || echo.Principal() != "echo" || you.Cluster() != hex.EncodeToString(f.id[:]) {
		t.Errorf("connected as %q and %q", you.Principal(), echo.Principal())
	}
	mustCreate(t, echo, "echo")
	mustSend(t, you, "echo", "hello")
	ms, err := echo.Receive(context.Background(), "echo")
	if err != nil || len(ms) != 1 || ms[0].Sender != "you" {
		t.Fatalf("%d messages, %v", len(ms), err)
	}
	ms[0].Ack(t.Context())
	pins, err := OpenPins(filepath.Join(dir, "id", "echo", "pins.toml"))
	if err != nil {
		t.Fatal(err)
	}
	if pin, found, _ := pins.Lookup("you"); !found || pin.Key != you.opts.Identity.PublicKey() {
		t.Error("the sender's key was not pinned in the identity's directory")
	}
	files, err := os.ReadDir(filepath.Join(dir, "id", "echo", "keyring"))
	if err != nil || len(files) != 2 { // the keys and the lock
		t.Errorf("the keyring holds %v, %v", files, err)
	}
}

func TestConnectRefusals(t *testing.T) {
	f := startFake(t, 1, true)
	dir := f.tree(t, "you")
	path := filepath.Join(dir, "context.toml")
	home := filepath.Join(dir, "id", "you")
	fails := func(o Options, want string) {
		t.Helper()
		c, err := Connect(context.Background(), o)
		if err == nil {
			c.Close()
		}
		if !errs.Is(err, CodeConfig) || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
	fails(FromContext(filepath.Join(dir, "none.toml")), "none.toml")
	fails(FromContext(path).As("nobody"), "nobody")
	fails(FromContext(path).As("../you"), "not a valid identity name")
	fails(Options{}, "no nodes are listed")
	fails(Options{Nodes: map[string]string{"n1": "a:1"}}, "CA is not set")
	for _, name := range []string{"client.key", "identity.key"} {
		os.Chmod(filepath.Join(home, name), 0o644)
		fails(FromContext(path), "is readable by other users")
		os.Chmod(filepath.Join(home, name), 0o600)
	}
	os.WriteFile(filepath.Join(dir, "ca", "client.crt"), []byte("nothing"), 0o600)
	fails(FromContext(path), "contains no PEM certificate")
	if err := WriteIdentity(filepath.Join(home, "identity.key"), f.client(t, "x").opts.Identity); err == nil {
		t.Error("an identity was overwritten")
	}
}

// A renewed certificate is used for the next connection; a broken one is not.
func TestCertificateIsReadAgain(t *testing.T) {
	f := startFake(t, 1, true)
	dir := f.tree(t, "you")
	home := filepath.Join(dir, "id", "you")
	o, err := FromContext(filepath.Join(dir, "context.toml")).load()
	if err != nil {
		t.Fatal(err)
	}
	first, err := o.certificate.Get()
	if err != nil {
		t.Fatal(err)
	}
	if again, err := o.certificate.Get(); err != nil || again != first {
		t.Errorf("unchanged files were read again, %v", err)
	}
	for _, name := range []string{"client.crt", "client.key"} {
		if err := os.Rename(filepath.Join(f.tree(t, "you"), "id", "you", name), filepath.Join(home, name)); err != nil {
			t.Fatal(err)
		}
		second, err := o.certificate.Get()
		if err != nil {
			t.Fatal(err)
		}
		// While the certificate is from one pair and the key from another, the old pair stays in use.
		if second != first {
			t.Errorf("after %s alone, a pair that does not match is used", name)
		}
	}
}

func TestContextWithOneAddress(t *testing.T) {
	head, _, _ := strings.Cut(goodContext, "[nodes]")
	for _, text := range []string{head + `address = "mq:7420"`, `address = "mq:7420"` + "\n" + goodContext} {
		c, err := parseContext("c.toml", []byte(text))
		if err != nil || c.Address != "mq:7420" {
			t.Fatalf("%+v, %v", c, err)
		}
		back, err := parseContext("c.toml", c.marshal())
		if err != nil || back.Address != c.Address || !maps.Equal(back.Nodes, c.Nodes) {
			t.Errorf("%+v, %v", back, err)
		}
	}
	for text, want := range map[string]string{
		head + `address = "mq"`:        "c.toml:8: the cluster's address must have the form host:port",
		head + `address = ""`:          "c.toml:8: the cluster's address must have the form host:port",
		goodContext + `"" = "mq:7420"`: "c.toml:11: ",
	} {
		if _, err := parseContext("c.toml", []byte(text)); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
}
