package setupcmd

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

// recordingHosts generates a cluster whose hosts unpack what they receive in sent/NAME. The server a is down,
// and the client agent named foreign refuses its files.
func recordingHosts(t *testing.T) *deployment {
	fakeSSH(t, `[ $host != a ] || exit 255; mkdir -p sent/$host; tar -xmf - -C sent/$host; [ $host != foreign ] || exit 3`)
	mustRun(t, "tls bootstrap -acl -servers=a=127.0.0.1,b=127.0.0.2,c=127.0.0.3 -clients=web,foreign cluster")
	d, err := openDeployment("cluster")
	if err != nil {
		t.Fatal(err)
	}
	return d
}

const serversAreCurrent = "for n in b c; do cmp cluster/cluster.history sent/$n/setup/history; cmp cluster/$n/acl.hcl sent/$n/acl.hcl; done"

// answering returns an API client for a test server that responds to every request with body.
func answering(t *testing.T, body string) *api.Client {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, body) }))
	t.Cleanup(server.Close)
	client, err := api.NewClient(&api.Config{Address: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	return client
}

func TestAddUpdatesTheServers(t *testing.T) {
	var errs clitest.Buffer
	if err := recordingHosts(t).start(cli.Streams{Out: io.Discard, Err: &errs}, "web"); err != nil || !strings.Contains(errs.String(), "not all servers") {
		t.Errorf("returned %v and printed %q", err, errs.String())
	}
	shell(t, "test -e sent/web/acl.hcl; "+serversAreCurrent)
}

func TestAddSendsNoSecretToAForeignHost(t *testing.T) {
	if err := recordingHosts(t).start(cli.Streams{Out: io.Discard, Err: io.Discard}, "foreign"); err == nil {
		t.Error("the refusal was ignored")
	}
	shell(t, "! grep -rl -e PRIVATE -f cluster/dns.token sent")
}

func TestRetiringAClientUpdatesTheServers(t *testing.T) {
	d := recordingHosts(t)
	d.Retired = map[string]bool{"web": false} // it has already left the cluster
	if err := d.save(d.dir); err != nil {
		t.Fatal(err)
	}
	mustRun(t, "setup retire cluster web")
	shell(t, serversAreCurrent)
}

func TestAgentTokenRotationUpdatesTheServers(t *testing.T) {
	r := &tokenRotation{deployment: recordingHosts(t), client: answering(t, `{"AccessorID": "id"}`),
		name: "agent/web", file: "cluster/agent.tokens/web.token"}
	var err error
	if r.old, err = cli.ReadToken(r.file); err != nil {
		t.Fatal(err)
	}
	streams := cli.Streams{Out: io.Discard, Err: io.Discard}
	if err := r.beginWithServers(streams); err != nil {
		t.Fatal(err)
	}
	shell(t, serversAreCurrent+"; grep -q "+r.next+" sent/b/acl.hcl; ! grep -r "+r.old+" sent")
	shell(t, "sed -i s/foreign/b/ ssh")
	if err := r.beginWithServers(streams); !strings.Contains(fmt.Sprint(err), "b refuses") {
		t.Errorf("with an outdated directory: %v", err)
	}
}

func TestReloadMustBeConfirmed(t *testing.T) {
	for check, confirmed := range map[string]bool{"all": false, "agent": false, "config": false, "service": true} {
		client := answering(t, `{"Unchecked": [{"Check": "`+check+`"}]}`)
		if err := reloaded(t.Context(), client, []string{"web"}); (err == nil) != confirmed {
			t.Errorf("without the check %q: %v", check, err)
		}
	}
}

func TestHostThatMissedARotation(t *testing.T) {
	t.Chdir(t.TempDir())
	host := hostCommand(t)
	mustRun(t, "tls bootstrap -servers=a=127.0.0.1 cluster")
	mustRun(t, host+"cluster/a")
	for _, phase := range []string{"trust", "issue", "finish"} {
		mustRun(t, "tls rotate-ca -force -phase="+phase+" cluster")
	}
	if got := run(host + "-check cluster/a"); got.Code != 3 || !strings.Contains(got.Err, "setup push -force DIR a") {
		t.Errorf("got %+v", got)
	}
}
