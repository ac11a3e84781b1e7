package catalogcmd

import (
	"strings"
	"testing"
)

func TestWhyNodeCheckOfAnotherAgent(t *testing.T) {
	for other, want := range map[string]string{"serfHealth": "the agent on n1 runs this check", "external": "no agent runs this check"} {
		checks := strings.Replace(failing(`,"Scope":"node"`), "other", other, 1)
		if text := whyText(t, whyJSON([]string{whyInstanceJSON(t, checks)}, nil, ""), 0); !strings.Contains(text, want) {
			t.Errorf("beside the check %s, want %q in:\n%s", other, want, text)
		}
	}
}
