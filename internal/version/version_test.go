package version

import "testing"

func TestUntagged(t *testing.T) {
	for version, want := range map[string]string{
		"v0.0.0-20261224164604-670a420c0ffe":      "670a420c0ffe",
		"v0.1.1-0.20261224164604-670a420c0ffe":    "670a420c0ffe",
		"v0.2.0-rc.0.20261224164604-670a420c0ffe": "670a420c0ffe",
		"v0.1.0": "", "(devel)": "", "": "",
	} {
		got := ""
		if match := untagged.FindStringSubmatch(version); match != nil {
			got = match[2]
		}
		if got != want {
			t.Errorf("%q is of commit %q, want %q", version, got, want)
		}
	}
}
