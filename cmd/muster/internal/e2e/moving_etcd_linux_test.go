package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/agent/agenttest/proctest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

var movingIn = flag.Bool("moving", false, "run real etcd and ZooKeeper programs against three servers; see the Makefile")

// startEtcdClusterFor starts three servers with default limits, and returns their etcd addresses.
// It fails if the program under test is missing.
func startEtcdClusterFor(t *testing.T, program string) (f *proctest.Cluster, addresses []string) {
	t.Helper()
	if !*movingIn {
		t.Skip("requires -moving")
	}
	t.Parallel()
	if _, err := exec.LookPath(program); err != nil {
		t.Fatalf("%v; run .ci/install %s", err, program)
	}
	f = newCluster(t, 3, 0, "")
	addresses = openPort(t, f, "etcd")
	f.Start(t)
	return f, addresses
}

// The second RabbitMQ node finds the first one, which registered before the leader was killed.
func TestMovingRabbitMQ(t *testing.T) {
	f, addresses := startEtcdClusterFor(t, "rabbitmq-server")
	epmd := agenttest.Ports(t, 1)[0]
	// RabbitMQ would otherwise start epmd as a daemon, which outlives the test.
	runProgram(t, "sh", fmt.Sprint("exec epmd -address 127.0.0.1 -port ", epmd), "")
	eventually(t, readyLimit, "epmd listens", func(context.Context) error {
		conn, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", epmd))
		if err != nil {
			return err
		}
		return conn.Close()
	})

	first := startRabbit(t, "first@localhost", epmd, addresses)
	leader := f.Leader(t)
	leader.Kill(t)
	leader = f.Leader(t, leader)
	second := startRabbit(t, "second@localhost", epmd, addresses)

	want := []string{first.name, second.name}
	for _, node := range []*rabbitNode{first, second} {
		if got := node.runningNodes(t); !slices.Equal(got, want) {
			t.Errorf("the cluster of %s has the nodes %v, want %v", node.name, got, want)
		}
	}
	keys := muster(t, leader, "etcd", "ls", "/rabbitmq/")
	for _, name := range want {
		if !strings.Contains(keys.Out, "/nodes/"+name) {
			t.Errorf("%s is not registered: %+v", name, keys)
		}
	}
	checkLogs(t, f)
}

type rabbitNode struct {
	name string
	env  []string
}

// startRabbit starts a node that knows only the etcd endpoints, and waits until it has booted.
func startRabbit(t *testing.T, name string, epmd int, endpoints []string) *rabbitNode {
	t.Helper()
	dir, ports, began := t.TempDir(), agenttest.Ports(t, 2), time.Now()
	config := "listeners.tcp = none\ndistribution.listener.interface = 127.0.0.1\ncluster_formation.peer_discovery_backend = etcd\n"
	for i, endpoint := range endpoints {
		config += fmt.Sprintf("cluster_formation.etcd.endpoints.%d = %s\n", i+1, endpoint)
	}
	for file, text := range map[string]string{
		"rabbitmq.conf": config, "plugins": "[rabbitmq_peer_discovery_etcd].", ".erlang.cookie": "test-cookie",
	} {
		if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	node := &rabbitNode{name: name, env: []string{
		"HOME=" + dir, "LANG=C.UTF-8", fmt.Sprint("ERL_EPMD_PORT=", epmd), "ERL_CRASH_DUMP_SECONDS=0",
		"ERL_FLAGS=+sbwt none +sbwtdcpu none +sbwtdio none", // idle schedulers sleep instead of spinning
		"RABBITMQ_NODENAME=" + name, fmt.Sprint("RABBITMQ_DIST_PORT=", ports[0]),
		fmt.Sprint("RABBITMQ_CTL_DIST_PORT_MIN=", ports[1]), fmt.Sprint("RABBITMQ_CTL_DIST_PORT_MAX=", ports[1]),
		"RABBITMQ_CONFIG_FILE=" + dir + "/rabbitmq.conf", "RABBITMQ_ENABLED_PLUGINS_FILE=" + dir + "/plugins",
		"RABBITMQ_MNESIA_BASE=" + dir + "/data", "RABBITMQ_LOG_BASE=" + dir + "/log", "RABBITMQ_LOGS=-",
	}}
	server := runProgram(t, "env", "exec rabbitmq-server", slices.Concat(node.env, []string{"sh", ""})...)
	eventually(t, etcdProgramLimit, name+" boots", func(context.Context) error {
		if text := server.Output(); strings.Contains(text, "BOOT FAILED") {
			t.Fatalf("%s failed to boot", name)
		} else if !strings.Contains(text, "Server startup complete") {
			return errors.New("it has not logged the end of its startup")
		}
		return nil
	})
	t.Logf("%s booted in %v", name, time.Since(began).Round(time.Millisecond))
	return node
}

// runningNodes returns the sorted names of the running nodes in this node's cluster.
func (n *rabbitNode) runningNodes(t *testing.T) []string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), etcdProgramLimit)
	defer cancel()
	var stderr clitest.Buffer
	command := exec.CommandContext(ctx, "rabbitmqctl", "cluster_status", "--formatter=json")
	command.Env, command.Stderr = append(os.Environ(), n.env...), &stderr
	var status struct {
		Running []string `json:"running_nodes"`
	}
	output, err := command.Output()
	if err = errors.Join(err, json.Unmarshal(output, &status)); err != nil {
		t.Fatalf("%s: %v\n%s%s", command, err, output, &stderr)
	}
	slices.Sort(status.Running)
	return status.Running
}

