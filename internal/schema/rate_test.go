package schema

import "testing"

func TestRates(t *testing.T) {
	for text, want := range map[string]string{
		"50/s": "50/s", "0.5/s": "30/m", "120/m": "2/s", "5/h": "5/h", "1.1/m": "66/h", "0.0003/s": "1/h",
		"": "", "50": "", "-1/s": "", "0/s": "", "0.5/h": "", "1e3/s": "", "NaN/s": "", "5/d": "", "1/s\n": "",
		"9999999999999/s": "",
	} {
		perHour, err := ParseRate(text)
		if (err != nil) != (want == "") || err == nil && formatRate(perHour) != want {
			t.Errorf("%q gives %d per hour and %v, want %q", text, perHour, err, want)
		}
	}
}
