//go:build unix

package clouds

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/muster-sd/muster/internal/autojoin"
	"github.com/muster-sd/muster/internal/incident"
	"github.com/muster-sd/muster/internal/testenv/exectest"
)

// fakeCloud responds in memory to all requests of a lookup, so no test can reach a real cloud or
// metadata service. All its secrets contain "hush".
type fakeCloud struct {
	// pages are the bodies of the successive responses of the API. A body may begin with an HTTP
	// status and a space.
	pages []string
	// without is part of the paths that the metadata service does not have. The values "key" and
	// "token service" make Google's token service fail instead.
	without  string
	requests []*http.Request // to the API, with parsed forms
}

func (c *fakeCloud) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	switch r.URL.Host {
	case "169.254.169.254":
		c.serveMetadata(w, r)
	case "oauth2.googleapis.com":
		if status := map[string]int{"key": 400, "token service": 503}[c.without]; status != 0 {
			w.WriteHeader(status)
		}
		io.WriteString(w, `{"access_token": "hush-of-file", "expires_in": 3000}`)
	default:
		r.ParseForm()
		body := c.pages[min(len(c.requests), len(c.pages)-1)]
		c.requests = append(c.requests, r)
		if body == "hang" {
			<-r.Context().Done()
			return nil, r.Context().Err()
		}
		var status int
		if _, err := fmt.Sscanf(body, "%d ", &status); err == nil {
			w.WriteHeader(status)
			body = body[4:]
		}
		io.WriteString(w, body)
	}
	return w.Result(), nil
}

func (c *fakeCloud) serveMetadata(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("X-Aws-Ec2-Metadata-Token-Ttl-Seconds", "300")
	body, ok := map[string]string{
		"/latest/api/token":                           "session",
		"/latest/dynamic/instance-identity/document":  `{"region": "eu-north-1"}`,
		"/latest/meta-data/iam/security-credentials/": "role",
		"/latest/meta-data/iam/security-credentials/role": `{"Code": "Success", "AccessKeyId": "hush-role", "SecretAccessKey": "hush",
			"Token": "hush-token", "Expiration": "2099-01-01T00:00:00Z"}`,
		"/computeMetadata/v1/project/project-id":                      "shop",
		"/computeMetadata/v1/instance/service-accounts/default/token": `{"access_token": "hush-of-instance", "token_type": "Bearer"}`,
	}[r.URL.Path]
	if !ok || (c.without != "" && strings.Contains(r.URL.Path, c.without)) {
		http.Error(w, "hush", http.StatusNotFound)
		return
	}
	io.WriteString(w, body)
}

// isolateClouds hides the host's own credentials, settings and program "discover".
func isolateClouds(t *testing.T) {
	for _, setting := range os.Environ() {
		name, _, _ := strings.Cut(setting, "=")
		if slices.ContainsFunc([]string{"AWS_", "GOOGLE_", "GCE_", "CLOUDSDK_"}, func(prefix string) bool { return strings.HasPrefix(name, prefix) }) {
			t.Setenv(name, "")
			os.Unsetenv(name)
		}
	}
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("PATH", home)
	t.Setenv("AWS_CONFIG_FILE", filepath.Join(home, "config"))
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", filepath.Join(home, "credentials"))
}

// standIn makes a script the only program on PATH, so that no test reaches a real provider.
func standIn(t *testing.T, name, script string) {
	t.Helper()
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	t.Setenv("SHELL", "/bin/sh")
	exectest.WriteFile(t, filepath.Join(dir, name), "#!/bin/sh\n"+script, 0o700)
}

func (c *fakeCloud) lookUp(t *testing.T, entry string) (string, error) {
	t.Helper()
	found, err := autojoin.LookUp(t.Context(), API{&http.Client{Transport: c}}, entry)
	if strings.Contains(fmt.Sprint(err), "hush") {
		t.Errorf("the error reveals a secret: %v", err)
	}
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(found))), " "), err
}

// cloudCase is a lookup and its result. want holds the addresses, or part of the error.
type cloudCase struct {
	keys    string
	pages   []string
	without string
	want    string
	kind    incident.Kind
}

