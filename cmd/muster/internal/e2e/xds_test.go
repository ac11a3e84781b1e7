package e2e

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/clitest"
)

// grpcExample returns the path of the manual's gRPC program.
func grpcExample(t *testing.T) string {
	t.Helper()
	return proctest.Build(t, "example", sourceTop, "./api/xds/example")
}

// Unmodified gRPC clients follow a canary and a drain without a failed call, while the leader is
// killed.
func TestE2EXDS(t *testing.T) {
	t.Parallel()
	binary(t)
	t.Run("grpc-go", func(t *testing.T) {
		t.Parallel()
		followCanary(t, exec.Command(grpcExample(t), "call", "xds:///web", "-"))
	})
	t.Run("C core", func(t *testing.T) {
		t.Parallel()
		if err := exec.Command("/usr/bin/python3", "-c", "import grpc").Run(); err != nil {
			t.Skip("python3-grpcio is not installed")
		}
		followCanary(t, exec.Command("/usr/bin/python3", "testdata/xds_client.py", "xds:///web"))
	})
}

func followCanary(t *testing.T, client *exec.Cmd) {
	c := newCluster(t, 3, 1, "")
	agent, address := c.Clients[0], openPort(t, c, "xds")[3]
	c.Start(t)
	stable, canary := startGRPCServer(t, agent, "stable"), startGRPCServer(t, agent, "canary")
	setTraffic(t, agent, "-all -weight=95")
	setTraffic(t, agent, "-tag=canary -weight=5")
	expectPorts(t, agent, "web.service.consul.", stable.AddrPort().Port(), canary.AddrPort().Port())

	client.Env = append(os.Environ(), fmt.Sprintf(`GRPC_XDS_BOOTSTRAP_CONFIG={"node": {"id": "test", "locality": {}},
		"xds_servers": [{"server_uri": %q, "channel_creds": [{"type": "insecure"}], "server_features": ["xds_v3"]}]}`, address))
	calls := startCalls(t, client, canary.String())
	calls.reach(t, 5)
	c.Leader(t).Kill(t)
	calls.reach(t, 5)
	setTraffic(t, agent, "-tag=canary -weight=95")
	calls.reach(t, 50)
	setTraffic(t, agent, "-tag=canary -weight=0")
	calls.reach(t, 0)
}

// setTraffic changes the policy of web. It retries, because the leader may just have failed.
func setTraffic(t *testing.T, agent *proctest.Agent, flags string) {
	t.Helper()
	eventually(t, settleLimit, "traffic set "+flags, func(context.Context) error {
		if got := muster(t, agent, strings.Fields("traffic set "+flags+" web")...); got.Code != 0 {
			return fmt.Errorf("%+v", got)
		}
		return nil
	})
}

// startGRPCServer registers an instance of web. It serves the health service, and returns its
// address from any other method.
func startGRPCServer(t *testing.T, agent *proctest.Agent, tag string) *net.TCPAddr {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	address := l.Addr().(*net.TCPAddr)
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, call grpc.ServerStream) error {
		if err := call.RecvMsg(new(wrapperspb.StringValue)); err != nil {
			return err
		}
		return call.SendMsg(wrapperspb.String(address.String()))
	}))
	healthpb.RegisterHealthServer(server, health.NewServer())
	go server.Serve(l)
	t.Cleanup(server.Stop)
	muster(t, agent, "services", "register", "-name=web", "-id="+tag, "-tag="+tag, "-port="+strconv.Itoa(address.Port)).
		Check(t, clitest.Want{Out: "Registered service: web\n"})
	return address
}

// startCalls keeps a client calling. It reads the number of calls from its standard input.
func startCalls(t *testing.T, client *exec.Cmd, canary string) *canaryLoad {
	in, _ := client.StdinPipe()
	out, _ := client.StdoutPipe()
	proctest.Start(t, client)
	lines := bufio.NewScanner(out)
	return startCanaryLoad(t, func(n int) (toCanary int, err error) {
		if fmt.Fprintln(in, n); !lines.Scan() {
			return 0, errors.New("the client exited")
		}
		for field := range strings.FieldsSeq(lines.Text()) {
			if count, ok := strings.CutPrefix(field, canary+"="); ok {
				return strconv.Atoi(count)
			}
		}
		return 0, nil
	})
}
