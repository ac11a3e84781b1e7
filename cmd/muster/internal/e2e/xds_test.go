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
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
	"github.com/muster-sd/muster/internal/testenv"
)

// grpcExample returns the path of the manual's gRPC program.
func grpcExample(t *testing.T) string {
	t.Helper()
	return proctest.Build(t, "example", sourceTop, "./api/xds/example")
}

// Unmodified gRPC clients send a canary its share of the calls and stop using a drained instance.
// No call fails, although the leader is killed meanwhile.
func TestE2EXDS(t *testing.T) {
	testenv.Long(t)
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
	stable, canary := &stableGroup{agent: agent, start: func() int { return startGRPCServer(t).Port }}, startGRPCServer(t)
	stable.scale(t, 2)
	muster(t, agent, "services", "register", "-name=web", "-id=canary", "-tag=canary", "-port="+strconv.Itoa(canary.Port)).
		Check(t, clitest.Want{Out: "Registered service: web\n"})
	setTraffic(t, agent, "-tag=canary -percent=5")
	eventually(t, settleLimit, "the instances are in the catalog", func(context.Context) error {
		entries, _, err := agent.Client.Health().Service("web", "", true, nil)
		if err == nil && len(entries) != 3 {
			err = fmt.Errorf("it has %d", len(entries))
		}
		return err
	})

	// Set no_grpc_proxy, because gRPC's C core would otherwise apply https_proxy to the name of the
	// service.
	client.Env = append(os.Environ(), "no_grpc_proxy=web,127.0.0.1", fmt.Sprintf(`GRPC_XDS_BOOTSTRAP_CONFIG={"node": {"id": "test", "locality": {}},
		"xds_servers": [{"server_uri": %q, "channel_creds": [{"type": "insecure"}], "server_features": ["xds_v3"]}]}`, address))
	calls := startCalls(t, client, canary.String())
	calls.reach(t, 5)
	c.Leader(t).Kill(t)
	calls.reach(t, 5)
	stable.follow(t, calls)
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

// startGRPCServer serves the health service, and returns its address from any other method.
func startGRPCServer(t *testing.T) *net.TCPAddr {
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
	return address
}

// startCalls starts a gRPC client program and keeps it making calls. The program reads the number
// of calls to make from its standard input.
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