func runCloudCases(t *testing.T, entry string, cases map[string]cloudCase) {
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			isolateClouds(t)
			got, err := (&fakeCloud{pages: c.pages, without: c.without}).lookUp(t, entry+" "+c.keys)
			if (err == nil && got != c.want) || (err != nil && !strings.Contains(err.Error(), c.want)) || incident.Of(err) != c.kind {
				t.Errorf("got %q, %v of the kind %q; want %q of the kind %q", got, err, incident.Of(err), c.want, c.kind)
			}
		})
	}
}

const (
	ec2Entry = `provider=aws tag_key=role tag_value="registry server"`
	gceEntry = `provider=gce tag_value=registry`
)

// ec2List returns a page in the format that the deserializers of AWS's client for EC2 read.
func ec2List(next string, instances ...string) string {
	text := `<DescribeInstancesResponse xmlns="http://ec2.amazonaws.com/doc/2016-11-15/"><reservationSet>`
	for _, in := range instances {
		text += "<item><instancesSet><item>" + in + "</item></instancesSet></item>"
	}
	return text + "</reservationSet><nextToken>" + next + "</nextToken></DescribeInstancesResponse>"
}

func ec2Failure(status int, code string) []string {
	return []string{fmt.Sprintf("%d <Response><Errors><Error><Code>%s</Code><Message>hush</Message></Error></Errors></Response>", status, code)}
}

const (
	ec2Running = "<instanceState><code>16</code><name>running</name></instanceState>"
	ec2Private = ec2Running + "<privateIpAddress>10.0.0.1</privateIpAddress>"
	ec2Stopped = "<instanceState><name>stopped</name></instanceState><privateIpAddress>10.0.0.3</privateIpAddress>"
	ec2Public  = ec2Running + `<privateIpAddress>10.0.0.2</privateIpAddress><ipAddress>192.0.2.2</ipAddress>
		<networkInterfaceSet><item><privateIpAddress>10.9.9.9</privateIpAddress><ipv6AddressesSet>
		<item><ipv6Address>2001:db8::2</ipv6Address></item><item><ipv6Address>2001:db8::3</ipv6Address></item>
		</ipv6AddressesSet></item></networkInterfaceSet>`
)

func TestEC2(t *testing.T) {
	paged := []string{ec2List("a", ec2Private, ec2Stopped), ec2List("b"), ec2List("", ec2Public)}
	runCloudCases(t, ec2Entry, map[string]cloudCase{
		"pages":             {pages: paged, want: "10.0.0.1 10.0.0.2"},
		"public IPv4":       {keys: "addr_type=public_v4", pages: paged, want: "192.0.2.2"},
		"IPv6":              {keys: "addr_type=public_v6", pages: paged, want: "2001:db8::2 2001:db8::3"},
		"no instance":       {pages: []string{ec2List("")}, want: "no running instance has the tag", kind: incident.NoInstance},
		"only stopped":      {pages: []string{ec2List("", ec2Stopped)}, want: "no running instance has the tag", kind: incident.NoInstance},
		"no such address":   {keys: "addr_type=public_v6", pages: []string{ec2List("", ec2Private)}, want: "none has an address", kind: incident.NoInstance},
		"endless pages":     {pages: []string{ec2List("a")}, want: "the same page twice"},
		"no permission":     {pages: ec2Failure(403, "UnauthorizedOperation"), want: "ec2:DescribeInstances", kind: incident.CloudDenied},
		"expired":           {pages: ec2Failure(400, "RequestExpired"), want: "have expired", kind: incident.CloudCredentials},
		"wrong key":         {keys: "access_key_id=hush secret_access_key=hush", pages: ec2Failure(401, "AuthFailure"), want: "rejects the credentials", kind: incident.CloudCredentials},
		"throttled":         {pages: ec2Failure(503, "RequestLimitExceeded"), want: "throttling"},
		"throttled midway":  {pages: append(paged[:1:1], ec2Failure(503, "RequestLimitExceeded")...), want: "throttling"},
		"odd code":          {pages: ec2Failure(500, "hush hush"), want: "(status 500)"},
		"a proxy's page":    {pages: []string{"<html>hush</html>"}, want: "not a list of EC2 instances"},
		"too large":         {pages: []string{strings.Repeat("x", maxResponse+1)}, want: "exceeds the limit of 33554432 bytes"},
		"no role":           {without: "security-credentials", want: "found no AWS credentials", kind: incident.CloudCredentials},
		"no region":         {without: "instance-identity", want: "set the key region"},
		"invalid endpoint":  {keys: "endpoint=http://hush:hush@[", want: "not a valid URL"},
		"invalid addr_type": {keys: "addr_type=public", want: `but is "public"`},
	})
}

