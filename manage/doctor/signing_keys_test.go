package doctor

import (
	"strings"
	"testing"
)

func TestAuditSaysWhereTheSigningKeysAre(t *testing.T) {
	file, external := SigningKey{Owner: "org"}, SigningKey{Owner: "peer", IsNext: true, External: "prod-2-peer"}
	signed := &Names{Key: [32]byte{1}}
	for _, test := range []struct {
		Security
		want, evidence string
	}{
		{Security{}, "", ""},
		{Security{SoughtKeys: true}, "not_checked", "only the CA machine"},
		{Security{SigningKeys: []SigningKey{{Owner: "client"}, file}}, "signing_keys_in_files", "CA, organisation"},
		{Security{SigningKeys: []SigningKey{external}}, "signing_keys_external", "next peer CA (prod-2-peer)"},
		{Security{SigningKeys: []SigningKey{external, file}}, "signing_keys_in_files signing_keys_external", ": org"},
		{Security{SigningKeys: []SigningKey{external}, Names: signed}, "signing_keys_external not_checked", "peer"},
	} {
		d := new(diagnosis)
		d.checkSigningKeys(&test.Security)
		if ids(d.findings) != test.want || test.want != "" && !strings.Contains(d.findings[0].Evidence, test.evidence) {
			t.Errorf("%+v: found %+v, not %q", test.SigningKeys, d.findings, test.want)
		}
	}
}