// kube-apiserver opens an etcd connection per resource type. Half of the types are added after the leader was killed.
func TestMovingKubernetesCRDs(t *testing.T) {
	const count = 300
	f, addresses := startEtcdClusterFor(t, "kube-apiserver")
	k := launchKubeOn(t, addresses)
	eventually(t, etcdProgramLimit, "the API server is ready", func(ctx context.Context) error {
		return k.request(ctx, "GET", "/readyz", "", nil)
	})
	// Server-side apply is idempotent, so a request that the election interrupts can be repeated.
	apply := func(path, manifest string) {
		eventually(t, etcdProgramLimit, path+" is applied", func(ctx context.Context) error {
			return k.request(ctx, "PATCH", path+"?fieldManager=test", manifest, nil)
		})
	}
	widgets := func(i int) string { return fmt.Sprintf("/apis/g%d.example.com/v1/widgets", i) }
	addWidget := func(i int, name string) {
		apply(widgets(i)+"/"+name, fmt.Sprintf("apiVersion: g%d.example.com/v1\nkind: Widget\nmetadata: {name: %s}\n", i, name))
	}
	addTypes := func(from, to int) {
		for i := from; i < to; i++ {
			apply(fmt.Sprintf("/apis/apiextensions.k8s.io/v1/customresourcedefinitions/widgets.g%d.example.com", i), fmt.Sprintf(widgetCRD, i))
		}
		for i := from; i < to; i++ {
			addWidget(i, "a")
		}
	}

	began := time.Now()
	addTypes(0, count/2)
	f.Leader(t).Kill(t)
	killed := time.Now()
	addWidget(0, "b")
	t.Logf("the first write succeeded %v after the leader was killed", time.Since(killed).Round(time.Millisecond))
	addTypes(count/2, count)
	for i := range count {
		addWidget(i, "b")
	}
	for i := range count {
		// With resourceVersion=0, the API server reads from its watch cache. That cache is complete
		// only if its etcd watch for the type still works.
		eventually(t, settleLimit, widgets(i)+" lists both objects", func(ctx context.Context) error {
			var list struct{ Items []json.RawMessage }
			err := k.request(ctx, "GET", widgets(i)+"?resourceVersion=0", "", &list)
			if err == nil && len(list.Items) != 2 {
				err = fmt.Errorf("it lists %d", len(list.Items))
			}
			return err
		})
	}
	t.Logf("%d CRDs with two objects each were created and listed in %v", count, time.Since(began).Round(time.Millisecond))
	eventually(t, settleLimit, "the API server is still ready", func(ctx context.Context) error {
		return k.request(ctx, "GET", "/readyz", "", nil)
	})
	checkLogs(t, f)
}

const widgetCRD = `apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.g%[1]d.example.com}
spec:
  group: g%[1]d.example.com
  scope: Cluster
  names: {plural: widgets, kind: Widget}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
`