func TestEC2Requests(t *testing.T) {
	isolateClouds(t)
	for keys, want := range map[string][2]string{
		"": {"Credential=hush-role/", "hush-token"},
		"access_key_id=hush-id secret_access_key=hush session_token=hush-session": {"Credential=hush-id/", "hush-session"},
	} {
		c := &fakeCloud{pages: []string{ec2List("next page"), ec2List("", ec2Private)}}
		if _, err := c.lookUp(t, ec2Entry+" "+keys); err != nil {
			t.Fatal(err)
		}
		r := c.requests[1]
		const form = "Action=DescribeInstances&Filter.1.Name=tag%3Arole&Filter.1.Value.1=registry+server&Filter.2.Name=instance-state-name&" +
			"Filter.2.Value.1=running&MaxResults=1000&NextToken=next+page&Version=2016-11-15"
		signature := r.Header.Get("Authorization")
		if r.PostForm.Encode() != form || !strings.Contains(signature, want[0]) || !strings.Contains(signature, "/eu-north-1/ec2/aws4_request") ||
			r.Header.Get("X-Amz-Security-Token") != want[1] {
			t.Errorf("%s: got the form %s, and the headers %v", keys, r.PostForm.Encode(), r.Header)
		}
	}
}

// The hosts are those of the table of endpoints in AWS's client for EC2.
func TestEC2Endpoints(t *testing.T) {
	for _, c := range []struct{ keys, variables, want string }{
		{"", "", "https://ec2.eu-north-1.amazonaws.com"},
		{"", "AWS_REGION=us-east-1", "https://ec2.eu-north-1.amazonaws.com"},
		{"access_key_id=a secret_access_key=b", "AWS_REGION=us-east-1 AWS_EC2_METADATA_DISABLED=true", "https://ec2.us-east-1.amazonaws.com"},
		{"region=cn-north-1", "AWS_REGION=us-east-1", "https://ec2.cn-north-1.amazonaws.com.cn"},
		{"region=us-gov-west-1", "", "https://ec2.us-gov-west-1.amazonaws.com"},
		{"region=eusc-de-east-1", "", "https://ec2.eusc-de-east-1.amazonaws.eu"},
		{"region=us-iso-east-1", "", "https://ec2.us-iso-east-1.c2s.ic.gov"},
		{"region=us-isob-east-1", "", "https://ec2.us-isob-east-1.sc2s.sgov.gov"},
		{"region=eu-isoe-west-1", "", "https://ec2.eu-isoe-west-1.cloud.adc-e.uk"},
		{"region=us-isof-east-1", "", "https://ec2.us-isof-east-1.csp.hci.ic.gov"},
		{"region=us-east-2", "AWS_USE_FIPS_ENDPOINT=true", "https://ec2-fips.us-east-2.amazonaws.com"},
		{"region=us-gov-west-1", "AWS_USE_FIPS_ENDPOINT=true", "https://ec2.us-gov-west-1.amazonaws.com"},
		{"region=us-east-2", "AWS_USE_DUALSTACK_ENDPOINT=true", "https://ec2.us-east-2.api.aws"},
		{"", "AWS_ENDPOINT_URL=http://all.test", "http://all.test"},
		{"", "AWS_ENDPOINT_URL=http://all.test AWS_ENDPOINT_URL_EC2=http://ec2.test", "http://ec2.test"},
		{"", "AWS_ENDPOINT_URL_EC2=http://ec2.test AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=true", "https://ec2.eu-north-1.amazonaws.com"},
		{"endpoint=own.test", "AWS_ENDPOINT_URL_EC2=http://ec2.test", "https://own.test"},
	} {
		t.Run(c.want, func(t *testing.T) {
			isolateClouds(t)
			for variable := range strings.FieldsSeq(c.variables) {
				name, value, _ := strings.Cut(variable, "=")
				t.Setenv(name, value)
			}
			cloud := &fakeCloud{pages: []string{ec2List("", ec2Private)}}
			if _, err := cloud.lookUp(t, ec2Entry+" "+c.keys); err != nil {
				t.Fatal(err)
			}
			if got := strings.TrimSuffix(cloud.requests[0].URL.String(), "/"); got != c.want {
				t.Errorf("%+v: got %s", c, got)
			}
		})
	}
}

