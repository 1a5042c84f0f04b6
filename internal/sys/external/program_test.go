package external

import "testing"

func TestComplaintKeepsErrorNamesAndHidesSecrets(t *testing.T) {
	for stderr, want := range map[string]string{
		"rv = CKR_KEY_FUNCTION_NOT_PERMITTED (0x68)":       "rv = CKR_KEY_FUNCTION_NOT_PERMITTED (0x68)",
		"trying\nfailed (KMSInvalidStateException): off\n": "failed (KMSInvalidStateException): off",
		"denied for correctHorseBatteryStaple":             "denied for ...",
		"denied for SOME_PASSWORD_IN_CAPITAL_LETTERS":      "denied for ...",
		"CKR_PIN_INCORRECT=correctHorse":                   "...",
		"c2VjcmV0/KMSInvalidStateException":                "...",
	} {
		if got := findComplaint([]byte(stderr)); got != want {
			t.Errorf("%q gives %q", stderr, got)
		}
	}
}
