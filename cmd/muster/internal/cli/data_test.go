package cli

import (
	"strings"
	"testing"
)

func TestDataLimit(t *testing.T) {
	if _, err := ReadLimited(strings.NewReader("12345"), 5); err != nil {
		t.Errorf("as much as the limit: %v", err)
	}
	_, err := ReadLimited(strings.NewReader("123456"), 5)
	if err == nil || !strings.Contains(err.Error(), "the limit of 5 bytes") {
		t.Errorf("more than the limit: %v, want an error that names it", err)
	}
}
