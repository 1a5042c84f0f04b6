package backup

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"reflect"
	"strings"
	"testing"
	"time"
)

const testPassphrase = "correct horse battery"

func testKit() *Kit {
	return &Kit{
		Made: time.Date(2026, 1, 2, 3, 4, 5, 6e6, time.UTC), Cluster: [16]byte{1}, Signer: Signer{2},
		Head:        Head{Backup: 17, Ledger: 4},
		Destination: "s3://vault/mq?endpoint=https://s3.example.com&ca=/etc/ca.pem", StoreCA: []byte("store"),
		Members: []string{"n1=a.example.com:7420"},
		CA: map[string][]byte{
			"client.crt": {1}, "client.key": {2}, "peer-next.key": {3}, "issued/client-shop-0a0b0c0d.crt": {4},
			"issued/retired/operator-" + strings.Repeat("a", 64) + "-0a0b0c0d.crt": bytes.Repeat([]byte{5}, 70_000),
		},
	}
}

func cheapKit(t *testing.T, archive func(io.Writer) error) []byte {
	t.Helper()
	file, err := sealKit(archive, testPassphrase, 1)
	if err != nil {
		t.Fatal(err)
	}
	return file
}

func openKit(file []byte, passphrase string) (*Kit, error) {
	sealed, err := CheckKit(bytes.NewReader(file), int64(len(file)))
	if err != nil {
		return nil, err
	}
	return sealed.Open(passphrase)
}

func TestKitOpensWholeOrNotAtAll(t *testing.T) {
	file := cheapKit(t, testKit().archive)
	if got, err := openKit(file, testPassphrase); err != nil || !reflect.DeepEqual(got, testKit()) {
		t.Fatalf("%+v, %v", got, err)
	}
	if bytes.Contains(file, []byte("vault")) {
		t.Error("the file shows the destination")
	}
	if _, err := openKit(file, testPassphrase+"!"); !errors.Is(err, ErrKitPassphrase) {
		t.Errorf("another passphrase: %v", err)
	}
	header := bytes.Index(file, []byte("\n--- "))
	chunk := header + len("\n--- ") + 44 + 16 + 64<<10 + 16 // a cut here leaves only whole chunks of age
	for _, at := range []int{0, 30, 40, 70, header + 9, 300, chunk, len(file) - 1} {
		changed := bytes.Clone(file)
		changed[at] ^= 1
		for _, bad := range [][]byte{changed, file[:at], append(bytes.Clone(file), 0)} {
			_, err := openKit(bad, testPassphrase)
			if !errors.Is(err, ErrKitDamaged) && (at > header || !errors.Is(err, ErrNoKit) &&
				!errors.Is(err, ErrKitPassphrase)) {
				t.Errorf("byte %d, with %d of %d bytes: %v", at, len(bad), len(file), err)
			}
		}
	}
}

func TestKitTakesBoundedMemory(t *testing.T) {
	file := cheapKit(t, testKit().archive)
	for work, refused := range map[string]bool{"18": false, "19": true, "999999999": true, "9999999999999": true} {
		costly := bytes.Replace(file, []byte(" 1\n"), []byte(" "+work+"\n"), 1)
		if _, err := CheckKit(bytes.NewReader(costly), int64(len(costly))); (err != nil) != refused {
			t.Errorf("work factor %s: %v", work, err)
		}
	}
	if _, err := CheckKit(bytes.NewReader(file), MaxKitBytes+1); !errors.Is(err, ErrNoKit) {
		t.Errorf("a huge file: %v", err)
	}
}

func TestKitHasOnlyKnownFiles(t *testing.T) {
	index := `{"sealmq_kit": 1, "made": "2026-01-02T03:04:05Z", "cluster": "` + strings.Repeat("0a", 16) +
		`", "destination": "/off", "signer": "` + strings.Repeat("0b", 32) + `", "head": "1.0"}`
	open := func(index string, more ...tar.Header) error {
		_, err := openKit(cheapKit(t, func(to io.Writer) error {
			w := tar.NewWriter(to)
			w.WriteHeader(&tar.Header{Name: kitIndexFile, Size: int64(len(index))})
			io.WriteString(w, index)
			for _, h := range more {
				w.WriteHeader(&h)
				w.Write(make([]byte, h.Size))
			}
			return w.Close()
		}), testPassphrase)
		return err
	}
	good := tar.Header{Name: "ca/client.key"}
	if err := open(index, good, tar.Header{Name: "ca/org.key"}, tar.Header{Name: "ca/org.pem"},
		tar.Header{Name: "ca/signed/withdrawn/p.ann.0a.pem"},
		tar.Header{Name: "ca/signed/names/p.ann.pem"}, tar.Header{Name: "ca/signed/titles/0a.pem"}); err != nil {
		t.Fatal(err)
	}
	for _, h := range []tar.Header{
		good, {Name: "../x"}, {Name: "/ca/peer.key"}, {Name: "ca/../peer.key"}, {Name: "ca/issued/../client-a.crt"},
		{Name: "ca/issued/client-a/../../../x.crt"}, {Name: `ca/issued/client-..\..\x.crt`}, {Name: "ca/peer.key\n"},
		{Name: "nodes/n1/config.toml"}, {Name: kitIndexFile}, {Name: "ca/peer.key", Size: maxKitFileBytes + 1},
		{Name: "ca/peer.key", Typeflag: tar.TypeSymlink, Linkname: "../../x"},
		{Name: "ca/signed/names/../a.pem"}, {Name: "ca/signed/names/a/../../../x.pem"}, {Name: "ca/signed/a.pem"},
		{Name: "ca/issued/client-" + strings.Repeat("a", 300) + ".crt"},
	} {
		if err := open(index, good, h); !errors.Is(err, ErrKitDamaged) {
			t.Errorf("%q: %v", h.Name, err)
		}
	}
	if err := open(`{"members": 3, "sealmq_kit": 2}`, tar.Header{Name: "new"}); !errors.Is(err, ErrKitVersion) {
		t.Errorf("a newer version: %v", err)
	}
	for _, bad := range []string{
		"", "{}", strings.Repeat("[", 100_000),
		strings.Replace(index, "0a", "", 1), strings.Replace(index, "1.0", "", 1),
	} {
		if err := open(bad); !errors.Is(err, ErrKitDamaged) {
			t.Errorf("%.40q: %v", bad, err)
		}
	}
	other := cheapKit(t, func(w io.Writer) error { _, err := io.WriteString(w, "AGE-SECRET-KEY-1"); return err })
	if _, err := openKit(other, testPassphrase); !errors.Is(err, ErrNoKit) {
		t.Errorf("another file under the same passphrase: %v", err)
	}
}
