package filter

import (
	"strings"
	"testing"
)

func TestRequires(t *testing.T) {
	for text, want := range map[string]string{
		``:                        "",
		`a in Service.Tags`:       "a",
		`Service.Tags contains a`: "a",
		`a in Service.Tags and (Service.Port == 80 and b in Service.Tags)`: "a b",
		`a in Service.Tags and (b in Service.Tags or c in Service.Tags)`:   "a",
		`not a in Service.Tags`: "",
		`a not in Service.Tags`: "",
		`a in Service.Meta`:     "",
		`Service.Tags is empty`: "",
	} {
		e, err := Parse(text)
		if got := strings.Join(e.Requires("Service", "Tags"), " "); err != nil || got != want {
			t.Errorf("%s: got %q, %v; want %q", text, got, err, want)
		}
	}
}
