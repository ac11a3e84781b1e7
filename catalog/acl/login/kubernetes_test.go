package login

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestKubernetes(t *testing.T) {
	method, err := Read(TypeKubernetes, []byte(`{"Host": "k8s.example/", "CACert": "", "ServiceAccountJWT": "reviewer\n"}`))
	if err != nil {
		t.Fatal(err)
	}
	const accepted = `{"status": {"authenticated": true, "user": {"username": %q, "uid": "u1"}}}`
	for _, c := range []struct{ answer, want string }{
		{fmt.Sprintf(accepted, "system:serviceaccount:shop:web"), "map[name:web namespace:shop uid:u1] <nil>"},
		{fmt.Sprintf(accepted, "admin"), `the token belongs to "admin", which is not a service account`},
		{fmt.Sprintf(accepted, "system:serviceaccount:shop"), "which is not a service account"},
		{`{"status": {"error": "token has expired"}}`, "the Kubernetes API rejected the token: token has expired"},
		{`{}`, "the Kubernetes API rejected the token"},
		{`<html>`, "cannot parse the Kubernetes token review"},
	} {
		ask := func(_ context.Context, q Question, age time.Duration) ([]byte, error) {
			var asked review
			if err := json.Unmarshal([]byte(q.Body), &asked); err != nil || asked.Spec.Token != "pod" || asked.Kind != "TokenReview" || age != 0 ||
				q.Token != "reviewer" || q.URL != "https://k8s.example/apis/authentication.k8s.io/v1/tokenreviews" {
				t.Errorf("asked %+v", q)
			}
			return []byte(c.answer), nil
		}
		who, err := method.Verify(t.Context(), ask, "pod", now)
		if who == nil {
			who = &Identity{}
		}
		if got := fmt.Sprint(who.Account, " ", err); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", c.answer, got, c.want)
		}
	}
	for _, c := range []struct{ config, want string }{
		{`{"Host": "https://k8s.example"}`, "ServiceAccountJWT is missing"},
		{`{"Host": "http://k8s.example", "ServiceAccountJWT": "x"}`, `Host must use HTTPS`},
		{`{"Host": "https://k8s.example", "CACert": "x", "ServiceAccountJWT": "x"}`, "CACert contains no PEM-encoded certificate"},
		{`{"MapNamespaces": true}`, "MapNamespaces is not supported; the fields are Host, CACert, ServiceAccountJWT"},
	} {
		if _, err := Read(TypeKubernetes, []byte(c.config)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", c.config, err, c.want)
		}
	}
}