// AWS's library quotes the output of a program that has printed invalid credentials.
func TestAWSProfilesRevealNoSecret(t *testing.T) {
	isolateClouds(t)
	t.Setenv("PATH", "/usr/bin:/bin")
	if err := os.WriteFile(os.Getenv("AWS_CONFIG_FILE"), []byte("[profile broken]\ncredential_process = echo hush\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for profile, want := range map[string]string{"broken": "credential_process has failed", "absent": `the AWS profile "absent" does not exist`} {
		t.Setenv("AWS_PROFILE", profile)
		_, err := API{&http.Client{Transport: new(fakeCloud)}}.List(t.Context(), autojoin.Settings{"provider": "aws"})
		if text := fmt.Sprint(err); !strings.Contains(text, want) || strings.Contains(text, "hush") {
			t.Errorf("%s: got %v", profile, err)
		}
	}
}

// credentialService responds to every request with a status and a body, or not at all if the status
// is zero.
type credentialService struct {
	status int
	body   string
	calls  int
}

func (s *credentialService) RoundTrip(*http.Request) (*http.Response, error) {
	if s.calls++; s.status == 0 {
		return nil, errors.New("no route")
	}
	return &http.Response{StatusCode: s.status, Header: http.Header{}, Body: io.NopCloser(strings.NewReader(s.body))}, nil
}

// Only a refusal is blamed on the credentials. All requests must use the lookup's client, because
// the library's own client has no timeout.
func TestFailuresOfAWSCredentialServices(t *testing.T) {
	const role, container = "AWS_ROLE_ARN=arn:aws:iam::123456789012:role/registry", "AWS_CONTAINER_CREDENTIALS_FULL_URI=http://127.0.0.1:1/"
	failure := func(code string) string {
		return "<ErrorResponse><Error><Code>" + code + "</Code><Message>hush</Message></Error></ErrorResponse>"
	}
	for name, c := range map[string]struct {
		variable string
		service  credentialService
		want     string
		kind     incident.Kind
	}{
		"STS refuses":             {role, credentialService{status: 403, body: failure("AccessDenied")}, "has refused to issue credentials (AccessDenied)", incident.CloudCredentials},
		"STS is down":             {role, credentialService{status: 503, body: failure("ServiceUnavailable")}, "is unavailable (status 503)", ""},
		"STS is unreachable":      {role, credentialService{}, "STS is unreachable", ""},
		"endpoint is busy":        {container, credentialService{status: 429}, "is unavailable (status 429)", ""},
		"endpoint is unreachable": {container, credentialService{}, "the container's credentials endpoint", ""},
	} {
		t.Run(name, func(t *testing.T) {
			isolateClouds(t)
			variable, value, _ := strings.Cut(c.variable, "=")
			t.Setenv(variable, value)
			if c.variable == role {
				token := filepath.Join(t.TempDir(), "token")
				if err := os.WriteFile(token, []byte("hush"), 0o600); err != nil {
					t.Fatal(err)
				}
				t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", token)
			}
			synctest.Test(t, func(t *testing.T) { // the library pauses between its attempts
				_, err := autojoin.LookUp(t.Context(), API{&http.Client{Transport: &c.service}}, ec2Entry+" region=eu-north-1")
				if text := fmt.Sprint(err); !strings.Contains(text, c.want) || strings.Contains(text, "hush") || incident.Of(err) != c.kind || c.service.calls == 0 {
					t.Errorf("got %v of the kind %q after %d requests; want %q of the kind %q", err, incident.Of(err), c.service.calls, c.want, c.kind)
				}
			})
		})
	}
}

func TestOutageOfTheMetadataServiceIsNotBlamedOnCredentials(t *testing.T) {
	for _, entry := range []string{ec2Entry + " region=eu-north-1", gceEntry} {
		for status, want := range map[int]string{0: "metadata service is unreachable", 503: "is unavailable (status 503)"} {
			isolateClouds(t)
			synctest.Test(t, func(t *testing.T) { // the libraries pause between their attempts
				_, err := autojoin.LookUp(t.Context(), API{&http.Client{Transport: &credentialService{status: status}}}, entry)
				if !strings.Contains(fmt.Sprint(err), want) || incident.Of(err) != "" {
					t.Errorf("%s: got %v of the kind %q, want %q", entry, err, incident.Of(err), want)
				}
			})
		}
	}
}

// failingCloud counts the lookups, and fails each of them.
type failingCloud struct {
	err     error
	lookups int
}

func (c *failingCloud) List(context.Context, autojoin.Settings) ([]string, error) {
	c.lookups++
	return nil, c.err
}

func TestThrottledAgentAsksOncePerInterval(t *testing.T) {
	isolateClouds(t)
	_, ofEC2 := (&fakeCloud{pages: ec2Failure(503, "RequestLimitExceeded")}).lookUp(t, ec2Entry)
	_, ofGCE := (&fakeCloud{pages: gceFailure(403, "rateLimitExceeded")}).lookUp(t, gceEntry)
	for failure, throttled := range map[error]bool{ofEC2: true, ofGCE: true, errors.New("unreachable"): false} {
		for name, run := range map[string]func(context.Context, autojoin.Retry){
			"at the start": func(ctx context.Context, r autojoin.Retry) {
				r.Run(ctx, func(_ int, _ []string, err error) (bool, error) { return false, err })
			},
			"after a loss": func(ctx context.Context, r autojoin.Retry) {
				r.Repeat(ctx, slog.New(slog.DiscardHandler), func() bool { return true }, func(context.Context, []string) (int, error) { return 0, nil })
			},
		} {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute-1)
				defer cancel()
				cloud := &failingCloud{err: failure}
				run(ctx, autojoin.Retry{Entries: []string{ec2Entry}, Interval: 30 * time.Second, Failed: func(int, time.Duration, error) {},
					Clouds: cloud})
				if (cloud.lookups <= 10) != throttled || cloud.lookups < 5 {
					t.Errorf("%s, with %v: %d lookups in ten intervals", name, failure, cloud.lookups)
				}
			})
		}
	}
}

