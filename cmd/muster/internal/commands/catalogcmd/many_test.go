package catalogcmd

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/muster-sd/muster/agent/agenttest"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/cmd/muster/internal/cli/clitest"
)

// numbered repeats text n times, and replaces each # with the number of the repetition.
func numbered(n int, text string) (all string) {
	for i := range n {
		all += strings.ReplaceAll(text, "#", fmt.Sprint(i))
	}
	return all
}

func TestTrafficListNeedsTwoRequests(t *testing.T) {
	t.Parallel()
	a := agenttest.Start(t, agenttest.HCL(`
		service { name = "Down"  check { ttl = "1h" } }
		service { name = "up" }`))
	for _, service := range []string{"DOWN", "absent", "up"} {
		if got := runLine("", "traffic", "set", "-http-addr="+a.HTTP, "-min-healthy-percent=50", service); got.Code != 0 {
			t.Fatalf("%+v", got)
		}
	}
	agenttest.Eventually(t, "the service fails open", func() error {
		meter := clitest.NewMeter(t, a.HTTP)
		got := runLine("", "traffic", "list", "-http-addr="+meter.Address)
		if n := meter.Count(""); n != 2 {
			t.Fatalf("the command sent %d requests", n)
		}
		if !strings.HasSuffix(strings.ToLower(strings.Join(strings.Fields(got.Out), " ")), "absent 0 50 false down 0 50 true up 0 50 false") {
			return fmt.Errorf("got %+v", got)
		}
		return nil
	})
}

func TestManyDefinitions(t *testing.T) {
	t.Parallel()
	const n = cli.Concurrency + 8
	meter := clitest.NewMeter(t, agenttest.Start(t).HTTP)
	file := clitest.WriteFile(t, "many.hcl", numbered(n, "service { name = \"s#\"  port = 1# }\ncheck { id = \"c#\"  name = \"c\"  ttl = \"1h\" }\n"))
	run := func(verb string) clitest.Result {
		return runLine("", "services", verb, "-http-addr="+meter.Address, file)
	}
	meter.RequireOverlap("PUT /v1/agent/service/register", "PUT /v1/agent/check/register", "PUT /v1/agent/service/deregister", "PUT /v1/agent/check/deregister")
	run("register").Check(t, clitest.Want{Out: numbered(n, "Registered node check: c#\n") + numbered(n, "Registered service: s#\n")})
	run("deregister").Check(t, clitest.Want{Out: numbered(n, "Deregistered service: s#\n") + numbered(n, "Deregistered node check: c#\n")})
	if lists := meter.Count("GET /v1/agent/checks"); lists != 1 {
		t.Errorf("the checks were listed %d times", lists)
	}

	// The error names only the first absent instance, so only that instance needs advice.
	run("deregister").Check(t, clitest.Want{Err: `cannot deregister the service "s0"`, Code: 1})
	if lists := meter.Count("GET /v1/agent/services"); lists != 1 {
		t.Errorf("the instances were listed %d times", lists)
	}
}

func TestDefinitionsThatDependOnTheirOrderAreSentOneByOne(t *testing.T) {
	t.Parallel()
	const web = `service { name = "web"  port = 80  check { id = "c"  ttl = "1h" } }  service { name = "job" }`
	for second, want := range map[string]int{
		`service { name = "db"  port = 81  check { ttl = "1h" } }`:       cli.Concurrency,
		`service { name = "db"  port = 80  address = "192.0.2.1" }`:      cli.Concurrency,
		`service { name = "db" }`:                                        cli.Concurrency,
		`check { id = "c"  name = "c"  service_id = "web"  ttl = "1m" }`: cli.Concurrency,
		`service { name = "web"  port = 81 }`:                            1,
		`service { name = "db"  port = 80 }`:                             1,
		`service { name = "db"  check { id = "c"  ttl = "1h" } }`:        1,
		`check { id = "c"  name = "c"  ttl = "1h" }`:                     1,
	} {
		all, err := readDefinitions([]string{clitest.WriteFile(t, "a.hcl", web), clitest.WriteFile(t, "b.hcl", second)}, io.Discard)
		if err != nil {
			t.Fatal(err)
		}
		if got := all.concurrency(); got != want {
			t.Errorf("%s: got %d, want %d", second, got, want)
		}
	}
}

func TestCheckIDMovesToALaterService(t *testing.T) {
	t.Parallel()
	a := agenttest.Start(t)
	register := func(text string) clitest.Result {
		return runLine("", "services", "register", "-http-addr="+a.HTTP, "-replace-checks", clitest.WriteFile(t, "s.hcl", text))
	}
	register(`service { name = "a"  check { id = "c"  ttl = "1h" } }`).Check(t, clitest.Want{Out: "Registered service: a\n"})
	register(`service { name = "a" }  service { name = "b"  check { id = "c"  ttl = "1h" } }  service { name = "d" }`).
		Check(t, clitest.Want{Out: "Registered service: a\nRemoved check: c\nRegistered service: b\nRegistered service: d\n"})
}

func TestDeregisterCheckThatHasJustDisappeared(t *testing.T) {
	t.Parallel()
	stub := clitest.NewAgent(t, map[string]clitest.Response{
		"GET /v1/agent/checks":              {Body: `{"c0": {}, "c1": {}}`},
		"PUT /v1/agent/check/deregister/c1": {},
	})
	file := clitest.WriteFile(t, "c.hcl", numbered(2, `check { id = "c#"  name = "c"  ttl = "1h" }  `))
	runLine("", "services", "deregister", "-http-addr="+stub.Address(), file).
		Check(t, clitest.Want{Out: "Deregistered node check: c1\n", Err: `the node check "c0" is not registered`})
}
