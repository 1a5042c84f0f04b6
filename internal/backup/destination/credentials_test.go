package destination

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/backup/destination/s3test"
)

// unless picks the requests whose signature does not name something.
func unless(named string) func(*http.Request) bool {
	return func(r *http.Request) bool { return !strings.Contains(r.Header.Get("Authorization"), named) }
}

func takesOnly(s *s3test.Store, key string) {
	s.SetFault(refusing(400, "ExpiredToken", unless("="+key+"/")))
}

func noKeysInEnvironment(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "")
}

func writeProfile(t *testing.T, profile, key string) {
	text := fmt.Sprintf("\ufeff[%s]\r\naws_access_key_id = %s\r\naws_secret_access_key=s\r\n", profile, key)
	check(t, os.WriteFile(os.Getenv("AWS_SHARED_CREDENTIALS_FILE"), []byte(text), 0o600))
}

func TestCredentialsAreReplacedOnTheWay(t *testing.T) {
	simulated(t, func(t *testing.T, s *s3test.Store, b *bucket) {
		noKeysInEnvironment(t)
		for _, key := range []string{"first", "second"} { // a changed file is read without a hint from the store
			writeProfile(t, "default", key)
			s.SetFault(refusing(403, "AccessDenied", unless(key)))
			roundTrip(t, b, "a", 10)
		}
		takesOnly(s, "third")
		time.AfterFunc(3*time.Minute, func() { writeProfile(t, "default", "third") })
		roundTrip(t, b, "b", 10)
		takesOnly(s, "fourth")
		says(t, b.Put(t.Context(), "c", nil, never), `the profile "default" are wrong or have expired`)
	})
}

func TestProfiles(t *testing.T) {
	s, address := fake(t)
	writeProfile(t, "prune", "pruner")
	takesOnly(s, "pruner")
	notes(t, address+"&profile=prune", `the profile "prune"`)
	says(t, failure(Probe(t.Context(), address+"&profile=other", "a")), "missing or malformed")
	noKeysInEnvironment(t)
	t.Setenv("AWS_PROFILE", "prune")
	notes(t, address)
	writeProfile(t, "prune", "\nhunter2")
	_, err := Probe(t.Context(), address, "a")
	if is(t, err, errCredentials); strings.Contains(err.Error(), "hunter2") {
		t.Errorf("%v repeats a secret", err)
	}
}

func TestRoles(t *testing.T) {
	s, address := fake(t)
	noKeysInEnvironment(t)
	var asked atomic.Int64
	roles := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked.Add(1)
		switch name := r.URL.Path[strings.LastIndex(r.URL.Path, "/")+1:]; {
		case r.FormValue("WebIdentityToken") == "token":
			fmt.Fprint(w, `<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/">`+
				`<AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>web</AccessKeyId><SecretAccessKey>s`+
				`</SecretAccessKey></Credentials></AssumeRoleWithWebIdentityResult>`+
				`</AssumeRoleWithWebIdentityResponse>`)
		case name == "" || name == "token":
			fmt.Fprint(w, "instance")
		default:
			fmt.Fprintf(w, `{"Code":"Success","AccessKeyId":%q,"SecretAccessKey":"s","Expiration":%q}`, name,
				time.Now().AddDate(0, 0, 1).Format(time.RFC3339))
		}
	}))
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", roles)
	t.Setenv("AWS_ENDPOINT_URL_STS", roles)
	if says(t, failure(Probe(t.Context(), address, "a")), "AWS_ACCESS_KEY_ID"); asked.Load() != 0 {
		t.Error("the instance was asked for its role, though the address does not say so")
	}
	takesOnly(s, "instance")
	notes(t, address+"&credentials=instance", "instance's role")

	t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", roles+"/container")
	takesOnly(s, "container")
	asked.Store(0)
	if notes(t, address, "container's role"); asked.Load() != 1 {
		t.Errorf("asked %d times for credentials that last a day", asked.Load())
	}

	token := filepath.Join(t.TempDir(), "token")
	check(t, os.WriteFile(token, []byte("token"), 0o600))
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", token)
	takesOnly(s, "web")
	notes(t, address, "web identity")
}

func TestFormsOfAProfile(t *testing.T) {
	s, address := fake(t)
	noKeysInEnvironment(t)
	takesOnly(s, "key")
	config, keys := sharedPaths()
	for _, files := range [][2]string{
		{"", "[default]\nAWS_ACCESS_KEY_ID=key\nAws_Secret_Access_Key=s"},
		{"", "[default]\naws_access_key_id = \"key\" # old\naws_secret_access_key = 's'"},
		{"[default]\naws_access_key_id=key\naws_secret_access_key=s", "[default]\naws_access_key_id=half"},
		{"[profile default]\naws_access_key_id=old\naws_secret_access_key=s\ns3 =\n  use_dualstack_endpoint = true",
			"[default]\naws_access_key_id=key\naws_secret_access_key=s"},
	} {
		check(t, os.WriteFile(config, []byte(files[0]), 0o600))
		check(t, os.WriteFile(keys, []byte(files[1]), 0o600))
		notes(t, address)
	}
}