// gceList returns a page with the JSON names of Google's description of the API. Each instance is
// given as its zone, status, tag and address.
func gceList(next string, instances ...string) string {
	items := map[string]any{"zones/empty-a": map[string]any{"warning": map[string]string{"code": "NO_RESULTS_ON_PAGE"}}}
	for _, in := range instances {
		words := strings.Fields(in)
		interfaces := []map[string]string{}
		for _, address := range words[3:] {
			interfaces = append(interfaces, map[string]string{"networkIP": address})
		}
		items["zones/"+words[0]] = map[string]any{"instances": []any{
			map[string]any{"status": words[1], "tags": map[string]any{"items": []string{"other", words[2]}}, "networkInterfaces": interfaces},
		}}
	}
	text, _ := json.Marshal(map[string]any{"items": items, "nextPageToken": next})
	return string(text)
}

func gceFailure(status int, reason string) []string {
	return []string{fmt.Sprintf(`%d {"error": {"message": "hush", "errors": [{"reason": %q}]}}`, status, reason)}
}

func TestGCE(t *testing.T) {
	paged := []string{
		gceList("a", "us-a RUNNING registry 10.0.0.1 10.9.9.9", "us-b TERMINATED registry 10.0.0.3", "us-c RUNNING web 10.0.0.4"),
		`{"nextPageToken": "b"}`, gceList("", "eu-us-a RUNNING registry 10.0.0.2", "us-d RUNNING registry"),
	}
	runCloudCases(t, gceEntry, map[string]cloudCase{
		"pages":            {pages: paged, want: "10.0.0.1 10.0.0.2"},
		"zones":            {keys: "zone_pattern=us-.*", pages: paged, want: "10.0.0.1"},
		"no instance":      {pages: []string{"{}"}, want: "no running instance has the tag", kind: incident.NoInstance},
		"no address":       {keys: "zone_pattern=us-d", pages: paged, want: "none has an address", kind: incident.NoInstance},
		"a zone is down":   {pages: []string{`{"unreachables": ["zones/us-a"], "nextPageToken": "a"}`, "{}"}, want: "a zone of Compute Engine is unreachable"},
		"a zone's warning": {pages: []string{`{"items": {"zones/us-a": {"warning": {"code": "UNREACHABLE"}}}}`}, want: "a zone of Compute Engine is unreachable"},
		"another zone is":  {keys: "zone_pattern=eu-.*", pages: []string{`{"unreachables": ["zones/us-a"]}`}, want: "no running instance", kind: incident.NoInstance},
		"found elsewhere":  {pages: []string{`{"unreachables": ["zones/us-b"], "nextPageToken": "a"}`, gceList("", "us-a RUNNING registry 10.0.0.1")}, want: "10.0.0.1"},
		"endless pages":    {pages: []string{gceList("a")}, want: "the same page twice"},
		"no permission":    {pages: gceFailure(403, "forbidden"), want: `compute.instances.list in the project "shop"`, kind: incident.CloudDenied},
		"no scope":         {pages: gceFailure(403, "insufficientPermissions"), want: "access scope", kind: incident.CloudDenied},
		"disabled API":     {pages: gceFailure(403, "accessNotConfigured"), want: "not enabled", kind: incident.CloudDenied},
		"throttled":        {pages: gceFailure(403, "rateLimitExceeded"), want: "throttling"},
		"expired":          {pages: gceFailure(401, "authError"), want: "have expired", kind: incident.CloudCredentials},
		"wrong project":    {keys: "project_name=shpo", pages: gceFailure(404, "notFound"), want: `"shpo" does not exist`},
		"a proxy's page":   {pages: []string{"<html>hush</html>"}, want: "not a list of instances"},
		"no account":       {without: "service-accounts", want: "the instance has no service account", kind: incident.CloudCredentials},
		"no project":       {without: "project-id", want: "set the key project_name"},
		"key as a path":    {keys: `credentials_file={hush}`, want: "no such file", kind: incident.CloudCredentials},
		"endless file":     {keys: `credentials_file=/dev/zero`, want: "exceeds the limit", kind: incident.CloudCredentials},
		"empty file":       {keys: `credentials_file=/dev/null`, want: "not a valid key", kind: incident.CloudCredentials},
		"invalid pattern":  {keys: "zone_pattern=us-(", want: "must be a regular expression"},
	})
}

