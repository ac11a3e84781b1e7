package issuers

import (
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/certs/certstest"
	"github.com/muster-sd/muster/catalog/acl/login"
)

func TestAsk(t *testing.T) {
	asked := 0
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked++
		switch r.URL.Path {
		case "/moved":
			http.Redirect(w, r, "/keys", http.StatusFound)
		case "/large":
			fmt.Fprint(w, strings.Repeat("x", maxAnswer+1))
		default:
			body, _ := io.ReadAll(r.Body)
			fmt.Fprintf(w, "%s %s %s %s", r.Method, r.URL.Path, r.Header.Get("Authorization"), body)
		}
	}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	authority := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	stranger, err := os.ReadFile(certstest.NewAuthority(t, "other").Cert)
	if err != nil {
		t.Fatal(err)
	}
	now := time.Unix(0, 0)
	c := New()
	c.now = func() time.Time { return now }
	for _, s := range []struct {
		name   string
		q      login.Question
		age    time.Duration
		passes time.Duration // time that passes before the request
		asked  int           // how many requests arrive
		want   string        // contained in the answer or the error
	}{
		{"a question", login.Question{URL: "/keys"}, time.Minute, 0, 1, "GET /keys"},
		{"the same soon after", login.Question{URL: "/keys"}, time.Minute, 59 * time.Second, 0, "GET /keys"},
		{"the same for who wants it new", login.Question{URL: "/keys"}, time.Second, 0, 1, "GET /keys"},
		{"the same later", login.Question{URL: "/keys"}, time.Minute, time.Minute, 1, "GET /keys"},
		{"a review", login.Question{URL: "/review", Token: "t", Body: "b"}, 0, 0, 1, "POST /review Bearer t b"},
		{"the same again", login.Question{URL: "/review", Token: "t", Body: "b"}, 0, 0, 1, "POST /review"},
		{"a redirect", login.Question{URL: "/moved"}, 0, 0, 1, "returned 302 Found"},
		{"much", login.Question{URL: "/large"}, 0, 0, 1, "exceeds the limit of 1048576 bytes"},
		{"a stranger", login.Question{URL: "/keys", Authority: string(stranger)}, 0, 0, 0, "certificate signed by unknown authority"},
	} {
		now = now.Add(s.passes)
		s.q.URL = server.URL + s.q.URL
		if s.q.Authority == "" {
			s.q.Authority = authority
		}
		before := asked
		body, err := c.Ask(t.Context(), s.q, s.age)
		if got := fmt.Sprintf("%s %v", body, err); !strings.Contains(got, s.want) || asked-before != s.asked {
			t.Errorf("%s: got %.200s after %d requests, want %s after %d", s.name, got, asked-before, s.want, s.asked)
		}
	}
}
