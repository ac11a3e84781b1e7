package cli

import "testing"

func TestOriginText(t *testing.T) {
	for want, o := range map[string]Origin{
		"by agent n1":                             {Endpoint: "anti-entropy"},
		"by agent n1 (leader)":                    {Endpoint: "leader"},
		"by agent n1, following its container":    {Endpoint: "docker_services"},
		"by 192.0.2.1 via agent n1 (PUT /v1/txn)": {Address: "192.0.2.1", Endpoint: "PUT /v1/txn"},
	} {
		o.Node = "n1"
		if got := o.String(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
