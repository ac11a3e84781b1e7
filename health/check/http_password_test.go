package check

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/muster-sd/muster/health"
)

// failedOutput runs a check on a network where no name resolves, and returns its output.
func failedOutput(t *testing.T, d Definition) string {
	t.Helper()
	o := Options{Network: dialFunc(func(_ context.Context, _, address string) (net.Conn, error) {
		host, _, _ := net.SplitHostPort(address)
		return nil, &net.DNSError{Name: host, Err: "no such host"}
	})}
	c, err := o.checker(&d, DefaultOutputMaxSize, nil)
	if err != nil {
		t.Fatal(err)
	}
	status, output := run(t, c, plenty)
	if status != health.Critical {
		t.Errorf("%+v is %s", d, status)
	}
	return output
}

// No part of a URL's password may appear in a check's output. The test's passwords consist of Q, 7
// and special characters, so that any leak is recognizable.
func TestURLPasswordIsNeverShown(t *testing.T) {
	const encode = "percent-encode"
	for target, want := range map[string]string{
		"http://user:QQ@host/":      `"http://user:***@host/": lookup host`,
		"http://user:Q Q@host":      encode,
		"http://user:Q%QQ@host":     encode,
		"http://user:Q/Q#Q@host":    encode,
		"http://user:Q?Q@host":      encode,
		"http://user:Q\nQ@host":     encode,
		"http://user:Q://Q@host":    encode,
		"http://user:777777/Q@host": encode,
		"http://user:Q@Q Q@host":    encode,
		"http://user:77/Q@host":     `"http://user:xxxxx@host": lookup xxxxx: no such host`,
		"http://user:#Q@host":       `"http://user:xxxxx@host"`,
		"http://user:Q@Q/Q@host":    `"http://user:xxxxx@host": lookup xxxxx`,
		"http://user:QQ@host:x":     `invalid port ":x"`,
		"http://user:QQ@host/%zz":   "invalid URL escape",
		"http://user:QQ@/path":      "has no host",
		"http://:Q/Q@host":          encode,
		"user:QQ@host/health":       "must begin with http://",
		"//user:Q Q@host":           "must begin with http://",
		"http:/user:QQ@host":        "must begin with http://",
		" http://user:QQ@host":      "must begin with http://",
		"ftp://user:Q Q@host":       "must begin with http://",
		// These URLs have no password, although they contain an @.
		"http://10.0.0.1:80/?to=a@b":  `"http://10.0.0.1:80/?to=a@b"`,
		"http://localhost:80/?to=a@b": `"http://localhost:80/?to=a@b"`,
		"http://web.test:80/?to=a@b":  `"http://web.test:80/?to=a@b": lookup web.test`,
		"http://host/@me":             `"http://host/@me": lookup host`,
		"host/health":                 "unsupported protocol scheme",
	} {
		d := Definition{HTTP: target}
		_, fault := d.TargetFault()
		if output := failedOutput(t, d); strings.ContainsAny(output+fault, "Q7") || !strings.Contains(output, want) {
			t.Errorf("%q: got the output %q and the fault %q, want %q and no password", target, output, fault, want)
		}
	}
}

func TestAddressPasswordIsNeverShown(t *testing.T) {
	for _, target := range []string{"postgres://user:QQ@db:5432", "user:QQ@db", "user:Q/Q@db:5432"} {
		for _, d := range []Definition{{TCP: target}, {UDP: target}, {GRPC: target}, {H2PING: target}} {
			_, fault := d.TargetFault()
			if output := failedOutput(t, d); strings.Contains(output+fault, "Q") || !strings.Contains(output, "user:xxxxx@db") {
				t.Errorf("%s check of %q: got the output %q and the fault %q", d.Kind(), target, output, fault)
			}
		}
	}
	if output := failedOutput(t, Definition{TCP: "db"}); !strings.Contains(output, "no such host") {
		t.Errorf("an address without a password has lost its dial error: %q", output)
	}
}

func FuzzURLPassword(f *testing.F) {
	f.Add("p/w#x")
	f.Add("%zz @")
	f.Fuzz(func(t *testing.T, password string) {
		d := Definition{HTTP: "http://user:" + password + "@host"}
		if shown, _ := hidePassword(d.HTTP); shown != "http://user:xxxxx@host" {
			t.Errorf("%q is shown as %q", d.HTTP, shown)
		}
		if _, fault := d.TargetFault(); fault != "" && fault != urlFault("http://user: @host") {
			t.Errorf("the fault of %q depends on the password: %s", d.HTTP, fault)
		}
		hidePassword(password)
	})
}

func TestURLCredentialsAreNeverShown(t *testing.T) {
	for target, want := range map[string]string{
		"http://host/?full=1&api_key=QQ":    `"http://host/?full=1&api_key=xxxxx"`,
		"http://host/?Token=Q&token=QQ&a=b": `"http://host/?Token=xxxxx&token=xxxxx&a=b"`,
		`http://host/?sig=Q"Q`:              `"http://host/?sig=xxxxx"`,
		"http://host/?t%6fken=Q":            `"http://host/?t%6fken=xxxxx"`,
		"http://host/?keys=all&token=":      `"http://host/?keys=all&token="`,
		"http://QQ@host/":                   `"http://xxxxx@host/"`,
		"http://QQ:@host/":                  `"http://xxxxx@host/"`,
		"http://user:Q@host/?secret=Q":      `"http://user:***@host/?secret=xxxxx"`,
		"http://host:x/?token=QQ":           `invalid port ":x"`,
		"http://QQ@host:x/":                 `invalid port ":x"`,
		"host/?token=QQ":                    "",
	} {
		d := Definition{HTTP: target, Interval: MinInterval}
		_, fault := d.TargetFault()
		if output := failedOutput(t, d); strings.Contains(output+fault, "Q") || !strings.Contains(output, want) {
			t.Errorf("%s has the output %s and the fault %q, want %s", target, output, fault, want)
		}
	}
}

func TestURLCredentialsAreHiddenInResponses(t *testing.T) {
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, _, _ := r.BasicAuth(); user != "QQ" || r.FormValue("token") != "Q7" {
			t.Errorf("the target got %s from %q", r.URL, user)
		}
		if r.URL.Path == "/moved" {
			http.Redirect(w, r, "ftp://host/?signature=QQ", http.StatusFound)
		}
		fmt.Fprint(w, "no page at ", r.URL)
	}))
	defer site.Close()
	for path, want := range map[string]string{"/": "200 OK Output: no page at /?token=xxxxx&full=1", "/moved": "signature=xxxxx"} {
		d := Definition{HTTP: "http://QQ@" + site.Listener.Addr().String() + path + "?token=Q7&full=1"}
		if _, output := run(t, newHTTPChecker(&d, nil, DefaultOutputMaxSize), plenty); strings.Contains(output, "Q") || !strings.Contains(output, want) {
			t.Errorf("%s has the output %s, want %s", path, output, want)
		}
	}
}