func TestGCERequests(t *testing.T) {
	isolateClouds(t)
	key, err := rsa.GenerateKey(rand.Reader, 1024)
	if err != nil {
		t.Fatal(err)
	}
	content, _ := json.Marshal(map[string]string{"type": "service_account", "project_id": "of-file", "client_email": "agent@example.com",
		"private_key": string(pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}))})
	file := filepath.Join(t.TempDir(), "key.json")
	if err := os.WriteFile(file, append([]byte("\xef\xbb\xbf"), content...), 0o600); err != nil { // with a byte-order mark
		t.Fatal(err)
	}
	for keys, want := range map[string][2]string{
		"":                         {"shop", "Bearer hush-of-instance"},
		"credentials_file=" + file: {"shop", "Bearer hush-of-file"},
		"project_name=other credentials_file=" + file: {"other", "Bearer hush-of-file"},
	} {
		c := &fakeCloud{pages: []string{gceList("next page"), gceList("", "us-a RUNNING registry 10.0.0.1")}}
		if _, err := c.lookUp(t, gceEntry+" "+keys); err != nil {
			t.Fatal(err)
		}
		r := c.requests[1]
		if !strings.HasPrefix(r.URL.String(), "https://compute.googleapis.com/compute/v1/projects/"+want[0]+"/aggregated/instances?") ||
			r.Form.Get("pageToken") != "next page" || r.Header.Get("Authorization") != want[1] {
			t.Errorf("%s: got %s with %v", keys, r.URL, r.Header)
		}
	}
	t.Setenv("GOOGLE_APPLICATION_CREDENTIALS", file)
	outside := &fakeCloud{without: "project-id", pages: []string{"{}"}}
	if outside.lookUp(t, gceEntry); len(outside.requests) != 1 || !strings.Contains(outside.requests[0].URL.Path, "/of-file/") {
		t.Errorf("outside Compute Engine, the requests are %v", outside.requests)
	}
	if _, err := (&fakeCloud{without: "key"}).lookUp(t, gceEntry); !incident.CloudCredentials.In(err) || !strings.Contains(err.Error(), "is rejected") {
		t.Errorf("with a revoked key: %v", err)
	}
	if _, err := (&fakeCloud{without: "token service"}).lookUp(t, gceEntry); incident.CloudCredentials.In(err) || !strings.Contains(fmt.Sprint(err), "is unavailable (status 503)") {
		t.Errorf("during an outage: %v", err)
	}
	if err := os.WriteFile(file, []byte(`{"installed": {"client_secret": "hush", "redirect_uris": ["http://localhost"]}}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := new(fakeCloud).lookUp(t, gceEntry); !strings.Contains(fmt.Sprint(err), "not a valid key") {
		t.Errorf("with the file of an OAuth client: %v", err)
	}
}

func TestCloudLookupHasADeadline(t *testing.T) {
	isolateClouds(t)
	for _, entry := range []string{ec2Entry, gceEntry} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			_, err := (&fakeCloud{pages: []string{"hang"}}).lookUp(t, entry)
			if err == nil || !strings.Contains(err.Error(), "did not respond within 30s") || time.Since(began) != autojoin.Timeout {
				t.Errorf("%s: got %v after %v", entry, err, time.Since(began))
			}
		})
	}
}

// A host on which the program "discover" finds the servers must keep working.
func TestProgramTakesOverFromTheCloudLookup(t *testing.T) {
	isolateClouds(t)
	standIn(t, "discover", "echo 10.7.7.7")
	for _, c := range []struct {
		entry, page, want string
		requests          int
	}{
		{ec2Entry, ec2List("", ec2Private), "10.0.0.1", 1},
		{ec2Entry, ec2List(""), "10.7.7.7", 1},
		{ec2Entry, ec2Failure(403, "UnauthorizedOperation")[0], "10.7.7.7", 1},
		{ec2Entry + " service=ecs", "", "10.7.7.7", 0},
		{"provider=gce label_key=a label_value=b", "", "10.7.7.7", 0},
		{"provider=aws tag_key = role", "", "10.7.7.7", 0},
		{"provider=azure tag_name=a", "", "10.7.7.7", 0},
		{"exec=discover " + ec2Entry, "", "10.7.7.7", 0},
	} {
		cloud := &fakeCloud{pages: []string{c.page}}
		if got, err := cloud.lookUp(t, c.entry); got != c.want || len(cloud.requests) != c.requests || errors.Join(err, autojoin.Check(c.entry)) != nil {
			t.Errorf("%s: got %q, %v after %d requests, and the check says %v", c.entry, got, err, len(cloud.requests), autojoin.Check(c.entry))
		}
	}
	standIn(t, "discover", "exit 3")
	_, err := (&fakeCloud{pages: []string{ec2List("")}}).lookUp(t, ec2Entry)
	if !incident.NoInstance.In(err) || !strings.Contains(err.Error(), "status 3") {
		t.Errorf("if both fail: %v", err)
	}
}
